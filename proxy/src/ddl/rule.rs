//! Statements about sharding rules and jobs.

use super::{Change, answer, turn};
use crate::exec::{Run, transaction};
use crate::session::diagnostics::Diagnostics;
use crate::session::waiting::unless_gone;
use crate::session::{Done, Session};
use catalog::{Command, JobId, PendingRule, TableName};
use errors::MetadataError;
use sql::shard_by::RuleStatement;
use wire::reply::OkPacket;

/// CREATE and DROP SHARDING RULE, CANCEL DDL JOB.
pub(crate) async fn run(s: &mut Session, statement: &RuleStatement, run: Run<'_>) -> Done {
    let change = Change::of(s);
    let command = match statement {
        RuleStatement::Create { table, rule } => {
            let table = change.full_name(table)?;
            change.check_shard_names(&rule.by)?;
            let clause = rule.to_string();
            Command::PutRule {
                table,
                rule: PendingRule { clause },
            }
        }
        RuleStatement::Drop { table } => Command::DropRule {
            table: change.full_name(table)?,
        },
        RuleStatement::Reshard { table, rule } => {
            let table = change.full_name(table)?;
            return reshard(s, table, rule.to_string(), run).await;
        }
        RuleStatement::CancelJob { id } => {
            turn::check_left(s, JobId(*id)).await?;
            Command::AbandonJob { job: JobId(*id) }
        }
    };
    transaction::commit_all(s).await?;
    let mut change = Change::of(s);
    let is_done = match &command {
        Command::AbandonJob { job } => Box::pin(change.cancel_filling(*job)).await,
        _ => false,
    };
    if !is_done {
        let catalog = change.propose(command).await?;
        change.followed(catalog.epoch).await;
    }
    let Change { ok, notes, .. } = change;
    Ok(answer(s, ok, notes, run))
}

/// Starts a redistribution, which goes on when the statement has been answered.
async fn reshard(s: &mut Session, table: TableName, clause: String, run: Run<'_>) -> Done {
    transaction::commit_all(s).await?;
    let starter = s.worker.shared.reshards.get().cloned();
    // Clients come before orders do, by a moment.
    let starter = starter.ok_or_else(|| MetadataError::NotStored {
        why: "this proxy is starting".to_string(),
    })?;
    let started = starter.start(s.client.user.name.clone(), table, clause);
    let notes = unless_gone(&s.worker, &s.io, &s.client.info, started).await??;
    let ok = OkPacket {
        info: notes.join("; ").into_bytes(),
        ..OkPacket::default()
    };
    Ok(answer(s, ok, Diagnostics::default(), run))
}
