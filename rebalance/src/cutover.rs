//! The switch on the servers: while statements on the tables wait, the serving copies are renamed away, and
//! the next ones get the last changes and take their place. [`crate::machine`] says in which order.
//!
//! A table that somebody uses cannot be renamed, so nothing that a transaction holds is lost; and a
//! statement that comes past the proxies finds no table to write to.

use crate::Trouble;
use crate::conns::{Role, Servers};
use crate::copy::{LaneState, Shared};
use crate::counters::{self, Counters};
use crate::differences::Doubt;
use crate::fence::Fence;
use crate::locks::{no_wait, try_lock, wait_briefly};
use crate::machine::{Name, Names, put_back};
use crate::names::quoted;
use crate::store::Place;
use crate::table::{MovingTable, Route};
use crate::verify::Comparison;
use crate::{foreign, images, triggers};
use catalog::reshard::claims_on;
use catalog::{ShardId, TableName};
use futures_util::future::join_all;
use peers::{NotReached, Patience, Peers, Wanted};
use router::views::Views;
use schema::size::of_table;
use shard::{LogPosition, ServerConn};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// Pause before a table that is in use is tried again.
const IN_USE_PAUSE: Duration = Duration::from_millis(3);
/// How long an attempt to switch may take before statements wait for it.
const CLOSE_TIME: Duration = Duration::from_secs(10);
/// Pause before lanes are asked again how far they are.
const FOLLOW_PAUSE: Duration = Duration::from_millis(1);

/// The lanes, by the shard that they read.
pub(crate) type Lanes = BTreeMap<ShardId, Rc<LaneState>>;

/// The rows that differed when a lane had copied them.
pub(crate) fn doubts_of(lanes: &Lanes) -> impl Iterator<Item = Doubt> {
    lanes.values().flat_map(|lane| lane.doubts.borrow().clone())
}

/// One attempt.
pub(crate) struct Cutover<'r> {
    pub servers: &'r Servers,
    pub peers: &'r Peers,
    pub route: &'r Route,
    pub shared: &'r Shared,
    pub lanes: &'r Lanes,
    conns: BTreeMap<ShardId, ServerConn>,
    /// To shards that have the tables, and keep them as they are: a transaction there may go on elsewhere.
    others: BTreeMap<ShardId, ServerConn>,
    fence: Fence,
    /// Where AUTO_INCREMENT of the copies was that went.
    counters: Counters,
}

/// Asks all of them at once, and waits for every answer.
async fn on_all<'c, T, A>(
    conns: &'c mut BTreeMap<ShardId, ServerConn>,
    ask: impl Fn(ShardId, &'c mut ServerConn) -> A,
) -> Vec<(ShardId, Result<T, Trouble>)>
where
    A: Future<Output = Result<T, Trouble>>,
{
    let asked = conns.iter_mut().map(|(shard, conn)| {
        let (shard, answer) = (*shard, ask(*shard, conn));
        async move { (shard, answer.await) }
    });
    join_all(asked).await
}

/// The answers, or the first error.
fn all<T>(answers: Vec<(ShardId, Result<T, Trouble>)>) -> Result<BTreeMap<ShardId, T>, Trouble> {
    let answers = answers.into_iter();
    answers.map(|(shard, a)| a.map(|a| (shard, a))).collect()
}

/// Brings every table back to the copy that serves by the catalog: for an attempt that was given up, by
/// whomever.
pub(crate) async fn undo(servers: &Servers, route: &Route) -> Result<(), Trouble> {
    let shards = route.concerned();
    let each = shards.iter().map(|shard| undo_on(servers, route, *shard));
    join_all(each).await.into_iter().collect()
}

