//! A shard leaves the cluster: nothing is there any more but copies of reference tables, which are written
//! no more from then on. So statements on these wait for a moment, at every proxy, and whoever still uses
//! the shard is ended, before the catalog forgets it.

use crate::Trouble;
use crate::attempt::{Ended, HeldTables, carry_out};
use crate::conns::Servers;
use crate::cutover::{wait_for_claims, wait_for_epoch};
use crate::fence::{Fence, beyond_reach};
use crate::job::{Context, now_ms};
use crate::locks::try_lock;
use crate::machine::{Stage, Switch, is_to_end};
use crate::names::quoted;
use crate::pace::Attempts;
use crate::throttle::Throttle;
use catalog::reshard::named_locks;
use catalog::{Catalog, Reshard, ReshardPhase, ShardId, TableName};
use shard::ServerConn;
use shard::account::end_other_sessions;
use sql::ident::quote_string;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;
use txn::unfinished;

/// Pause between two looks at the orders, and at what is waited for.
const ORDERS_LOOK: Duration = Duration::from_millis(200);
const LOOK: Duration = Duration::from_millis(10);
/// How long statements of before may take before an attempt is given up; nothing is held meanwhile.
const STATEMENTS_TIME: Duration = Duration::from_secs(10);
/// Transactions that are this old do not end by themselves in a moment.
const STUCK: Duration = Duration::from_secs(2);
/// Objects that a message names.
const NAMED_MAX: usize = 5;

/// Works until the shard has left, or the job is to end.
pub(crate) async fn leave(cx: &Context) -> Result<(), Trouble> {
    let mut attempts = Attempts::new();
    loop {
        let Some((catalog, now)) = cx.now() else {
            return Ok(());
        };
        if now.phase != ReshardPhase::Copying || is_to_end(&now, now_ms()) {
            return Ok(());
        }
        if let Some(resting) = Throttle::resting(&now.asked.limits) {
            cx.report.say(&resting).await;
        } else if cx.is_to_switch() && attempts.is_due() {
            cx.report.say("waiting for those who use the shard").await;
            match attempt(cx, (&catalog, &now), &mut attempts).await? {
                Ok(()) => return Ok(()),
                Err(trouble) => cx.report.trouble(&trouble).await,
            }
            attempts.put_off();
        }
        tokio::time::sleep(ORDERS_LOOK).await;
    }
}

/// One attempt; the inner error says why it was given up, with everything as before.
async fn attempt(
    cx: &Context,
    (catalog, now): (&Catalog, &Reshard),
    attempts: &mut Attempts,
) -> Result<Result<(), Trouble>, Trouble> {
    let leaves = &now.asked.leaves;
    if let Err(trouble) = nothing_is_lost(cx, catalog, now).await {
        return Ok(Err(trouble));
    }
    let mut all = Vec::new();
    for shard in leaves {
        all.push(Leaving::open(&cx.servers, *shard).await?);
    }
    let pause = Duration::from_millis(now.asked.limits.pause_ms_max.into());
    let mut shards = AllLeaving {
        cx,
        job: now,
        all,
        transactions_wait: attempts.transactions_wait(pause),
    };
    match carry_out(cx, Switch::begin(cx.job(), now), pause, &mut shards).await? {
        Ended::Switched(waited) => {
            tracing::info!(job = cx.job().0, ?waited, "a shard has left");
            cx.report.switched(waited);
            Ok(Ok(()))
        }
        Ended::GivenUp(trouble) => {
            if trouble.is_for_lock() {
                attempts.was_blocked(pause);
            }
            Ok(Err(trouble))
        }
    }
}

/// The shards of one attempt.
struct AllLeaving<'j> {
    cx: &'j Context,
    job: &'j Reshard,
    all: Vec<Leaving>,
    transactions_wait: Duration,
}

