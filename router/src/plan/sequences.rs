//! A sequence is on the default shard of its database alone. A statement without tables goes there; new rows
//! with its values are computed there, in a stand-in, and go on to their shards.

use crate::plan::Read;
use crate::plan::ddl::steps::shards_of;
use crate::traits::{sequence_uses, uses_sequences};
use catalog::{ShardId, Table};
use sql::cursor::Cursor;
use sql::insert::Insert;
use sql::{Op, Token};

impl Read<'_> {
    /// The shard with all sequences of the statement; `None` if it uses none, or no shard has them all.
    pub(super) fn shard_of_sequences(self) -> Option<ShardId> {
        if !self.ctx.flavor.mariadb || !self.traits.sequences {
            return None;
        }
        let uses = sequence_uses(self.text, self.tokens);
        let mut shards = uses.map(|at| self.shard_of_sequence(&self.tokens[at..]));
        let first = shards.next()??;
        shards.all(|shard| shard == Some(first)).then_some(first)
    }

    /// The same for an INSERT that uses them in its rows alone: what follows these is computed elsewhere.
    pub(super) fn rows_drawn_on(self, insert: &Insert) -> Option<ShardId> {
        let shard = self.shard_of_sequences()?;
        let tail = self.tokens.get(insert.tail as usize..)?;
        (!uses_sequences(self.text, tail)).then_some(shard)
    }

    /// True if a row may belong on another shard than that of the sequences which give its values.
    pub(super) fn draws_elsewhere(self, insert: &Insert, table: &Table) -> bool {
        let shard = self.rows_drawn_on(insert);
        shard.is_some_and(|shard| shards_of(self.ctx.catalog, table) != [shard])
    }

    /// `tokens` begin with a use of one.
    fn shard_of_sequence(self, tokens: &[Token]) -> Option<ShardId> {
        let mut c = Cursor::new(self.text, tokens, self.ctx.mode);
        let is_known = c.eat_all(&["NEXT", "VALUE", "FOR"])
            || c.eat_one(&["NEXTVAL", "SETVAL"]).is_some() && c.eat_op(Op::LParen);
        let sequence = is_known.then(|| c.object_name())??;
        let database = sequence.database.as_deref().or(self.ctx.database)?;
        self.ctx.catalog.default_shard(Some(database))
    }
}
