//! One shard's rows on their way into the next copies: stretch by stretch of the primary key, and between two
//! stretches whatever has changed meanwhile.
//!
//! Why that is enough: a stretch is read after all changes were copied that it is not newer than, and a row
//! that changes while a stretch is under way is copied again after it. A log shows a change a moment before
//! it is committed, so changed rows are read with a lock, which waits for that. To wait for each alone, as
//! [`crate::committed`] does for a stretch, would not keep up with busy writers.
//!
//! Not every value arrives as it was, so a row that is copied again is compared again.

use crate::Trouble;
use crate::conns::{Conns, Role, Servers};
use crate::differences::{DOUBTS_MAX, Doubt, differences, settle};
use crate::follow::{Changed, Changes, Keys, Taken};
use crate::key::Literal;
use crate::names::{Copy, quoted};
use crate::place::Places;
use crate::store::{Copied, Place};
use crate::table::MovingTable;
use crate::{committed, throttle, write};
use catalog::{ShardId, TableName};
use shard::{LogPosition, RowStream, ServerConn};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};
use wire::command::execute::ParamList;

/// Rows that are read at once.
pub(crate) const STRETCH_ROWS: u32 = 5_000;
/// Changed rows that one statement names.
const CHANGED_MAX: usize = 250;
/// How often the place in the log is written down.
const NOTE_EVERY: Duration = Duration::from_secs(2);
/// Pause when there is nothing to do.
const IDLE: Duration = Duration::from_millis(50);
const TRIES: u32 = 20;

/// What the lanes of a job share.
pub(crate) struct Shared {
    pub servers: Servers,
    pub place: Place,
    pub tables: Rc<Vec<MovingTable>>,
    pub places: Places,
    /// The serving copies are renamed away: rows are read there.
    pub is_away: Cell<bool>,
    /// Rows may have been changed or dropped on their way since the last comparison began, and it is not
    /// known which: there is no switch before another one.
    pub is_suspect: Cell<bool>,
    /// No new stretch is begun.
    pub is_paused: Cell<bool>,
    /// Rows that each lane may copy in a second; 0 is no limit.
    pub rows_per_second: Cell<u64>,
    /// Part of the time in which each lane may copy.
    pub work_percent: Cell<u8>,
    pub streams: throttle::Streams,
    /// Held for each step where a row may change its shard and keep its primary key: two lanes must not have
    /// different opinions of it.
    pub one_at_a_time: tokio::sync::Mutex<()>,
}

impl Shared {
    /// The serving copy of a table as it is called now.
    pub(crate) fn serving(&self, table: &MovingTable) -> String {
        let name: &TableName = match self.is_away.get() && !table.stays {
            true => &table.away,
            false => &table.name,
        };
        quoted(name)
    }
}

/// How far a lane is, for who waits for it.
#[derive(Default)]
pub(crate) struct LaneState {
    /// Whose log is followed.
    pub server_id: Cell<u64>,
    /// Changes before this are copied.
    pub applied: RefCell<LogPosition>,
    /// The same, but for changes of transactions that are not decided: there may always be some.
    pub seen: RefCell<LogPosition>,
    /// Where the log ended when this began: who goes on after another has much to catch up with.
    began_at: RefCell<LogPosition>,
    /// Rows copied, and whether that is all, by table.
    pub tables: RefCell<BTreeMap<usize, (u64, bool)>>,
    /// Rows that differed behind their copying, most of them because they had changed once more.
    pub doubts: RefCell<BTreeSet<Doubt>>,
    /// There may be others: an earlier lane had some, or they were too many.
    pub has_lost_doubts: Cell<bool>,
    pub failed: RefCell<Option<Trouble>>,
    /// Held during each step; who takes it stops the lane between two.
    pub turn: tokio::sync::Mutex<()>,
}

impl LaneState {
    /// Every row was copied once.
    pub(crate) fn is_whole(&self) -> bool {
        self.tables.borrow().values().all(|(_, whole)| *whole)
    }

    /// The copies are worth comparing: they lack the changes of the last moment, and no more.
    pub(crate) fn is_copied(&self) -> bool {
        self.is_whole() && *self.seen.borrow() >= *self.began_at.borrow()
    }
}