impl HeldTables for AllLeaving<'_> {
    async fn run(&mut self, stage: Stage, until: Instant) -> Result<(), Trouble> {
        // No copy changes its name.
        let Stage::Drain(epoch) = stage else {
            return Ok(());
        };
        let (cx, asked) = (self.cx, &self.job.asked);
        let (with, held) = ((&cx.servers, &cx.peers), cx.meta.watch().borrow().clone());
        let tables: Vec<_> = asked.tables.iter().map(|t| t.name.clone()).collect();
        wait_for_epoch(with, tables.clone(), epoch, until).await?;
        let ended_by = until.min(Instant::now() + self.transactions_wait);
        wait_for_claims(with, epoch, (until, ended_by)).await?;
        for shard in &mut self.all {
            let limits = (until, self.transactions_wait);
            shard.end(&cx.servers, (&held, &tables), limits).await?;
        }
        if held
            .lock_keeper()
            .is_some_and(|s| asked.leaves.contains(&s))
        {
            // One that was on its way to the shard meanwhile would be a lock that the next keeper does not
            // know of.
            wait_for_epoch(with, named_locks().collect(), epoch, until).await?;
            for shard in &mut self.all {
                shard.end_sessions().await?;
            }
        }
        Ok(())
    }

    async fn let_go(&mut self, _: bool) -> Result<(), Trouble> {
        self.all.clear();
        Ok(())
    }
}

/// Every proxy that could use the shard can be stopped, and the shard has nothing of its own.
async fn nothing_is_lost(cx: &Context, catalog: &Catalog, now: &Reshard) -> Result<(), Trouble> {
    let leaves = &now.asked.leaves;
    if let Some(beyond) = beyond_reach(&cx.servers, leaves, None).await? {
        return Err(Trouble::new(beyond.why));
    }
    // Definitions that were on their way when the job began are there, and no others are made.
    let of_databases = leaves.iter().flat_map(|s| homes(catalog, *s));
    let of_databases = of_databases.map(|d| TableName::new(d, "")).collect();
    let until = Instant::now() + STATEMENTS_TIME;
    wait_for_epoch((&cx.servers, &cx.peers), of_databases, now.since, until).await?;
    for shard in leaves {
        if let Some(why) = undecided(&cx.servers, catalog, (*shard, STUCK)).await {
            return Err(Trouble::new(why));
        }
        if let Some(why) = only_there(&cx.servers, catalog, *shard).await?.first() {
            return Err(Trouble::new(why));
        }
    }
    Ok(())
}

/// Why transactions over several shards that are this old may still need this one, in words.
async fn undecided(
    servers: &Servers,
    catalog: &Catalog,
    (shard, age): (ShardId, Duration),
) -> Option<String> {
    let mut all = unfinished::Servers::new(&servers.shards, catalog);
    let found = unfinished::list(&mut all).await;
    if let Some((silent, why)) = found.silent.first() {
        return Some(format!("{}: {why}", servers.name(*silent)));
    }
    let old = |w: &&unfinished::Waiting| unfinished::age(w.xid.gid) >= age;
    let mut branches = found.branches.iter().filter(old);
    let needs = branches.find(|w| [w.xid.shard, w.xid.gid.home()].contains(&shard))?;
    let (gid, shard) = (needs.xid.gid, servers.name(shard));
    Some(format!(
        "the transaction {gid} is not ended yet, and needs {shard}"
    ))
}

/// Databases whose single tables and routines are on the shard.
fn homes(catalog: &Catalog, shard: ShardId) -> impl Iterator<Item = &str> {
    let all = catalog.databases.iter();
    let here = all.filter(move |(_, d)| d.default_shard == shard);
    here.map(|(name, _)| name.as_str())
}

/// What a shard has that no other has, and the catalog does not know, in words.
pub(crate) async fn only_there(
    servers: &Servers,
    catalog: &Catalog,
    shard: ShardId,
) -> Result<Vec<String>, Trouble> {
    let databases: Vec<_> = homes(catalog, shard)
        .map(|d| quote_string(d, false))
        .collect();
    if databases.is_empty() {
        return Ok(Vec::new());
    }
    let here = objects(&mut servers.plain(shard).await?, &databases).await?;
    let others = catalog.shards.keys().find(|s| **s != shard);
    let there = match others {
        Some(other) => objects(&mut servers.plain(*other).await?, &databases).await?,
        None => BTreeSet::new(),
    };
    let is_known = |(kind, database, name): &(String, String, String)| {
        let is_function = kind == "function";
        // Routines and events have names of their own.
        let is_table = !["function", "procedure", "package", "package body", "event"]
            .contains(&&**kind)
            && catalog.table(database, name).is_some();
        let is_there =
            is_function && there.contains(&(kind.clone(), database.clone(), name.clone()));
        is_table || is_there
    };
    let alone: Vec<_> = here.iter().filter(|o| !is_known(o)).collect();
    if alone.is_empty() {
        return Ok(Vec::new());
    }
    let named = alone.iter().take(NAMED_MAX);
    let mut named: Vec<_> = named
        .map(|(kind, d, n)| format!("the {kind} {d}.{n}"))
        .collect();
    if alone.len() > NAMED_MAX {
        named.push(format!("{} more", alone.len() - NAMED_MAX));
    }
    Ok(vec![format!(
        "{} alone has {}: drop what is not needed, and make the rest again when the shard has left",
        servers.name(shard),
        named.join(", ")
    )])
}

