//! Sends a statement of the plan to shards.

use super::replies::{add_reply, name_shard_in_error};
use super::table_locks::{LockRequest, METADATA_LOCK, PreparedConn, hand_over, wait_until_unused};
use crate::context::{CancelOn, DdlContext, Interruptions, ShardConn, ShardReply};
use crate::failure::{DdlFailure, DdlResult};
use crate::job::active_job::ActiveJob;
use crate::machine::{Checksums, JobAttempt};
use crate::plan::shard_statement::{AppliedEvidence, ShardStatement, TableLocking};
use catalog::ShardId;
use errors::AvailabilityError;
use errors::number::ER_LOCK_WAIT_TIMEOUT;
use futures_util::future::{join_all, try_join_all};
use schema::show_create::without_auto_increment_counter;
use shard::{ShardError, err_packet};
use std::pin::pin;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

/// While a statement waits for a metadata lock, all later ones queue behind it.
const BRIEF_LOCK_WAIT: &str = "lock_wait_timeout = 1";
/// How long a RENAME may wait for its tables after they were unlocked for it. Only the server can tell for
/// sure that the statement has given up.
const HANDOVER_LOCK_WAIT: &str = "lock_wait_timeout = 3";
/// The first and the longest pause before a statement that has timed out is repeated.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);
/// The interval between repeated KILLs; the first may arrive before the statement has started.
const KILL_INTERVAL: Duration = Duration::from_millis(500);

/// What an interruption does to a statement that a shard is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cancellation {
    /// It is killed, and its response awaited.
    Forward,
    /// It goes on, and the next attempt finds out how it has ended.
    Detach,
}

/// Returns the checksum of a SHOW CREATE TABLE result, ignoring the AUTO_INCREMENT counter.
pub(crate) fn checksum(definition: &str) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    for word in without_auto_increment_counter(definition).split(' ') {
        sum.update(word.as_bytes());
    }
    sum.finalize()
}

/// Makes sure that these shards can run the statement now, and returns their checksums if it needs them.
pub(crate) async fn prepare(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    statement: &ShardStatement,
    shards: &[ShardId],
) -> DdlResult<Checksums> {
    job.connections.clear();
    let plan = job.plan.clone();
    let objects = &plan.scope.objects;
    let limit = job.lock_wait(cx);
    let is_alone = plan.scope.shards.len() < 2;
    if job.progress.position.step == plan.point_of_no_return() {
        // The later steps need their shards too.
        let own = statement.shards();
        let later = plan
            .scope
            .shards
            .iter()
            .filter(|shard| !own.contains(shard));
        let reach = |shard: &ShardId| cx.read_metadata(*shard, async |_| Ok(()));
        cx.interruptible(try_join_all(later.map(reach))).await??;
    }
    let mut checksums = Checksums::new();
    if let AppliedEvidence::Definition(table) | AppliedEvidence::Rows(table) = &statement.evidence {
        // The statement may still be running there.
        wait_until_unused(
            cx,
            std::slice::from_ref(table),
            &job.progress.in_doubt(),
            limit,
        )
        .await?;
        let read = async |shard: &ShardId| {
            let sum = match statement.evidence {
                AppliedEvidence::Rows(_) => cx
                    .read_metadata(*shard, async |conn| conn.has_any_row(table).await)
                    .await?
                    .into(),
                _ => checksum(&cx.show_create(*shard, table).await?),
            };
            Ok::<_, ShardError>((*shard, sum))
        };
        checksums.extend(
            cx.interruptible(try_join_all(shards.iter().map(read)))
                .await??,
        );
        for shard in job.progress.in_doubt() {
            // A replica may lack what the checksum shows.
            let confirm =
                cx.read_metadata(shard, async |conn| conn.confirm_earlier_commits().await);
            cx.interruptible(confirm).await??;
        }
    }
    if job.attempt != JobAttempt::First {
        job.stop_buffering(cx).await?;
    }
    if cx.requester.is_under_locks {
        return Ok(checksums);
    }
    let locking = match statement.locks {
        // A single server needs no help.
        TableLocking::Held | TableLocking::HandedOver if is_alone => TableLocking::Wait,
        TableLocking::WhenUnused => {
            wait_until_unused(cx, objects, shards, limit).await?;
            TableLocking::WhenUnused
        }
        locking => locking,
    };
    let request = LockRequest {
        objects,
        shards,
        account: statement.account,
        locking,
        spare: std::mem::take(&mut job.spare_connections).into(),
    };
    job.connections = request.acquire(cx, limit).await?;
    let in_doubt = job.progress.in_doubt();
    for prepared in &mut job.connections {
        prepared.is_in_doubt = in_doubt.contains(&prepared.own.shard);
    }
    // A hold without a drain starts now, when no transaction has the table.
    job.streamed.held.extend(
        plan.hold
            .tables
            .iter()
            .filter(|_| plan.related.is_none())
            .cloned(),
    );
    job.streamed.held.sort();
    job.streamed.held.dedup();
    Ok(checksums)
}

