//! What takes rows away for good, or gives a name to another table, begins on no shard before every shard has
//! given up the tables. A transaction that uses them would else find one shard changed and another not.

use super::on_shard::{Answer, Ends};
use super::progress::Running;
use super::{Change, Held};
use crate::session::waiting::Ending;
use crate::session::{Stop, err_packet};
use catalog::job::Effect;
use catalog::{ShardId, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use router::plan::ddl::steps::JobStep;
use shard::{ServerConn, ShardError};
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

/// Errors of a wait that has come to its end. After others the change goes on without locks: the user may not
/// lock, or the table is gone there, or damaged.
const ENDED: [u16; 5] = [1205, 1213, 1317, 1969, 3024];
/// ER_LOCK_WAIT_TIMEOUT.
const TIMEOUT: u16 = 1205;
/// How long the first attempt takes, while shards that are locked keep others waiting: who has the table on
/// one may wait for another.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The same of the longest.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a change looks for transactions in its way before it begins.
const LOOK_MAX: Duration = Duration::from_secs(3);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// How often a change looks whether it is next in the line for its tables.
const LOOK: Duration = Duration::from_millis(2);

/// How long a RENAME may wait for its tables on the first shard, when they were let go for it.
const RENAME_WAIT_S: u32 = 3;

impl Change<'_> {
    /// TRUNCATE TABLE or DROP TABLE of one table.
    pub(super) async fn step_on_held(&mut self, step: JobStep, effect: Effect) -> Result<(), Stop> {
        let JobStep {
            objects,
            shards,
            sql,
        } = step;
        let tables = objects.clone();
        let mut job = self.start_job(&sql, objects, &shards).await?;
        self.hold(&job, &tables, (&shards, false)).await?;
        let done = self.run_job(&mut job, &sql).await;
        self.held.clear();
        done?;
        self.finish_job(&job, effect).await
    }

    /// Waits until no statement is at work on a table on these shards.
    pub(super) async fn wait_until_unused(
        &mut self,
        table: &TableName,
        shards: &[ShardId],
    ) -> Result<(), ShardError> {
        // The session's own locks say so already.
        if self.is_under_locks() {
            return Ok(());
        }
        let (groups, limit) = ([vec![table.clone()]], self.lock_wait_timeout());
        let locked = self.hold_in_time(&groups, (shards, false), limit).await;
        self.held.clear();
        locked
    }

    async fn not_held(&mut self, job: &Running, why: ShardError) -> Stop {
        self.held.clear();
        let ended = self.abandon_unless_begun(job).await;
        ended.err().unwrap_or(why.into())
    }

    /// Locks the tables of a job on all shards, or gives the job up. One `beside` locks does not run under
    /// them.
    pub(super) async fn hold(
        &mut self,
        job: &Running,
        tables: &[TableName],
        (shards, beside): (&[ShardId], bool),
    ) -> Result<(), Stop> {
        // The session's own locks would be waited for.
        if shards.len() < 2 || self.is_under_locks() {
            return Ok(());
        }
        // A server locks those that foreign keys connect together, whoever asks for one of them.
        let has_keys = |t: &TableName| {
            let known = self.find(t);
            known.is_some_and(|t| !t.definition.foreign_keys.is_empty())
        };
        let groups: Vec<Vec<TableName>> = match beside && !tables.iter().any(has_keys) {
            true => tables.iter().map(|t| vec![t.clone()]).collect(),
            false => vec![tables.to_vec()],
        };
        let patience = self.lock_wait_timeout();
        match self.hold_in_time(&groups, (shards, beside), patience).await {
            Ok(()) => Ok(()),
            Err(why) => Err(self.not_held(job, why).await),
        }
    }

    /// Looks for a transaction that has the table on one shard: a change would come to a stop there, with
    /// others done. The table is let go at once, since a change may take its time and mostly lets others
    /// work.
    pub(super) async fn check_unused(
        &mut self,
        job: &mut Running,
        table: &TableName,
        may_wait: bool,
    ) -> Result<(), Stop> {
        let shards = job.pending();
        if shards.len() < 2 || self.is_under_locks() {
            return Ok(());
        }
        let limit = match may_wait {
            true => self.lock_wait_timeout(),
            false => Duration::ZERO,
        };
        let groups = [vec![table.clone()]];
        let found = self.hold_in_time(&groups, (&shards, false), limit.min(LOOK_MAX));
        let found = found.await;
        self.held.clear();
        match found {
            // The change waits there first, for as long as the session says, before anything is done.
            Err(ShardError::Server { shard, err }) if err.code == TIMEOUT && limit > LOOK_MAX => {
                let catalog = self.worker.catalog();
                if let Some(keeps) = catalog.shard_named(&shard) {
                    job.put_first(keeps.id);
                }
                Ok(())
            }
            Err(why) => Err(self.not_held(job, why).await),
            Ok(()) => Ok(()),
        }
    }

    async fn hold_in_time(
        &mut self,
        groups: &[Vec<TableName>],
        shards: (&[ShardId], bool),
        patience: Duration,
    ) -> Result<(), ShardError> {
        let until = Instant::now() + patience;
        let mut wait = FIRST_WAIT;
        loop {
            match self.hold_all(groups, shards, wait).await? {
                None => return Ok(()),
                Some(shard) if Instant::now() >= until => {
                    let shard = self.worker.catalog().shard_name(shard).to_string();
                    let err = err_packet(&DdlError::StillLocked.into());
                    return Err(ShardError::Server { shard, err });
                }
                // Longer each time, for transactions that are.
                Some(_) => wait = (wait * 2).min(WAIT_MAX),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Locks the tables on all shards at once; gives a shard on which that took too long, and then holds
    /// none.
    async fn hold_all(
        &mut self,
        groups: &[Vec<TableName>],
        (shards, is_beside): (&[ShardId], bool),
        wait: Duration,
    ) -> Result<Option<ShardId>, ShardError> {
        let mut all = Vec::new();
        for (shard, tables) in shards
            .iter()
            .flat_map(|s| groups.iter().map(move |g| (s, g)))
        {
            if let Some(login) = self.login_of_change(*shard) {
                let login = login?;
                all.push(Held {
                    shard: *shard,
                    conn: self.connect_for_change(&login).await?,
                    login,
                    tables: tables.clone(),
                    is_beside,
                });
            }
        }
        let locking = all.into_iter().map(async |mut held| {
            let (login, thread_id) = (held.login.clone(), held.conn.thread_id);
            let ending = Ending::with_client(login.clone(), thread_id);
            let locked = ending.waits(
                self.io,
                &self.client.info,
                held.conn.lock_tables(&held.tables),
            );
            match tokio::time::timeout(wait, locked).await {
                Ok(locked) => (held, Some(locked)),
                Err(_) => {
                    // The server would go on to wait for a connection that is gone.
                    let _ = shard::kill_query(&login, thread_id).await;
                    (held, None)
                }
            }
        });
        let (mut locked, mut late) = (Vec::new(), None);
        for (held, done) in join_all(locking).await {
            match done {
                Some(Ok(_)) => locked.push(held),
                Some(Err(ShardError::Server { err, .. })) if err.code == TIMEOUT => {
                    late = Some(held.shard);
                }
                Some(Err(ShardError::Server { err, .. })) if !ENDED.contains(&err.code) => {}
                Some(Err(e)) => return Err(e),
                None => late = Some(held.shard),
            }
        }
        if late.is_none() {
            self.held = locked;
        }
        Ok(late)
    }

    /// Runs a statement that servers allow under no locks. Each table is let go once the statement is the
    /// next in its line, in the order in which servers ask for them: no other statement comes in between.
    pub(super) async fn run_beside(&mut self, first: Held, sql: &str, ends: Ends) -> Answer {
        let (shard, login) = (first.shard, first.login.clone());
        let mut held = vec![first];
        while let Some(more) = self.take_held(shard) {
            held.push(more);
        }
        held.sort_by(|a, b| a.tables.cmp(&b.tables));
        let mut conn = self.connect_for_change(&login).await?;
        let thread_id = conn.thread_id;
        if matches!(ends, Ends::WithClient) {
            // Nothing is done yet, and its server alone can say whether it has given up.
            let limit = format!("lock_wait_timeout = {RENAME_WAIT_S}");
            conn.set_session(&limit).await?;
        }
        let mut change = pin!(self.change_over(&mut conn, &login, sql, ends));
        let let_go = async {
            for mut held in held {
                until_next_in_line(&mut held.conn, thread_id).await;
                // One that is lost has let go, too.
                let _ = held.conn.unlock_tables().await;
            }
        };
        tokio::select! {
            biased;
            answer = change.as_mut() => answer,
            () = let_go => change.await,
        }
    }

    pub(super) fn holds_tables(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn take_held(&mut self, shard: ShardId) -> Option<Held> {
        let at = self.held.iter().position(|h| h.shard == shard)?;
        Some(self.held.swap_remove(at))
    }
}

/// Waits until a statement waits for a table, for a moment.
async fn until_next_in_line(conn: &mut ServerConn, thread_id: u32) {
    let until = Instant::now() + FIRST_WAIT;
    while Instant::now() < until {
        // Behind the last one that was let go, too: it may not have noticed yet.
        tokio::time::sleep(LOOK).await;
        if conn.waits_for_table(thread_id).await.unwrap_or(true) {
            return;
        }
    }
}