/// The rows of one shard.
pub(crate) struct Lane {
    pub source: ShardId,
    pub shared: Rc<Shared>,
    pub state: Rc<LaneState>,
    pub changes: Rc<Changes>,
    readers: Conns,
    writers: Conns,
    noted: Instant,
    noted_position: LogPosition,
}

impl Lane {
    /// Opens its connection to the source, and reads how far it was.
    pub(crate) async fn open(
        source: ShardId,
        shared: Rc<Shared>,
        changes: Rc<Changes>,
    ) -> Result<Lane, Trouble> {
        let servers = shared.servers.clone();
        let mut lane = Lane {
            source,
            state: Rc::default(),
            changes,
            readers: Conns::new(servers.clone(), Role::Read(source)),
            writers: Conns::new(servers, Role::Write(source)),
            noted: Instant::now(),
            noted_position: LogPosition::default(),
            shared: shared.clone(),
        };
        let conn = lane.readers.on(source).await?;
        lane.state.server_id.set(conn.server_id().await?);
        let end = conn.log_position().await?;
        lane.state.began_at.replace(end.unwrap_or_default());
        if shared.place.had_doubts(conn).await? {
            lane.state.has_lost_doubts.set(true);
            shared.is_suspect.set(true);
        }
        let mut known = BTreeMap::new();
        for (n, table) in shared.tables.iter().enumerate() {
            if table.sources.contains(&source) {
                let copied = shared.place.copied(conn, table.id).await?;
                let rows = copied.as_ref().map_or(0, |(_, rows)| *rows);
                // The way back begins with copies that are complete.
                let whole =
                    shared.place.serving == Copy::New || matches!(copied, Some((Copied::Whole, _)));
                known.insert(n, (rows, whole));
            }
        }
        lane.state.tables.replace(known);
        Ok(lane)
    }

    /// Copies until something fails.
    pub(crate) async fn run(mut self) {
        let (state, shared) = (self.state.clone(), self.shared.clone());
        let (mut last_stretch, mut ended) = ((0, Duration::ZERO), Instant::now());
        loop {
            // By the limits of now: one that is lifted ends the rest.
            let (rate, percent) = (&self.shared.rows_per_second, &self.shared.work_percent);
            let rests_until = ended + throttle::rest(last_stretch, rate.get(), percent.get());
            let step = async {
                let _turn = state.turn.lock().await;
                let changed = self.copy_changes().await?;
                let began = Instant::now();
                let rests = shared.is_paused.get() || began < rests_until;
                let copied = match shared.streams.begin() {
                    Some(_counted) if !rests => self.copy_stretch().await?,
                    _ => None,
                };
                Ok::<_, Trouble>((changed, copied, began.elapsed()))
            };
            match step.await {
                Ok((_, Some(rows), took)) => (last_stretch, ended) = ((rows, took), Instant::now()),
                Ok((true, None, _)) => {}
                Ok((false, None, _)) => {
                    self.readers.clear_idle();
                    self.writers.clear_idle();
                    let news = self.changes.news.notified();
                    let rest = rests_until.saturating_duration_since(Instant::now());
                    let idle = if rest.is_zero() { IDLE } else { rest.min(IDLE) };
                    let _ = tokio::time::timeout(idle, news).await;
                }
                Err(trouble) => {
                    state.failed.replace(Some(trouble));
                    return;
                }
            }
        }
    }

    /// Copies what has changed; false if nothing had.
    async fn copy_changes(&mut self) -> Result<bool, Trouble> {
        let Taken {
            keys,
            reached,
            seen,
        } = self.changes.take()?;
        let any = !keys.is_empty();
        if any {
            self.copy_keys(keys).await?;
        }
        self.state.applied.replace(reached.clone());
        self.state.seen.replace(seen);
        if self.noted.elapsed() > NOTE_EVERY && self.noted_position != reached {
            let (place, source) = (self.shared.place, self.source);
            // Statements wait, and the switch compares them in a moment.
            if !self.shared.is_away.get() {
                self.settle_doubts().await?;
            }
            let state = &self.state;
            let has_doubts = state.has_lost_doubts.get() || !state.doubts.borrow().is_empty();
            let conn = self.readers.on(source).await?;
            place.set_followed(conn, &reached, has_doubts).await?;
            (self.noted, self.noted_position) = (Instant::now(), reached);
        }
        Ok(any)
    }

