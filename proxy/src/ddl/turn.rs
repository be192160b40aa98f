//! One session at a time changes the structure of an object. The others wait, as a server's wait for its
//! metadata lock, and begin anew: what they planned by may be another table by then.
//!
//! A named lock on a shard says who works. It ends with the session, and with the accounts of a proxy that
//! has lost its place, so that a job whose lock is free is driven by nobody.

use super::Change;
use crate::exec::Run;
use crate::session::turns::Met;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::{Catalog, JobId, Rejected, ShardId, TableName};
use errors::MetadataError;
use meta_client::MetaError;
use router::plan::ddl::filling::is_filling;
use shard::account::AccountId;
use shard::{ServerConn, ShardError};
use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

/// How long a server is asked for a lock at once: a session that is ended meanwhile is noticed behind it.
const ASKED_S: u64 = 1;
/// Pause before a statement begins anew.
const NEWS: Duration = Duration::from_millis(10);
/// A change may take days, and its lock is idle meanwhile: a year, the most that servers take.
const IDLE: &str = "wait_timeout = 31536000";

/// What a session has while it changes objects.
#[derive(Default)]
pub(super) struct Turn(Cell<Option<ServerConn>>);

impl Turn {
    /// Lets others work.
    pub(super) async fn end(&self) {
        if let Some(mut conn) = self.0.take() {
            // Else the server takes it back when the connection is gone.
            let _ = conn.release_locks().await;
        }
    }
}

/// The name of the lock of whoever changes these objects. Clients cannot guess it.
fn lock_of(catalog: &Catalog, objects: &[TableName]) -> String {
    let names = objects.iter().map(TableName::to_string);
    let all = names.collect::<Vec<_>>().join(",").to_lowercase();
    format!("ddl {} {all}", catalog.cluster)
}

fn shown(objects: &[TableName]) -> String {
    let object = objects.first();
    object.map_or_else(String::new, |o| match o.table.is_empty() {
        true => o.database.clone(),
        false => o.to_string(),
    })
}

fn busy(object: String) -> Stop {
    MetadataError::StructureLocked { object }.into()
}

/// True if an object is another one in a later catalog.
fn has_changed(before: &Catalog, now: &Catalog, object: &TableName) -> bool {
    match object.table.is_empty() {
        true => before.databases.get(&object.database) != now.databases.get(&object.database),
        false => before.tables.get(object) != now.tables.get(object),
    }
}

