//! Statements that manage sharding rules, start resharding, and cancel DDL jobs.

use super::client::WaitingSession;
use super::context::{DdlResponse, response_of};
use super::full_name;
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::{ExecResult, Session};
use catalog::{Command, JobId, PendingRule, TableName};
use ddl::DdlClient;
use schema::foreign_key::declared_rule;
use sql::shard_by::RuleStatement;

/// Executes CREATE and DROP SHARDING RULE, ALTER TABLE ... RESHARD, and CANCEL DDL JOB.
pub(crate) async fn run(
    session: &mut Session,
    statement: &RuleStatement,
    run: Run<'_>,
) -> ExecResult {
    let client = &session.client;
    let command = match statement {
        RuleStatement::Create { table, rule } => {
            let table = full_name(client, table)?;
            schema::rule::check_shard_names(run.catalog, &rule.by)?;
            let clause = rule.to_string();
            Command::PutRule {
                table,
                rule: PendingRule { clause },
            }
        }
        RuleStatement::Drop { table } => Command::DropRule {
            table: full_name(client, table)?,
        },
        RuleStatement::DeclareForeignKeys { table, keys } => Command::DeclareForeignKeys {
            object: full_name(client, table)?,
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
            let table = full_name(client, table)?;
            return reshard(session, table, rule.to_string(), run).await;
        }
        RuleStatement::CancelJob { id } => return cancel_job(session, JobId(*id), run).await,
    };
    control::commit_all(session).await?;
    let response = response_of(session, async |cx| {
        let catalog = cx.propose(command).await?;
        cx.await_propagation(catalog.epoch).await;
        Ok(())
    });
    Ok(response.await?.send(session, run))
}

async fn cancel_job(session: &mut Session, job: JobId, run: Run<'_>) -> ExecResult {
    control::commit_all(session).await?;
    let response = response_of(session, async |cx| ddl::abandon_job(cx, job).await).await?;
    Ok(response.send(session, run))
}

/// Starts a resharding job, which continues in the background after the statement returns.
async fn reshard(
    session: &mut Session,
    table: TableName,
    clause: String,
    run: Run<'_>,
) -> ExecResult {
    control::commit_all(session).await?;
    let description = WaitingSession::of(session)
        .start_resharding(table, clause)
        .await?;
    let mut response = DdlResponse::default();
    response.ok.info = description.into_bytes();
    Ok(response.send(session, run))
}