    /// Forgets the doubts about rows that agree by now.
    async fn settle_doubts(&mut self) -> Result<(), Trouble> {
        let (shared, doubts) = (&self.shared, self.state.doubts.borrow().clone());
        let left = settle(
            &mut self.writers,
            &shared.tables,
            |t| shared.serving(t),
            &doubts,
        )
        .await?;
        self.state.doubts.replace(left);
        Ok(())
    }

    async fn add_doubts(&mut self, more: BTreeSet<Doubt>) -> Result<(), Trouble> {
        let state = self.state.clone();
        state.doubts.borrow_mut().extend(more);
        if state.doubts.borrow().len() <= DOUBTS_MAX {
            return Ok(());
        }
        self.settle_doubts().await?;
        // Half of them, or each further row would have all compared again.
        if state.doubts.borrow().len() > DOUBTS_MAX / 2 {
            state.doubts.take();
            state.has_lost_doubts.set(true);
            self.shared.is_suspect.set(true);
        }
        Ok(())
    }

    async fn copy_keys(&mut self, keys: Keys) -> Result<(), Trouble> {
        for (n, keys) in keys {
            let (mut rows, mut by_copy) = (Vec::new(), Vec::new());
            for changed in keys {
                match changed {
                    Changed::Row(condition) => rows.push(condition),
                    Changed::ByCopy(condition) => by_copy.push(condition),
                }
            }
            for some in by_copy.chunks(CHANGED_MAX) {
                self.copy_by_copies(n, some).await?;
            }
            for some in rows.chunks(CHANGED_MAX) {
                self.copy_rows(n, some).await?;
            }
        }
        Ok(())
    }

    /// Copies the rows again whose copies meet a condition.
    async fn copy_by_copies(&mut self, n: usize, conditions: &[Box<str>]) -> Result<(), Trouble> {
        let table = &self.shared.tables.clone()[n];
        let (key, met) = (&table.key, conditions.join(" OR "));
        for target in &table.targets {
            let mut low: Option<Vec<Literal>> = None;
            loop {
                let sql = format!(
                    "SELECT {} FROM {} WHERE ({met}) AND {} ORDER BY {} LIMIT {CHANGED_MAX}",
                    key.shown(),
                    table.next(),
                    key.between(low.as_deref(), None),
                    key.order()
                );
                let conn = self.writers.on(*target).await?;
                let found = conn.run(&sql).await?.text_rows()?;
                let found: Vec<_> = found.iter().map(|row| key.literals(row)).collect();
                let named = found.iter().map(|row| key.condition_of(row).into());
                let named: Vec<Box<str>> = named.collect();
                low = found.into_iter().next_back();
                if low.is_none() {
                    break;
                }
                self.copy_rows(n, &named).await?;
            }
        }
        Ok(())
    }

    /// Brings the next copy of these rows to what they are now.
    async fn copy_rows(&mut self, n: usize, keys: &[Box<str>]) -> Result<(), Trouble> {
        let (shared, rows) = (self.shared.clone(), keys.join(" OR "));
        let table = &shared.tables[n];
        let _turn = match table.wanders {
            true => Some(shared.one_at_a_time.lock().await),
            false => None,
        };
        let sources = match table.wanders {
            true => table.sources.clone(),
            false => vec![self.source],
        };
        // Which of them are gone, or elsewhere by now, is not looked up: what is there comes back.
        for target in &table.targets {
            let sql = format!("DELETE FROM {} WHERE {rows}", table.next());
            let conn = self.writers.on(*target).await?;
            patiently(conn, &sql).await?;
        }
        let serving = self.shared.serving(table);
        let sql = format!(
            "SELECT {} FROM {serving} WHERE {rows} LOCK IN SHARE MODE",
            table.selected
        );
        for source in &sources {
            self.copy_answer(table, *source, &sql).await?;
        }
        // Until then the comparison of all rows is still to begin.
        if self.state.is_whole() {
            let more =
                differences(&mut self.writers, (n, table), (&sources, &serving), &rows).await?;
            self.add_doubts(more).await?;
        }
        Ok(())
    }

