//! MySQL reopens the tables of a CTE for each reference to it, so each reference gets its own CTE.

use super::{COPIES_MAX, ReopenRewriter};
use crate::analyze::block::QueryId;
use crate::analyze::instance::{Relation, TableInstanceId};
use crate::parse::statement_flags::StatementFlags;
use sql::cursor::Cursor;
use sql::ident::name_of;
use sql::splice::Splices;
use sql::{LexMode, Op, TokenKind, TokenRange};

pub(super) const TWICE: &str = "MySQL re-evaluates a CTE on temporary tables for each reference, and a CTE \
    that is used twice may be nondeterministic or has parameters";

/// A CTE, by its position in the WITH clause of a query.
#[derive(Clone, Copy, PartialEq)]
struct CteId {
    query: QueryId,
    position: usize,
}

impl ReopenRewriter<'_, '_> {
    /// Duplicates one CTE that has several references, for one of them. `None` if there is no such CTE.
    pub(super) fn split_shared_cte(&self) -> Result<Option<Vec<u8>>, &'static str> {
        let queries = self.a.queries.iter().enumerate();
        let all: Vec<_> = queries
            .flat_map(|(query, with)| {
                (0..with.ctes.len()).map(move |position| CteId { query, position })
            })
            .collect();
        for &with in all.iter().rev() {
            let uses = (0..self.a.instances.len()).filter(|i| self.is_use(*i, with));
            let (inside, outside): (Vec<_>, Vec<_>) = uses.partition(|i| self.is_in(*i, with));
            if let [_, .., last] = outside[..]
                && self.reads_gathered(with)
            {
                if all.len() >= 2 * COPIES_MAX {
                    return Err("it has too many repeated table references");
                }
                let copy = format!("__shardwright_with_{}", all.len());
                return self.duplicate_cte(last, &inside, &copy).map(Some);
            }
        }
        Ok(None)
    }

    /// Duplicates the CTE of reference `one` under the name `copy`; `inside` lists its recursive references.
    fn duplicate_cte(
        &self,
        one: TableInstanceId,
        inside: &[TableInstanceId],
        copy: &str,
    ) -> Result<Vec<u8>, &'static str> {
        let one = &self.a.instances[one];
        let tokens = self.a.tokens;
        let first = one.tokens.and_then(|at| tokens.get(at.start as usize));
        let name = first.and_then(|t| name_of(self.text, *t)).ok_or(TWICE)?;
        let place = self
            .definition(&name)
            .filter(|at| self.may_repeat(*at))
            .ok_or(TWICE)?;
        let bytes = place.bytes(tokens);
        let mut splices = Splices::default();
        splices.replace(tokens[place.start as usize].range(), copy);
        for i in inside {
            self.rename(&self.a.instances[*i], &name, copy, &mut splices)?;
        }
        let renamed = splices.apply(self.text);
        let behind = self.text.len() - bytes.end;
        let again = renamed
            .get(bytes.start..renamed.len() - behind)
            .ok_or(TWICE)?;
        let mut splices = Splices::default();
        splices.replace(bytes.end..bytes.end, [b", ", again].concat());
        let used = self.rename(one, &name, copy, &mut splices)?;
        self.keep_names(&[used], &mut splices)?;
        Ok(splices.apply(self.text))
    }

    /// The tokens of `name (columns) AS (query)`, if they occur exactly once in the statement.
    fn definition(&self, name: &str) -> Option<TokenRange> {
        let all = Cursor::new(self.text, self.a.tokens, LexMode::default());
        let mut found = (0..self.a.tokens.len()).filter_map(|start| {
            let mut c = all.at(start);
            c.name().filter(|n| n == name)?;
            if c.is_op(Op::LParen) {
                c.skip_group()?;
            }
            (c.eat("AS") && c.is_op(Op::LParen)).then(|| c.skip_group())??;
            Some(TokenRange::new(start as u32, c.index as u32))
        });
        found.next().filter(|_| found.next().is_none())
    }

    /// True if the text yields the same rows wherever it appears.
    fn may_repeat(&self, place: TokenRange) -> bool {
        let tokens = &self.a.tokens[place.start as usize..place.end as usize];
        let flags = StatementFlags::of(self.text, tokens);
        let is_plain = !self.text.windows(3).any(|w| w == b"/*!");
        is_plain
            && !flags.non_deterministic
            && !flags.writes_user_variables
            && tokens.iter().all(|t| t.kind != TokenKind::Param)
    }

    fn is_use(&self, id: TableInstanceId, with: CteId) -> bool {
        match self.a.instances[id].relation {
            Relation::Cte(query, position) => with == CteId { query, position },
            _ => false,
        }
    }

    /// True if an instance is inside the given CTE.
    fn is_in(&self, id: TableInstanceId, with: CteId) -> bool {
        let of_with = self.a.queries[with.query].ctes[with.position].query;
        let block = &self.a.blocks[self.a.instances[id].block];
        self.a
            .enclosing_queries(block)
            .any(|query| Some(query) == of_with)
    }

    fn reads_gathered(&self, with: CteId) -> bool {
        let mut inside = (0..self.a.instances.len()).filter(|i| self.is_in(*i, with));
        // Another CTE may read temporary tables.
        inside.any(|i| {
            let instance = &self.a.instances[i];
            let is_other = matches!(instance.relation, Relation::Cte(..)) && !self.is_use(i, with);
            is_other || self.number(instance).is_some()
        })
    }
}