/// Runs the statement on these shards at once.
pub(crate) async fn send(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    statement: &ShardStatement,
    shards: &[ShardId],
    cancellation: Cancellation,
) -> Vec<(ShardId, DdlResult)> {
    if shards.len() > 1 {
        // One of them may have applied it at any moment.
        let cancel_on = CancelOn::Kill;
        cx.interruptions.set(Interruptions {
            cancel_on,
            ..cx.interruptions.get()
        });
    }
    let mut replies = Vec::new();
    if cx.requester.is_under_locks {
        let cancel_on = match cancellation {
            Cancellation::Forward => cx.interruptions.get().cancel_on,
            Cancellation::Detach => CancelOn::Nothing,
        };
        for shard in shards {
            let reply = cx
                .client
                .run_under_locks(*shard, statement.sql_for(*shard), cancel_on);
            replies.push(reply.await.map_err(DdlFailure::from));
        }
    } else {
        let deadline = Instant::now() + job.lock_wait(cx);
        let mut take = |shard: &ShardId| {
            let at = job.connections.iter().position(|c| c.own.shard == *shard);
            (*shard, at.map(|at| job.connections.swap_remove(at)))
        };
        let run = async |(shard, prepared): (ShardId, Option<PreparedConn>)| {
            let shard_name = cx.catalog().shard_name(shard).to_string();
            let why = "it has no connection".to_string();
            let missing = AvailabilityError::Unreachable {
                shard: shard_name,
                why,
            };
            let prepared = prepared.ok_or(ShardError::from(missing))?;
            run_prepared(cx, prepared, statement, deadline, cancellation).await
        };
        let taken = Vec::from_iter(shards.iter().map(&mut take));
        replies = join_all(taken.into_iter().map(run)).await;
    }
    let mut responses = Vec::new();
    for (shard, reply) in shards.iter().zip(replies) {
        let response = match reply {
            Ok(reply) => {
                add_reply(cx, job, statement.reply, *shard, reply);
                Ok(())
            }
            Err(failure) => Err(name_shard_in_error(cx, job, failure)),
        };
        responses.push((*shard, response));
    }
    responses
}

async fn run_prepared(
    cx: &DdlContext<'_>,
    prepared: PreparedConn,
    statement: &ShardStatement,
    deadline: Instant,
    cancellation: Cancellation,
) -> DdlResult<ShardReply> {
    let PreparedConn {
        mut own,
        lock_holders,
        is_in_doubt,
    } = prepared;
    let sql = statement.sql_for(own.shard);
    if let Some(settings) = statement.settings_for(own.shard) {
        own.conn.set_session(&settings).await?;
    }
    let reply = if !lock_holders.is_empty() {
        own.conn.set_session(HANDOVER_LOCK_WAIT).await?;
        let unlock = hand_over(lock_holders, own.conn.thread_id);
        let mut running = pin!(run_once(cx, &mut own, sql, cancellation));
        tokio::select! {
            biased;
            reply = running.as_mut() => reply,
            () = unlock => running.await,
        }
    } else if matches!(
        statement.locks,
        TableLocking::Briefly | TableLocking::WhenUnused
    ) {
        run_with_brief_waits(cx, &mut own, sql, deadline, cancellation).await
    } else {
        run_once(cx, &mut own, sql, cancellation).await
    };
    // An error may show that the primary has applied it before, but not that a replica has.
    if is_in_doubt
        && reply
            .as_ref()
            .is_err_and(|failure| failure.server_code().is_some())
    {
        own.conn.confirm_earlier_commits().await?;
    }
    if cx.requester.reads_user_variables && reply.is_ok() {
        cx.report().query_connection = Some(own.conn);
    }
    reply
}

/// Repeats a statement that has timed out until `deadline`, and lets the queued statements run in between.
async fn run_with_brief_waits(
    cx: &DdlContext<'_>,
    own: &mut ShardConn,
    sql: &str,
    deadline: Instant,
    cancellation: Cancellation,
) -> DdlResult<ShardReply> {
    own.conn.set_session(BRIEF_LOCK_WAIT).await?;
    let mut backoff = Backoff::doubling(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    loop {
        let reply = run_once(cx, own, sql, cancellation).await;
        let has_timed_out = reply
            .as_ref()
            .is_err_and(|f| f.server_code() == Some(ER_LOCK_WAIT_TIMEOUT));
        if !has_timed_out || Instant::now() >= deadline {
            return reply;
        }
        let _shown = cx.client.show_wait(METADATA_LOCK);
        let pause = tokio::time::sleep_until(deadline.min(Instant::now() + backoff.next_pause()));
        if cx.interruptible(pause).await.is_err() {
            // As the server's own error, this shows that nothing was applied.
            let shard = cx.catalog().shard_name(own.shard).to_string();
            let err = err_packet(&errors::SessionError::Interrupted.into());
            return Err(ShardError::Server { shard, err }.into());
        }
    }
}

/// Runs a statement, and fetches its warnings.
pub(crate) async fn run_once(
    cx: &DdlContext<'_>,
    own: &mut ShardConn,
    sql: &str,
    cancellation: Cancellation,
) -> DdlResult<ShardReply> {
    let ShardConn { login, conn, .. } = own;
    if let Some(time) = &cx.requester.clock {
        conn.plan_clock(time);
    }
    let thread_id = conn.thread_id;
    let response = {
        let mut running = pin!(conn.run_logged(sql));
        match cx.interruptible(running.as_mut()).await {
            Ok(response) => response,
            Err(failure) if cancellation == Cancellation::Detach => return Err(failure),
            Err(_) => loop {
                // The connection runs nothing else, so a KILL in flight can be dropped.
                let kill = async {
                    let _ = shard::kill_query(login, thread_id).await;
                    tokio::time::sleep(KILL_INTERVAL).await;
                };
                tokio::select! {
                    biased;
                    response = running.as_mut() => break response,
                    () = kill => {}
                }
            },
        }
    };
    let ok = response?.ok.unwrap_or_default();
    // The statement is applied, whether or not its warnings arrive.
    let warnings = match ok.warnings {
        0 => Vec::new(),
        _ => conn.warnings().await.unwrap_or_default(),
    };
    Ok((ok, warnings))
}