    /// Copies what a SELECT of a source gives; again, if a server had to be asked where some rows go, or if
    /// rows were locked for too long.
    async fn copy_answer(
        &mut self,
        table: &MovingTable,
        source: ShardId,
        sql: &str,
    ) -> Result<u64, Trouble> {
        let shared = self.shared.clone();
        for _ in 0..TRIES {
            let conn = self.readers.on(source).await?;
            let none = (&ParamList::default(), &[][..]);
            let rows = RowStream::select(conn, sql.as_bytes(), none).await?;
            let to = (table, &shared.places, &shared.is_suspect);
            match write::copy(&mut self.writers, to, (conn, rows)).await {
                Ok(Some(count)) => return Ok(count),
                Ok(None) => {
                    // A guest may not have the collation that the key has on the shards.
                    let conn = match table.targets.first().filter(|_| conn.is_guest) {
                        Some(target) => self.writers.on(*target).await?,
                        None => conn,
                    };
                    shared.places.learn(conn).await?;
                }
                Err(e) if e.is_for_lock() => {
                    if table.may_collide() {
                        // What the server has said of some rows is not known.
                        shared.is_suspect.set(true);
                    }
                    // Rows and answers are still due on them.
                    self.readers.clear();
                    self.writers.clear();
                }
                Err(e) => return Err(e),
            }
        }
        Err(Trouble::new(format!("rows of {} stay locked", table.name)))
    }

    /// Copies the next stretch of the first table that is not copied yet; `None` if all are.
    async fn copy_stretch(&mut self) -> Result<Option<u64>, Trouble> {
        let next = {
            let tables = self.state.tables.borrow();
            tables
                .iter()
                .find(|(_, (_, whole))| !whole)
                .map(|(n, (rows, _))| (*n, *rows))
        };
        let Some((n, before)) = next else {
            return Ok(None);
        };
        let shared = self.shared.clone();
        let (table, place, source) = (&shared.tables[n], shared.place, self.source);
        let _turn = match table.wanders {
            true => Some(shared.one_at_a_time.lock().await),
            false => None,
        };
        let conn = self.readers.on(source).await?;
        let low = match place.copied(conn, table.id).await? {
            Some((Copied::UpTo(low), _)) => Some(low),
            _ => None,
        };
        // Who is to work a part of the time does so in shorter turns: statements wait as long as one takes.
        let rows = STRETCH_ROWS * u32::from(shared.work_percent.get().clamp(5, 100)) / 100;
        let serving = shared.serving(table);
        let high = bound(conn, table, &serving, (low.as_deref(), rows)).await?;
        let stretch = table.key.between(low.as_deref(), high.as_deref());
        // Elsewhere a snapshot is as new as the log; see `prepare`.
        if !conn.version.contains("MariaDB") {
            committed::wait_for(conn, (table, &serving), &stretch).await?;
        }
        let sql = format!("SELECT {} FROM {serving} WHERE {stretch}", table.selected);
        let rows = self.copy_answer(table, source, &sql).await?;
        let copied = match high {
            Some(high) => Copied::UpTo(high),
            None => Copied::Whole,
        };
        let conn = self.readers.on(source).await?;
        let all = before + rows;
        place.set_copied(conn, table.id, (&copied, all)).await?;
        let whole = copied == Copied::Whole;
        self.state.tables.borrow_mut().insert(n, (all, whole));
        Ok(Some(rows))
    }
}

/// Runs a statement that may wait for a row.
async fn patiently(conn: &mut ServerConn, sql: &str) -> Result<(), Trouble> {
    for _ in 0..TRIES {
        match conn.run(sql).await.map_err(Trouble::from) {
            Ok(_) => return Ok(()),
            Err(e) if e.is_for_lock() => {}
            Err(e) => return Err(e),
        }
    }
    Err(Trouble::new(format!("rows on {} stay locked", conn.shard)))
}

/// The key of the last row of the next stretch of so many; `None` if it has all the rest.
pub(crate) async fn bound(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
    (low, rows): (Option<&[String]>, u32),
) -> Result<Option<Vec<String>>, Trouble> {
    let key = &table.key;
    let sql = format!(
        "SELECT {} FROM {copy} WHERE {} ORDER BY {} LIMIT {}, 1",
        key.shown(),
        key.between(low, None),
        key.order(),
        rows - 1
    );
    let answer = conn.run(&sql).await?;
    let rows = answer.text_rows()?;
    Ok(rows.first().map(|row| key.literals(row)))
}
