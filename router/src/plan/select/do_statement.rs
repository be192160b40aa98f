//! Plans DO with subqueries on sharded tables, which is supported if their keys select a single shard.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Access, Plan, Planner, Target};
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
        let mut plan = self.analyzed(&Statement::Do, &mut a).ok()?;
        if let Plan::Query(query) = &mut plan
            && let Target::Keyed {
                obstacle,
                impossible,
                ..
            } = &mut query.target
        {
            let clause = "subqueries";
            *obstacle = Some(Obstacle::Clause { clause });
            *impossible = None;
            query.access = Access::LockingRead;
            query.cross_shard = Some(Box::new(CrossShardPlan::refused(refusal)));
        }
        Some(plan)
    }
}