impl Change<'_> {
    /// The session's turn to change objects; an error, with the reason in the session's `turns`, if it has
    /// to wait or to begin anew first.
    pub(super) async fn take_turn(
        &mut self,
        objects: &[TableName],
        shard: Option<&ShardId>,
    ) -> Result<Turn, Stop> {
        let Some(&shard) = shard else {
            return Ok(Turn::default());
        };
        let lock = lock_of(&self.began, objects);
        let until = Instant::now() + self.lock_wait_timeout();
        let conn = loop {
            let asked = self.ask_for(shard, &lock);
            let asked = unless_ended(&self.worker, self.io, &self.client.info, asked);
            if let Some(conn) = asked.await?? {
                break conn;
            }
            let object = shown(objects);
            let met = Met::Worker {
                shard,
                lock: lock.clone(),
                object,
            };
            if self.client.turns.changed.is_empty() {
                self.client.turns.met = Some(met);
                return Err(busy(shown(objects)));
            }
            self.wait_for(&met, until).await?;
        };
        if self.is_planned_otherwise(objects) {
            // What is partly done goes no further by a plan that does not hold any more.
            let begins_anew = self.client.turns.changed.is_empty();
            self.client.turns.met = begins_anew.then_some(Met::Changed);
            return Err(busy(shown(objects)));
        }
        Ok(Turn(Cell::new(Some(conn))))
    }

    /// True if others have changed objects since the statement was planned. The worker has the catalog of
    /// now then.
    fn is_planned_otherwise(&self, objects: &[TableName]) -> bool {
        let now = self.worker.shared.meta.watch().borrow().clone();
        let own = &self.client.turns.changed;
        let mut others = objects.iter().filter(|o| !own.contains(o));
        let is_other = others.any(|o| has_changed(&self.began, &now, o));
        self.worker.set_catalog(now);
        is_other
    }

    /// A connection that has the lock; `None` if another has it.
    async fn ask_for(&self, shard: ShardId, lock: &str) -> Result<Option<ServerConn>, ShardError> {
        let mut conn = self.connect_own(shard).await?;
        conn.set_session(IDLE).await?;
        Ok(conn.get_lock(lock, 0).await?.then_some(conn))
    }

    /// With the process's own account, which ends when the proxy has lost its place.
    async fn connect_own(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = self.worker.pool(shard)?.login.with_account(AccountId::OWN);
        ServerConn::connect(&login, self.client.class, self.worker.fresh.clone(), 1).await
    }

    /// Notes that a job in the way is one that a session works on, if it is. The caller has its own turn to
    /// change `objects` by a lock on `own`.
    pub(super) async fn note_worker(
        &mut self,
        job: JobId,
        (objects, own): (&[TableName], Option<&ShardId>),
    ) {
        let catalog = self.worker.shared.meta.watch().borrow().clone();
        let Some(job) = catalog.jobs.get(&job) else {
            self.client.turns.met = Some(Met::Changed);
            return;
        };
        let Some((shard, _)) = job.progress().into_iter().next() else {
            return;
        };
        // It would have the lock that this session has got.
        if job.objects == objects && own == Some(&shard) {
            return;
        }
        let (lock, object) = (lock_of(&catalog, &job.objects), shown(&job.objects));
        let asked = async {
            let mut conn = self.connect_own(shard).await?;
            conn.is_lock_taken(&lock).await
        };
        if asked.await.unwrap_or(false) {
            self.client.turns.met = Some(Met::Worker {
                shard,
                lock,
                object,
            });
        }
    }

    /// No job works on the objects; if a session does, it is waited for.
    pub(super) async fn check_free(
        &mut self,
        objects: &[TableName],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let is_free = run.catalog.check_free(objects);
        if let Err(Rejected::Busy(job, ..)) = &is_free {
            self.note_worker(JobId(*job), (&[], None)).await;
        }
        Ok(is_free.map_err(MetaError::from)?)
    }

    /// After a refusal for the sake of a job: true if the session that works on it was waited for, where the
    /// statement cannot begin anew.
    pub(super) async fn has_waited(&mut self, objects: &[TableName]) -> Result<bool, Stop> {
        if self.client.turns.changed.is_empty() {
            return Ok(false);
        }
        let Some(met) = self.client.turns.met.take() else {
            return Ok(false);
        };
        let until = Instant::now() + self.lock_wait_timeout();
        self.wait_for(&met, until).await?;
        match self.is_planned_otherwise(objects) {
            true => Err(busy(shown(objects))),
            false => Ok(true),
        }
    }

    /// Waits for whoever works on the objects, as long as the session waits for locks.
    async fn wait_for(&self, met: &Met, until: Instant) -> Result<(), Stop> {
        let Met::Worker {
            shard,
            lock,
            object,
        } = met
        else {
            // The news may be on their way here.
            tokio::time::sleep(NEWS).await;
            return match Instant::now() < until {
                true => Ok(()),
                false => Err(busy("the object".to_string())),
            };
        };
        // Who works may wait for what this session has locked.
        if self.is_under_locks() {
            return Err(busy(object.clone()));
        }
        let waited = async {
            let mut conn = self.connect_own(*shard).await?;
            while Instant::now() < until {
                if conn.get_lock(lock, ASKED_S).await? {
                    conn.release_locks().await?;
                    return Ok::<_, ShardError>(true);
                }
            }
            Ok(false)
        };
        match unless_ended(&self.worker, self.io, &self.client.info, waited).await?? {
            true => Ok(()),
            false => Err(busy(object.clone())),
        }
    }
}

/// Refuses to give a job up that a session works on.
pub(super) async fn check_left(s: &mut Session, job: JobId) -> Result<(), Stop> {
    let mut change = Change::of(s);
    change.note_worker(job, (&[], None)).await;
    // A statement that was just refused has its lock until the server notices that its connection is gone.
    let until = Instant::now() + Duration::from_secs(ASKED_S);
    // Not where cancelling drops a table: its session may have finished it by then.
    let catalog = change.worker.catalog();
    let may_wait = catalog.jobs.get(&job).is_some_and(|job| !is_filling(job));
    match change.client.turns.met.take() {
        Some(Met::Worker { object, .. }) if !may_wait => Err(busy(object)),
        Some(met @ Met::Worker { .. }) => change.wait_for(&met, until).await,
        _ => Ok(()),
    }
}

/// Waits for what was met; then the statement begins anew.
pub(super) async fn wait(s: &mut Session, met: &Met, until: Instant) -> Result<(), Stop> {
    let change = Change::of(s);
    change.wait_for(met, until).await?;
    let now = change.worker.shared.meta.watch().borrow().clone();
    change.worker.set_catalog(now);
    Ok(())
}

/// How long a session waits for its turn.
pub(super) fn patience(s: &mut Session) -> Duration {
    Change::of(s).lock_wait_timeout()
}
