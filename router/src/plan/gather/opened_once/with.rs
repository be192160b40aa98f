//! MySQL opens the tables of a query of WITH anew for each of its uses: each gets a query of its own.

use super::{COPIES_MAX, Uses};
use crate::analyze::block::QueryId;
use crate::analyze::instance::{Relation, TableInstanceId};
use crate::traits::Traits;
use sql::cursor::Cursor;
use sql::ident::name_of;
use sql::splice::Splices;
use sql::{LexMode, Op, TokenKind, TokenRange};

pub(super) const TWICE: &str = "MySQL reads copies anew for a query of WITH that is used twice, and this one \
     may give other rows then, or has parameters";

impl Uses<'_, '_> {
    /// The statement with one more query of WITH, for one use of a query that has several; `None` if none
    /// has.
    pub(super) fn with_one_use_apart(&self) -> Result<Option<Vec<u8>>, &'static str> {
        let queries = self.a.queries.iter().enumerate();
        let all: Vec<_> = queries
            .flat_map(|(q, query)| (0..query.ctes.len()).map(move |n| (q, n)))
            .collect();
        for &with in all.iter().rev() {
            let uses = (0..self.a.instances.len()).filter(|i| self.is_use(*i, with));
            let (inside, outside): (Vec<_>, Vec<_>) = uses.partition(|i| self.is_in(*i, with));
            if let [_, .., last] = outside[..]
                && self.reads_copies(with)
            {
                if all.len() >= 2 * COPIES_MAX {
                    return Err("it reads tables too many times");
                }
                let copy = format!("__shardwright_with_{}", all.len());
                return self.apart(last, &inside, &copy).map(Some);
            }
        }
        Ok(None)
    }

    /// Writes the query of a use once more, as `copy`; `inside` are the places where it reads itself.
    fn apart(
        &self,
        one: TableInstanceId,
        inside: &[TableInstanceId],
        copy: &str,
    ) -> Result<Vec<u8>, &'static str> {
        let (one, tokens) = (&self.a.instances[one], self.a.tokens);
        let first = one.tokens.and_then(|at| tokens.get(at.start as usize));
        let name = first.and_then(|t| name_of(self.text, *t)).ok_or(TWICE)?;
        let place = self
            .definition(&name)
            .filter(|at| self.may_repeat(*at))
            .ok_or(TWICE)?;
        let (bytes, mut splices) = (place.bytes(tokens), Splices::default());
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

    /// `name (columns) AS (query)`, if the statement has that once.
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

    /// True if the text means the same rows wherever it stands.
    fn may_repeat(&self, place: TokenRange) -> bool {
        let tokens = &self.a.tokens[place.start as usize..place.end as usize];
        let traits = Traits::of(self.text, tokens);
        let is_plain = !self.text.windows(3).any(|w| w == b"/*!");
        is_plain
            && !traits.non_deterministic
            && !traits.writes_user_variables
            && tokens.iter().all(|t| t.kind != TokenKind::Param)
    }

    fn is_use(&self, i: TableInstanceId, (q, n): (QueryId, usize)) -> bool {
        matches!(self.a.instances[i].relation, Relation::Cte(query, at) if (query, at) == (q, n))
    }

    /// True if an instance stands in a query of WITH.
    fn is_in(&self, i: TableInstanceId, (q, n): (QueryId, usize)) -> bool {
        let of_with = self.a.queries[q].ctes[n].query;
        self.around(self.a.instances[i].block)
            .any(|query| Some(query) == of_with)
    }

    fn reads_copies(&self, with: (QueryId, usize)) -> bool {
        let mut inside = (0..self.a.instances.len()).filter(|i| self.is_in(*i, with));
        // Another query of WITH may read some.
        inside.any(|i| {
            let instance = &self.a.instances[i];
            let is_other = matches!(instance.relation, Relation::Cte(..)) && !self.is_use(i, with);
            is_other || self.number(instance).is_some()
        })
    }
}