async fn undo_on(servers: &Servers, route: &Route, shard: ShardId) -> Result<(), Trouble> {
    let mut conn = servers.open(shard, Role::Switch).await?;
    if has_foreign_keys(route) {
        conn.run(foreign::SETTINGS).await?;
    }
    let (mut renames, mut back) = (Vec::new(), Vec::new());
    for table in &route.tables {
        let there = Names {
            own: exists(&mut conn, &table.name).await?,
            away: exists(&mut conn, &table.away).await?,
            next: exists(&mut conn, &table.next).await?,
        };
        if there.next {
            foreign::take(&mut conn, table, &table.next).await?;
        }
        let gives = !table.stays && table.holders.contains(&shard);
        let pairs = put_back(there, gives, table.targets.contains(&shard));
        if there.own && !pairs.is_empty() {
            triggers::take(&mut conn, table).await?;
            foreign::take(&mut conn, table, &table.name).await?;
        }
        let named = |name: &Name| match name {
            Name::Own => quoted(&table.name),
            Name::Away => quoted(&table.away),
            Name::Next => table.next(),
        };
        back.extend(pairs.contains(&(Name::Away, Name::Own)).then_some(table));
        renames.extend(
            pairs
                .iter()
                .map(|(a, b)| format!("{} TO {}", named(a), named(b))),
        );
    }
    let copies: Vec<_> = back.iter().map(|t| (&t.name, &t.away)).collect();
    for table in &back {
        foreign::give_ahead(&mut conn, &table.away, &table.foreign_keys, &copies).await?;
    }
    if !renames.is_empty() {
        // At once: an application that writes past the proxies finds all of them, or none.
        conn.run(&format!("RENAME TABLE {}", renames.join(", ")))
            .await?;
    }
    // All of them are there by now.
    let serves = |t: &&MovingTable| !t.stays && t.holders.contains(&shard);
    for table in route.tables.iter().filter(serves) {
        if !table.foreign_keys.is_empty() {
            foreign::give_back(&mut conn, &table.name, &table.foreign_keys).await?;
        }
        if !table.triggers.is_empty() {
            triggers::give_back(&mut conn, &table.name, &table.triggers).await?;
        }
    }
    Ok(())
}

/// Locks what a shard has of the tables that are held.
pub(crate) async fn lock(
    (servers, route): (&Servers, &Route),
    shard: ShardId,
    conn: &mut ServerConn,
) -> Result<(), Trouble> {
    match route.locks_on(shard) {
        Some(lock) => try_lock((servers, shard), conn, &lock).await,
        None => Ok(()),
    }
}

/// What is done with foreign keys and triggers around the two renamings.
#[derive(Debug, Clone, Copy)]
enum Moment {
    BeforeAway,
    BehindAway,
    BeforeIn,
    BehindIn,
}

