//! Routes statements that use sequences. A sequence exists only on the default shard of its database. A
//! statement without tables runs there; new rows that use its values are computed there in a temporary table
//! and then sent to their shards.

use crate::parse::statement_flags::{sequence_uses, uses_sequences};
use crate::plan::Planner;
use crate::plan::ddl::steps::shards_of;
use catalog::{ShardId, Table};
use sql::cursor::Cursor;
use sql::insert::Insert;
use sql::{Op, Token};

impl Planner<'_> {
    /// The shard that has all sequences of the statement; `None` if it uses none, or no shard has them all.
    pub(crate) fn shard_of_sequences(self) -> Option<ShardId> {
        if !self.ctx.flavor.mariadb || !self.flags.sequences {
            return None;
        }
        let uses = sequence_uses(self.text, self.tokens);
        let mut shards = uses.map(|at| self.shard_of_sequence(&self.tokens[at..]));
        let first = shards.next()??;
        shards.all(|shard| shard == Some(first)).then_some(first)
    }

    /// The shard of an INSERT's sequences, if only its rows use them. Later clauses are evaluated elsewhere.
    pub(crate) fn insert_sequence_shard(self, insert: &Insert) -> Option<ShardId> {
        let shard = self.shard_of_sequences()?;
        let tail = self.tokens.get(insert.tail as usize..)?;
        (!uses_sequences(self.text, tail)).then_some(shard)
    }

    /// True if a new row may belong on a different shard than the sequences that supply its values.
    pub(crate) fn uses_remote_sequence(self, insert: &Insert, table: &Table) -> bool {
        let shard = self.insert_sequence_shard(insert);
        shard.is_some_and(|shard| shards_of(self.ctx.catalog, table) != [shard])
    }

    /// The shard of the sequence whose use starts at `tokens[0]`.
    fn shard_of_sequence(self, tokens: &[Token]) -> Option<ShardId> {
        let mut c = Cursor::new(self.text, tokens, self.ctx.mode);
        let is_known = c.eat_all(&["NEXT", "VALUE", "FOR"])
            || c.eat_any(&["NEXTVAL", "SETVAL"]) && c.eat_op(Op::LParen);
        let sequence = is_known.then(|| c.object_name())??;
        let database = sequence.database.as_deref().or(self.ctx.database)?;
        self.ctx.catalog.default_shard(Some(database))
    }
}
