//! One pass: all copies of a route are made anew.

use super::copying::{Copying, Locking, Progress, reads_of};
use super::fill::{Budget, Filled};
use super::first_locked;
use super::probe;
use super::scratch::Scratch;
use super::source::Sources;
use crate::exec::Run;
use crate::exec::isolation::isolation_variable;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::TableName;
use router::plan::gather::GatherRoute;
use std::time::Duration;

/// How a pass has ended.
pub(super) enum Passed {
    /// With all its rows.
    Filled(Filled),
    /// A shard has warned of a condition on this table or failed at it, or the copy may judge it otherwise.
    Objected(TableName),
    /// A trial has got no connections in time.
    NotTried,
}

pub(super) async fn run(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    run: Run<'_>,
) -> Result<Passed, Stop> {
    let (time, isolation) = (scratch.time.clone(), isolation_variable(s));
    let mut copying = Copying::new((run.catalog, route, run.bound), locking, time.as_deref());
    let mut budget = Budget::new(&s.worker);
    scratch.clear(&s.worker).await?;
    let steps = s.branches.steps.clone();
    loop {
        let (worker, client, thread) = (&*s.worker, &s.client, scratch.thread());
        let sources = Sources::new(worker, client, &mut s.branches, reads_of(route));
        let mut sources = match locking.staged {
            _ if locking.is_trial => sources.beside_transaction(isolation),
            // What the shards need for changes, they need before the transaction uses the tables.
            Some(_) => sources.writing(),
            None => sources,
        };
        let work = async {
            if locking.is_trial && !connect(&mut sources, route).await {
                return Ok(None);
            }
            let progress = copying
                .advance(client, (&mut sources, &mut budget), scratch)
                .await?;
            match &progress {
                Progress::Done => sources.close().await?,
                Progress::Objected(_) => sources.abandon().await,
                Progress::FirstRows(_) => {
                    // As above: the merged read would take its connections for reading alone.
                    for shard in copying
                        .next_shards()
                        .iter()
                        .filter(|_| locking.staged.is_some())
                    {
                        sources.conn(*shard).await?;
                    }
                }
            }
            Ok::<_, Stop>(Some(progress))
        };
        let done = steps.wait((worker, &s.io, client), thread, work).await;
        drop(sources);
        match s.branches.after_steps(client, done).await? {
            None => return Ok(Passed::NotTried),
            Some(Progress::Done) => break,
            Some(Progress::Objected(table)) => return Ok(Passed::Objected(table)),
            Some(Progress::FirstRows(read)) => {
                let info = s.client.info.clone();
                if let Some(rows) = steps.lend(info, first_locked::lock(s, &read, run)).await? {
                    copying.keep_to(&read, &rows);
                }
            }
        }
    }
    if let Some(table) = probe::cut_in_repeated_hour(s, scratch, route).await? {
        return Ok(Passed::Objected(table));
    }
    let views = scratch.compute_views(&s.worker, &s.client, (run.catalog, route));
    unless_ended(&s.worker, &s.io, &s.client.info, views).await??;
    let (bytes, targets) = (budget.bytes, copying.targets);
    Ok(Passed::Filled(Filled { bytes, targets }))
}

/// Those who have the connections may all wait for one more.
async fn connect(sources: &mut Sources<'_>, route: &GatherRoute) -> bool {
    let wait = Duration::from_millis(sources.worker.shared.pool.first_rows_wait_ms);
    let all = async {
        let mut shards = Vec::from_iter(route.tables.iter().flat_map(|t| &t.shards));
        shards.sort_unstable();
        for &shard in shards {
            sources.conn(shard).await?;
        }
        Ok::<_, Stop>(())
    };
    matches!(tokio::time::timeout(wait, all).await, Ok(Ok(())))
}
