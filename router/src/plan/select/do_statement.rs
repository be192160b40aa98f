//! Plans DO with subqueries on sharded tables, which is supported if their keys select a single shard.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Access, Plan, Planner, QueryPlan, Target};
use errors::Obstacle;
use sql::{Lexed, Statement};

impl Planner<'_> {
    /// Plans a DO statement; `None` if it is not supported. An execution on several shards gets `refusal`.
    pub(crate) fn do_statement(self, refusal: Refusal) -> Option<Plan> {
        if self.flags.named_locks {
            return None;
        }
        // Plans refer to tokens by index, and the indexes are the same in the equivalent SELECT.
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
        let target = match self.analyzed(&Statement::Do, &mut a).ok()? {
            Plan::Query(QueryPlan {
                target:
                    Target::Keyed {
                        tables,
                        unsharded_on,
                        ..
                    },
                ..
            }) => Target::Keyed {
                tables,
                unsharded_on,
                obstacle: Some(Obstacle::Clause {
                    clause: "subqueries",
                }),
                impossible: None,
            },
            plan => return Some(plan),
        };
        Some(Plan::Query(QueryPlan {
            access: Access::LockingRead,
            target,
            flags: self.flags,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            lookup: None,
            cross_shard: Some(Box::new(CrossShardPlan::refused(refusal))),
        }))
    }
}
