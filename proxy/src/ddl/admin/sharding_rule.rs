//! Statements that manage sharding rules, start resharding, and cancel DDL jobs.

use crate::ddl::job::ownership::check_abandonable;
use crate::ddl::lock::ddl_lock;
use crate::ddl::{DdlExecutor, send_ok};
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::cancellation::cancellable_with_grace;
use crate::session::{ExecError, ExecResult, Session};
use catalog::{Command, JobId, PendingRule, TableName};
use errors::MetadataError;
use schema::foreign_key::declared_rule;
use sql::shard_by::RuleStatement;

/// Executes CREATE and DROP SHARDING RULE, ALTER TABLE ... RESHARD, and CANCEL DDL JOB.
pub(crate) async fn run(
    session: &mut Session,
    statement: &RuleStatement,
    run: Run<'_>,
) -> ExecResult {
    let executor = DdlExecutor::of(session);
    let command = match statement {
        RuleStatement::Create { table, rule } => {
            let table = executor.full_name(table)?;
            executor.check_shard_names(&rule.by)?;
            let clause = rule.to_string();
            Command::PutRule {
                table,
                rule: PendingRule { clause },
            }
        }
        RuleStatement::Drop { table } => Command::DropRule {
            table: executor.full_name(table)?,
        },
        RuleStatement::DeclareForeignKeys { table, keys } => Command::DeclareForeignKeys {
            object: executor.full_name(table)?,
            rules: Vec::from_iter(keys.iter().map(|k| declared_rule(&k.columns, k.mode))),
        },
        RuleStatement::CreateForDatabase { database, mode } => Command::DeclareForeignKeys {
            object: TableName::new(database, ""),
            rules: vec![declared_rule(&[], *mode)],
        },
        RuleStatement::DropForDatabase { database } => Command::DropRule {
            table: TableName::new(database, ""),
        },
        RuleStatement::Reshard { table, rule } => {
            let table = executor.full_name(table)?;
            return reshard(session, table, rule.to_string(), run).await;
        }
        RuleStatement::CancelJob { id } => {
            ddl_lock::check_not_running(session, JobId(*id)).await?;
            Command::AbandonJob { job: JobId(*id) }
        }
    };
    control::commit_all(session).await?;
    let mut executor = DdlExecutor::of(session);
    let is_done = match &command {
        Command::AbandonJob { job } => Box::pin(executor.take_back_job(*job)).await,
        _ => false,
    };
    if !is_done {
        if let Command::AbandonJob { job } = &command {
            check_abandonable(&executor.worker.catalog(), *job)?;
        }
        let catalog = executor.propose(command).await?;
        executor.await_propagation(catalog.epoch).await;
    }
    let DdlExecutor { ok, notes, .. } = executor;
    Ok(send_ok(session, ok, notes, run))
}

/// Starts a resharding job, which continues in the background after the statement returns.
async fn reshard(
    session: &mut Session,
    table: TableName,
    clause: String,
    run: Run<'_>,
) -> ExecResult {
    control::commit_all(session).await?;
    let mut executor = DdlExecutor::of(session);
    executor.start_resharding(table, clause).await?;
    let DdlExecutor { ok, notes, .. } = executor;
    Ok(send_ok(session, ok, notes, run))
}

impl DdlExecutor<'_> {
    /// Starts a job that gives a table the rule in `clause`, and describes it in the OK packet.
    pub(crate) async fn start_resharding(
        &mut self,
        table: TableName,
        clause: String,
    ) -> Result<(), ExecError> {
        let starter = self.worker.shared.reshards.get().cloned();
        // At startup, clients are accepted slightly before admin commands are available.
        let starter = starter.ok_or_else(|| MetadataError::NotStored {
            why: "this proxy is starting".to_string(),
        })?;
        let started = starter.start(self.client.user.name.clone(), table, clause);
        let notes =
            cancellable_with_grace(&self.worker, self.io, &self.client.info, started).await??;
        self.ok.info = notes.join("; ").into_bytes();
        Ok(())
    }
}
