//! DO with subqueries on tables of several shards: on the shard that their keys lead to, or on copies.

use super::forward::Together;
use super::gather::{Gather, Selected};
use super::{Access, Forward, Keyed, Plan, Read, Target};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::traits::Traits;
use errors::{Obstacle, ReadError};
use sql::{Lexed, Statement};

impl Read<'_> {
    /// `None` if it has no plan.
    pub(super) fn do_statement(self) -> Option<Plan> {
        if self.traits.named_locks {
            return None;
        }
        // A plan refers to tokens by their places, which are the same in the query.
        let verb = self.tokens.first()?.range();
        let text = [
            self.text.get(..verb.start)?,
            b"SELECT ",
            self.text.get(verb.end..)?,
        ]
        .concat();
        let lexed = Lexed::new(&text, self.ctx.mode, self.ctx.flavor).ok()?;
        let tokens = Some(&lexed.tokens[..]).filter(|t| t.len() == self.tokens.len())?;
        let parsed = sql::parse::parse(&text, tokens, self.ctx.mode).ok()?;
        let mut a = Analysis::of(self.ctx, &text, tokens, &parsed);
        if a.refusal.is_some() {
            return None;
        }
        let (target, keyed) = match self.analyzed(&Statement::Do, &mut a) {
            Ok(Plan::Forward(Forward {
                target: Target::Keyed { tables, home, .. },
                ..
            })) => {
                let target = Target::Keyed {
                    tables: tables.clone(),
                    home,
                    obstacle: Some(Obstacle::Clause {
                        clause: "subqueries",
                    }),
                    never: None,
                };
                (target, tables)
            }
            Ok(plan) => return Some(plan),
            Err(_) => (Target::Gathered, Vec::new()),
        };
        let together = Together::by(self.shared_copies(keyed, &a));
        Some(Plan::Forward(Forward {
            access: Access::LockingRead,
            target,
            traits: self.traits,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            named_rows: None,
            together: Some(Box::new(together)),
        }))
    }

    /// As in every statement but SELECT, a server reads the newest rows and locks them.
    fn shared_copies(self, keyed: Vec<Keyed>, a: &Analysis<'_>) -> Result<Gather, Refusal> {
        let why = "its subqueries read several shards".to_string();
        if self.traits.locking {
            let block = "it is a DO with a locking clause; use SELECT".to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        self.check_views(Some(a), &[], &why)?;
        self.check_view_values(Some(a), Selected::Stored, &why)?;
        self.check_opened_once(None, &why)?;
        // What it assigns is taken over from the connection that it runs on.
        let traits = Traits {
            writes_user_variables: false,
            ..self.traits
        };
        let mut gather = Read { traits, ..self }.copies(keyed, Some(a), why)?;
        gather.share_all();
        Ok(gather)
    }
}
