//! Plans DO with subqueries on sharded tables. It runs on one shard if the keys allow, and otherwise as a
//! gather.

use super::gather::{Gather, ResultUse};
use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Access, KeyedTable, Plan, Planner, QueryPlan, Target};
use crate::statement_flags::StatementFlags;
use errors::{Obstacle, ReadError};
use sql::{Lexed, Statement};

impl Planner<'_> {
    /// Plans a DO statement; `None` if it is not supported.
    pub(crate) fn do_statement(self) -> Option<Plan> {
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
        let (target, keyed) = match self.analyzed(&Statement::Do, &mut a) {
            Ok(Plan::Query(QueryPlan {
                target:
                    Target::Keyed {
                        tables,
                        unsharded_on,
                        ..
                    },
                ..
            })) => {
                let target = Target::Keyed {
                    tables: tables.clone(),
                    unsharded_on,
                    obstacle: Some(Obstacle::Clause {
                        clause: "subqueries",
                    }),
                    impossible: None,
                };
                (target, tables)
            }
            Ok(plan) => return Some(plan),
            Err(_) => (Target::Gathered, Vec::new()),
        };
        let cross_shard = CrossShardPlan::by(self.gather_with_shared_locks(keyed, &a));
        Some(Plan::Query(QueryPlan {
            access: Access::LockingRead,
            target,
            flags: self.flags,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            lookup: None,
            cross_shard: Some(Box::new(cross_shard)),
        }))
    }

    /// Builds a gather with shared locks: as in every statement except SELECT, a server reads the latest rows
    /// and locks them.
    fn gather_with_shared_locks(
        self,
        keyed: Vec<KeyedTable>,
        a: &Analysis<'_>,
    ) -> Result<Gather, Refusal> {
        let why = "its subqueries read several shards".to_string();
        if self.flags.locking {
            let block = "it is a DO with a locking clause; use SELECT".to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        self.check_views(Some(a), &[], &why)?;
        self.check_view_values(Some(a), ResultUse::Stored, &why)?;
        self.check_reopen(None, &why)?;
        // Assigned user variables are read back from the connection that runs the statement.
        let flags = StatementFlags {
            writes_user_variables: false,
            ..self.flags
        };
        let mut gather = Planner { flags, ..self }.plan_gather(keyed, Some(a), why)?;
        gather.lock_all_shared();
        Ok(gather)
    }
}