impl Moment {
    /// Statements wait: a copy that is to have none is not asked.
    async fn on(self, route: &Route, shard: ShardId, conn: &mut ServerConn) -> Result<(), Trouble> {
        let tables: Vec<_> = match self {
            Moment::BeforeAway | Moment::BehindAway => going(route, shard).collect(),
            Moment::BeforeIn | Moment::BehindIn => coming(route, shard, conn.is_guest).collect(),
        };
        let copies: Vec<_> = tables.iter().map(|t| (&t.name, &t.next)).collect();
        for table in &tables {
            let (name, keys) = (&table.name, &table.foreign_keys);
            match self {
                Moment::BeforeAway => {
                    if foreign::clashes(table, &route.tables) {
                        foreign::take(conn, table, name).await?;
                    }
                    triggers::take_known(conn, table).await?;
                }
                Moment::BehindAway => foreign::take(conn, table, &table.away).await?,
                Moment::BeforeIn => foreign::give_ahead(conn, &table.next, keys, &copies).await?,
                Moment::BehindIn => {
                    if !keys.is_empty() {
                        foreign::bring(conn, name, keys).await?;
                    }
                    if !table.triggers.is_empty() {
                        triggers::bring(conn, name, &table.triggers).await?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Tables whose serving copy a shard gives away.
fn going(route: &Route, shard: ShardId) -> impl Iterator<Item = &MovingTable> {
    let tables = route.tables.iter();
    tables.filter(move |t| t.holders.contains(&shard))
}

/// Tables whose next copy takes the name on a shard during the attempt; for guests see [`crate::arrival`].
fn coming(route: &Route, shard: ShardId, is_guest: bool) -> impl Iterator<Item = &MovingTable> {
    let tables = route.tables.iter();
    tables.filter(move |t| t.targets.contains(&shard) && !is_guest)
}

fn has_foreign_keys(route: &Route) -> bool {
    route.tables.iter().any(|t| !t.foreign_keys.is_empty())
}

async fn exists(conn: &mut ServerConn, table: &TableName) -> Result<bool, Trouble> {
    Ok(of_table(conn, table).await?.is_some())
}

/// Every proxy works by this epoch, and no statement on the tables that was planned before runs any more.
pub(crate) async fn wait_for_epoch(
    (servers, peers): (&Servers, &Peers),
    mut tables: Vec<TableName>,
    epoch: u64,
    until: Instant,
) -> Result<(), Trouble> {
    let catalog = servers.meta.watch().borrow().clone();
    tables.extend(Views::of(&catalog).over(&tables));
    let left = until.saturating_duration_since(Instant::now());
    let wanted = Wanted {
        epoch,
        tables,
        except: None,
    };
    let patience = Patience {
        statements: left,
        // One that is silent now will be for longer, and statements wait.
        silence: left / 3,
    };
    let reached = peers.wait_for_epoch(&wanted, patience).await;
    reached.map_err(|e| Trouble::new(e.to_string()))
}

/// No session has a claim on the tables any more, by which its statements go on while they are held. The
/// locks of the servers do not show these: a statement may name a table and lock none.
pub(crate) async fn wait_for_claims(
    (servers, peers): (&Servers, &Peers),
    epoch: u64,
    (until, ended_by): (Instant, Instant),
) -> Result<(), Trouble> {
    let now = Instant::now();
    let wanted = Wanted {
        epoch,
        tables: vec![claims_on(servers.job)],
        except: None,
    };
    let patience = Patience {
        statements: ended_by.saturating_duration_since(now),
        silence: until.saturating_duration_since(now) / 3,
    };
    let reached = peers.wait_for_epoch(&wanted, patience).await;
    reached.map_err(|e| match e {
        NotReached::InUse { proxy, .. } => {
            Trouble::in_use(format!("a transaction at {proxy} still uses the tables"))
        }
        e => Trouble::new(e.to_string()),
    })
}

impl<'r> Cutover<'r> {
    /// Opens all connections that are needed while others wait.
    pub(crate) async fn ready(
        (servers, peers): (&'r Servers, &'r Peers),
        (route, shared): (&'r Route, &'r Shared),
        lanes: &'r Lanes,
    ) -> Result<Self, Trouble> {
        let (mut conns, mut others) = (BTreeMap::new(), BTreeMap::new());
        for shard in route.concerned() {
            let mut conn = servers.open(shard, Role::Switch).await?;
            match has_foreign_keys(route) {
                true => drop(conn.run(foreign::SETTINGS).await?),
                false => wait_briefly(&mut conn).await?,
            }
            conns.insert(shard, conn);
        }
        for shard in route.held.keys().filter(|s| !conns.contains_key(s)) {
            let mut conn = servers.open(*shard, Role::Switch).await?;
            wait_briefly(&mut conn).await?;
            others.insert(*shard, conn);
        }
        let fence = Fence::open(servers, &route.concerned()).await?;
        Ok(Self {
            servers,
            peers,
            route,
            shared,
            lanes,
            conns,
            others,
            fence,
            counters: Counters::new(),
        })
    }

    /// Waits until the tables, which the catalog has as held at `epoch`, are not used any more.
    pub(crate) async fn drain(
        &mut self,
        epoch: u64,
        (until, transactions_wait): (Instant, Duration),
    ) -> Result<(), Trouble> {
        let held = self.route.held();
        wait_for_epoch((self.servers, self.peers), held, epoch, until).await?;
        let unused_by = until.min(Instant::now() + transactions_wait);
        wait_for_claims((self.servers, self.peers), epoch, (until, unused_by)).await?;
        self.prove_unused(unused_by).await?;
        let route = self.route;
        let ended = on_all(&mut self.conns, |_, conn| images::end(conn, route, until));
        all(ended.await).map(drop)
    }

    pub(crate) async fn fence(&mut self) -> Result<(), Trouble> {
        self.fence.end_the_gone(self.servers).await
    }

    /// Behind the renaming there can be no other change: the next copies get all, and must agree in the rows
    /// that were in doubt.
    pub(crate) async fn last_changes(
        &mut self,
        until: Instant,
        comparison: &mut Comparison,
        doubts: &BTreeSet<Doubt>,
    ) -> Result<(), Trouble> {
        let applied = |lane: &LaneState| lane.applied.borrow().clone();
        self.catch_up(until, applied).await?;
        let mut doubts = doubts.clone();
        doubts.extend(doubts_of(self.lanes));
        match comparison.settle(&doubts).await?.first() {
            Some((n, row)) => Err(Trouble::new(self.shared.tables[*n].differs_in(row))),
            None => Ok(()),
        }
    }

    /// Waits until no transaction has used the tables: for a moment they are all locked at once.
    async fn prove_unused(&mut self, until: Instant) -> Result<(), Trouble> {
        let of = (self.servers, self.route);
        loop {
            let began = Instant::now();
            let lock = |shard, conn| lock(of, shard, conn);
            let mut locked = on_all(&mut self.conns, lock).await;
            locked.extend(on_all(&mut self.others, lock).await);
            for conns in [&mut self.conns, &mut self.others] {
                let unlocked = on_all(conns, |_, conn| async move {
                    Ok(conn.run("UNLOCK TABLES").await?)
                });
                all(unlocked.await)?;
            }
            let is_in_use = |r: &Result<(), Trouble>| r.as_ref().is_err_and(Trouble::is_for_lock);
            let in_use = locked.iter().find(|(_, r)| is_in_use(r));
            let in_use = in_use.map(|(shard, _)| *shard);
            let others = locked.into_iter().filter(|(_, r)| !is_in_use(r));
            all(others.collect())?;
            let Some(shard) = in_use else { return Ok(()) };
            // Where the server has waited, another round would take as long again.
            if Instant::now() + began.elapsed() > until {
                let shard = self.servers.name(shard);
                return Err(Trouble::in_use(format!(
                    "a transaction on {shard} still uses the tables"
                )));
            }
            tokio::time::sleep(IN_USE_PAUSE).await;
        }
    }

    /// Runs a RENAME with these pairs on each shard that has some, all at once; again where somebody uses a
    /// table for a moment.
    async fn rename(
        &mut self,
        until: Instant,
        pairs: impl Fn(ShardId) -> Vec<(TableName, TableName)>,
    ) -> Result<(), Trouble> {
        let renamed = on_all(&mut self.conns, |shard, conn| {
            let pairs = pairs(shard);
            async move {
                let now = no_wait(conn);
                let pairs = pairs.iter();
                let pairs = pairs.map(|(a, b)| format!("{}{now} TO {}", quoted(a), quoted(b)));
                let pairs: Vec<_> = pairs.collect();
                if pairs.is_empty() {
                    return Ok(());
                }
                let sql = format!("RENAME TABLE {}", pairs.join(", "));
                loop {
                    match conn.run(&sql).await.map_err(Trouble::from) {
                        Ok(_) => return Ok(()),
                        Err(e) if e.is_for_lock() && Instant::now() < until => {
                            tokio::time::sleep(IN_USE_PAUSE).await;
                        }
                        Err(e) => return Err(e),
                    }
                }
            }
        });
        all(renamed.await).map(drop)
    }

    async fn at(&mut self, moment: Moment) -> Result<(), Trouble> {
        let route = self.route;
        let done = on_all(&mut self.conns, |shard, conn| moment.on(route, shard, conn));
        all(done.await).map(drop)
    }

    async fn log_positions(&mut self) -> Result<BTreeMap<ShardId, Option<LogPosition>>, Trouble> {
        let asked = on_all(&mut self.conns, |_, conn| async move {
            Ok(conn.log_position().await?)
        });
        all(asked.await)
    }

    pub(crate) async fn rename_away(&mut self, until: Instant) -> Result<(), Trouble> {
        let (route, shared, lanes) = (self.route, self.shared, self.lanes);
        let mut turns = Vec::new();
        for lane in lanes.values() {
            turns.push(lane.turn.lock().await);
        }
        let here = |shard| {
            let held = going(route, shard);
            held.map(|t| (t.name.clone(), t.away.clone())).collect()
        };
        self.at(Moment::BeforeAway).await?;
        self.rename(until, here).await?;
        shared.is_away.set(true);
        self.at(Moment::BehindAway).await
    }

    /// Copies what has changed until little is left of it, so that it takes a small part of the pause. No
    /// statement waits meanwhile. Changes that are prepared are left: under load, there are always some.
    pub(crate) async fn come_close(&mut self, pause: Duration) -> Result<(), Trouble> {
        let until = Instant::now() + CLOSE_TIME;
        loop {
            let began = Instant::now();
            let seen = |lane: &LaneState| lane.seen.borrow().clone();
            self.catch_up(until + pause / 2, seen).await?;
            let (took, is_late) = (began.elapsed(), Instant::now() > until);
            if took * 10 < pause || is_late && took * 2 < pause {
                return Ok(());
            }
            if is_late {
                let why =
                    "rows change faster than they are copied: statements would wait for too long";
                return Err(Trouble::new(why));
            }
        }
    }

    /// An error if another server has taken a shard over: its log is not the one that is followed.
    pub(crate) async fn check_servers(&mut self) -> Result<(), Trouble> {
        let servers = on_all(&mut self.conns, |_, conn| async move {
            Ok(conn.server_id().await?)
        });
        let servers = all(servers.await)?;
        for (shard, lane) in self.lanes {
            if servers.get(shard) != Some(&lane.server_id.get()) {
                let shard = self.servers.name(*shard);
                return Err(Trouble::new(format!(
                    "another server has taken {shard} over: its changes are followed anew"
                )));
            }
        }
        Ok(())
    }

    /// Waits until the next copies have every change that was made before, by what `reached` says of a lane.
    async fn catch_up(
        &mut self,
        until: Instant,
        reached: impl Fn(&LaneState) -> LogPosition,
    ) -> Result<(), Trouble> {
        let mut last = self.log_positions().await?;
        self.check_servers().await?;
        for (shard, lane) in self.lanes {
            let last = last.remove(shard).flatten();
            let last = last.ok_or_else(|| Trouble::new("the binary log is off"))?;
            while reached(lane) < last {
                if let Some(trouble) = lane.failed.borrow().clone() {
                    return Err(trouble);
                }
                if Instant::now() > until {
                    return Err(Trouble::new("the last changes are not copied yet"));
                }
                tokio::time::sleep(FOLLOW_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn bring_counters(&mut self) -> Result<(), Trouble> {
        let tables = &self.route.tables;
        let known = on_all(&mut self.conns, |_, conn| counters::read(conn, tables));
        let known = all(known.await)?;
        for (copy, next) in known.values().flatten() {
            let largest = self.counters.entry(copy.clone()).or_default();
            *largest = (*next).max(*largest);
        }
        let (left, none) = (&self.counters, Counters::new());
        let raised = on_all(&mut self.conns, |shard, conn| {
            let known = known.get(&shard).unwrap_or(&none);
            counters::raise((conn, shard), (tables, known), left)
        });
        all(raised.await).map(drop)
    }

    /// The next copies take the tables' names. Where the others then follow them, they begin here.
    pub(crate) async fn rename_in(&mut self, until: Instant) -> Result<(), Trouble> {
        let (servers, route, lanes) = (self.servers, self.route, self.lanes);
        let mut turns = Vec::new();
        for lane in lanes.values() {
            turns.push(lane.turn.lock().await);
        }
        let here = |shard| {
            let got = coming(route, shard, servers.is_guest(shard));
            got.map(|t| (t.next.clone(), t.name.clone())).collect()
        };
        self.bring_counters().await?;
        self.at(Moment::BeforeIn).await?;
        self.rename(until, here).await?;
        self.at(Moment::BehindIn).await?;
        let back = Place {
            serving: route.serving.other(),
            ..self.shared.place
        };
        let begun = on_all(&mut self.conns, |_, conn| async move {
            if let Some(position) = conn.log_position().await? {
                back.set_followed(conn, &position, false).await?;
            }
            Ok(())
        });
        all(begun.await).map(drop)
    }

    /// The id behind the largest of each table whose ids come from the metadata service from now on.
    pub(crate) async fn next_id(&mut self, name: &TableName, column: &str) -> Result<u64, Trouble> {
        let Some(table) = self.route.tables.iter().find(|t| t.name == *name) else {
            return Ok(1);
        };
        let column = sql::ident::quote_name(column);
        let sql = format!(
            "SELECT COALESCE(MAX({column}), 0) + 1 FROM {}",
            quoted(&table.name)
        );
        let mut next = self.counters.get(&table.away).copied().unwrap_or(0).max(1);
        for shard in &table.targets {
            if let Some(conn) = self.conns.get_mut(shard) {
                next = next.max(conn.run(&sql).await?.number().unwrap_or(1));
            }
        }
        Ok(next)
    }
}