/// Kind, database and name of everything in databases.
async fn objects(
    conn: &mut ServerConn,
    databases: &[String],
) -> Result<BTreeSet<(String, String, String)>, Trouble> {
    let databases = databases.join(", ");
    let sql = format!(
        "SELECT REPLACE(LOWER(TABLE_TYPE), 'base ', ''), TABLE_SCHEMA, TABLE_NAME \
         FROM information_schema.TABLES WHERE TABLE_SCHEMA IN ({databases}) \
         UNION ALL SELECT LOWER(ROUTINE_TYPE), ROUTINE_SCHEMA, ROUTINE_NAME \
         FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA IN ({databases}) \
         UNION ALL SELECT 'event', EVENT_SCHEMA, EVENT_NAME \
         FROM information_schema.EVENTS WHERE EVENT_SCHEMA IN ({databases})"
    );
    let rows = conn.run(&sql).await?.text_rows()?.into_iter();
    let object = |row: Vec<String>| <[String; 3]>::try_from(row).ok();
    let objects = rows.filter_map(object);
    Ok(objects.map(|[kind, d, n]| (kind, d, n)).collect())
}

/// A shard on its way out, with the connections that are needed while others wait.
struct Leaving {
    shard: ShardId,
    conn: ServerConn,
    fence: Fence,
}

impl Leaving {
    async fn open(servers: &Servers, shard: ShardId) -> Result<Self, Trouble> {
        let mut conn = servers.plain(shard).await?;
        conn.run("SET SESSION lock_wait_timeout = 1").await?;
        let fence = Fence::open(servers, &[shard]).await?;
        Ok(Self { shard, conn, fence })
    }

    /// Sees to it that no transaction needs the shard any more.
    async fn end(
        &mut self,
        servers: &Servers,
        (catalog, tables): (&Catalog, &[TableName]),
        (until, transactions_wait): (Instant, Duration),
    ) -> Result<(), Trouble> {
        self.fence.end_the_gone(servers).await?;
        let is_view = |t: &TableName| catalog.tables.get(t).is_some_and(|t| t.is_view());
        let tables = tables.iter().filter(|t| !is_view(t));
        let tables: Vec<_> = tables.map(|t| format!("{} WRITE", quoted(t))).collect();
        if !tables.is_empty() {
            let unused_by = until.min(Instant::now() + transactions_wait);
            self.until_unused(servers, &tables.join(", "), unused_by)
                .await?;
        }
        self.end_sessions().await?;
        self.until_decided(servers, catalog, until).await
    }

    async fn end_sessions(&mut self) -> Result<(), Trouble> {
        if !self.fence.end_sessions().await? {
            end_other_sessions(&mut self.conn).await?;
        }
        Ok(())
    }

    /// Waits for transactions that have used the tables on this shard: they may have changed them.
    async fn until_unused(
        &mut self,
        servers: &Servers,
        tables: &str,
        until: Instant,
    ) -> Result<(), Trouble> {
        let sql = format!("LOCK TABLES {tables}");
        loop {
            match try_lock((servers, self.shard), &mut self.conn, &sql).await {
                Ok(()) => {
                    self.conn.run("UNLOCK TABLES").await?;
                    return Ok(());
                }
                Err(e) if !e.is_for_lock() => return Err(e),
                Err(_) if Instant::now() > until => {
                    let shard = &self.conn.shard;
                    return Err(Trouble::in_use(format!(
                        "a transaction on {shard} still uses reference tables"
                    )));
                }
                Err(_) => tokio::time::sleep(LOOK).await,
            }
        }
    }

    /// Waits until no transaction over several shards depends on what this one says.
    async fn until_decided(
        &self,
        servers: &Servers,
        catalog: &Catalog,
        until: Instant,
    ) -> Result<(), Trouble> {
        loop {
            match undecided(servers, catalog, (self.shard, Duration::ZERO)).await {
                None => return Ok(()),
                Some(_) if Instant::now() < until => tokio::time::sleep(LOOK).await,
                Some(why) => return Err(Trouble::new(why)),
            }
        }
    }
}
