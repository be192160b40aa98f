//! Grants the lock-check bypass on a shard. One proxy does this for all.

use super::{BUCKETS, LockBypass, LockClass, LockKind};
use crate::undo::driver::connect;
use crate::undo::name::LOCK_TABLE;
use shard::account::{bypass_lock_name, lock_name};
use shard::{ConnClass, Login, ServerConn, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The pause between two rounds. It runs on the server, so that the proxy notices a kill at once.
const PAUSE: &str = "DO SLEEP(1)";
/// The pause while every class has the bypass.
const IDLE_PAUSE: &str = "DO SLEEP(3)";
/// The pause before a new connection grants, which bounds the rate of kills.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// A frozen server never finishes a round, and the shard may get a new primary.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks that another proxy still grants the bypass.
const STANDBY_INTERVAL: Duration = Duration::from_secs(20);
/// Retry interval after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a class stays without the bypass after it had lock records. Ending one bypass interrupts all, so
/// the time doubles for a class that keeps coming back.
const REST_MIN: Duration = Duration::from_secs(2);
const REST_MAX: Duration = Duration::from_secs(60);
/// Time limit of the search for lock records. Deleted ones pile up while old snapshots retain them.
const SEARCH_S: f32 = 0.2;

/// The connection stays out of the slow query log, and does not outlive a frozen proxy for long.
const SETTINGS: &str = "SET SESSION lock_wait_timeout = 0, autocommit = 1, max_statement_time = 0, \
                        long_query_time = 60, wait_timeout = 2";

/// The period for which a class does not get the bypass.
struct Rest {
    since: Instant,
    length: Duration,
}

/// The classes that have had lock records.
#[derive(Default)]
struct UsedClasses(BTreeMap<LockClass, Rest>);

impl UsedClasses {
    fn note(&mut self, class: LockClass) {
        let length = match self.0.get(&class) {
            Some(rest) if rest.since.elapsed() < rest.length => rest.length,
            Some(rest) if rest.since.elapsed() < REST_MAX => REST_MAX.min(rest.length * 2),
            _ => REST_MIN,
        };
        let since = Instant::now();
        self.0.insert(class, Rest { since, length });
    }

    fn is_resting(&self, class: &LockClass) -> bool {
        let rest = self.0.get(class);
        rest.is_some_and(|rest| rest.since.elapsed() < rest.length)
    }

    /// Notes the classes of the lock records that a read at this isolation level sees.
    async fn search(
        &mut self,
        conn: &mut ServerConn,
        level: &str,
    ) -> Result<BTreeSet<LockClass>, ShardError> {
        conn.run(&format!("SET TRANSACTION ISOLATION LEVEL {level}"))
            .await?;
        let sql = format!(
            "SET STATEMENT max_statement_time = {SEARCH_S} FOR SELECT DISTINCT bucket << 8 | kinds \
             FROM {LOCK_TABLE} FORCE INDEX (gid) WHERE gid IS NOT NULL AND kinds"
        );
        let mut found = BTreeSet::new();
        for value in conn.rows_of(&sql).await?.concat() {
            let [bucket, kinds] = value
                .parse::<u16>()
                .map_err(|e| conn.broken(e))?
                .to_be_bytes();
            found.extend(classes_of(bucket).filter(|class| kinds & class.kind as u8 != 0));
        }
        found.iter().for_each(|class| self.note(*class));
        Ok(found)
    }
}

fn classes_of(bucket: u8) -> impl Iterator<Item = LockClass> {
    LockKind::ALL
        .into_iter()
        .map(move |kind| LockClass { bucket, kind })
}

/// The connection that holds the bypass locks.
struct Granter {
    conn: ServerConn,
    bypass: LockBypass,
    /// The classes whose bypass it does not hold.
    withheld: Vec<LockClass>,
}

impl Granter {
    /// Returns `None` if another proxy grants the bypass, or there is no lock table.
    async fn open(login: &Login, used: &mut UsedClasses) -> Result<Option<Granter>, ShardError> {
        let mut conn = connect(login).await?;
        // The killed connection may still be closing.
        let take_lock = format!(
            "SELECT GET_LOCK({}, 0.1) AND GET_LOCK({}, 0)",
            lock_name("granter"),
            bypass_lock_name("CONNECTION_ID()")
        );
        if conn.run(&take_lock).await?.number() != Some(1) {
            return Ok(None);
        }
        let Some(bypass) = LockBypass::read(&mut conn).await? else {
            return Ok(None);
        };
        conn.run(SETTINGS).await?;
        conn.require_writable().await?;
        // Find the class that has ended the last bypass, before its lock records are purged.
        used.search(&mut conn, "READ UNCOMMITTED").await?;
        tokio::time::sleep(FIRST_PAUSE).await;
        let withheld = (0..BUCKETS).flat_map(classes_of).collect();
        Ok(Some(Granter {
            conn,
            bypass,
            withheld,
        }))
    }

    async fn round(&mut self, used: &mut UsedClasses) -> Result<(), ShardError> {
        // A replica receives lock records without running triggers. Its promotion kills this connection.
        self.conn.require_writable().await?;
        if !self.withheld.is_empty() {
            used.search(&mut self.conn, "READ UNCOMMITTED").await?;
        }
        if !self.withheld.iter().all(|class| used.is_resting(class)) {
            self.grant(used).await?;
        }
        let pause = if self.withheld.is_empty() {
            IDLE_PAUSE
        } else {
            PAUSE
        };
        self.conn.run_unconfirmed(pause).await.map(drop)
    }

    async fn grant(&mut self, used: &mut UsedClasses) -> Result<(), ShardError> {
        let checking_lock = self.bypass.checking_lock();
        let announce = format!("SELECT GET_LOCK({checking_lock}, 0)");
        if self.conn.run(&announce).await?.number() != Some(1) {
            return Ok(());
        }
        // The first read misses only committed records that an open transaction has deleted or taken over.
        let mut found = used.search(&mut self.conn, "READ UNCOMMITTED").await?;
        found.extend(used.search(&mut self.conn, "READ COMMITTED").await?);
        let mut calls = String::new();
        self.withheld.retain(|class| {
            let is_used = found.contains(class) || used.is_resting(class);
            if !is_used {
                calls += &format!("GET_LOCK({}, 0), ", self.bypass.granted_lock(*class));
            }
            is_used
        });
        let sql = format!("DO {calls}RELEASE_LOCK({checking_lock})");
        self.conn.run(&sql).await.map(drop)
    }
}

/// Waits while another proxy grants the bypass on this primary.
async fn stand_by(primary: &Login) -> Result<(), ShardError> {
    let mut conn = ServerConn::connect(primary, ConnClass::default(), Rc::default(), 1).await?;
    let is_free = format!("SELECT IS_FREE_LOCK({})", lock_name("granter"));
    while let Ok(response) = tokio::time::timeout(ROUND_TIMEOUT, conn.run(&is_free)).await
        && response?.number() == Some(0)
    {
        tokio::time::sleep(STANDBY_INTERVAL).await;
    }
    Ok(())
}

/// Runs for the lifetime of the proxy. `login` is `None` while the shard is not in the cluster.
pub(in crate::undo) async fn run(login: &dyn Fn() -> Option<Login>) {
    use tokio::time::{sleep, timeout};
    let mut used = UsedClasses::default();
    loop {
        while let Some(primary) = login()
            && let Ok(Ok(Some(mut granter))) =
                timeout(ROUND_TIMEOUT, Granter::open(&primary, &mut used)).await
        {
            while login().is_some_and(|now| now.host == primary.host && now.port == primary.port)
                && let Ok(Ok(())) = timeout(ROUND_TIMEOUT, granter.round(&mut used)).await
            {
            }
        }
        sleep(RETRY_INTERVAL).await;
        if let Some(primary) = login()
            && let Err(error) = stand_by(&primary).await
        {
            tracing::debug!(%error, "cannot check who grants the lock-check bypass");
        }
    }
}
