//! Which rows of a shard have changed, from its binary log. Only their keys are kept: what a row is like, its
//! shard says when it is copied, however often it changed.

use crate::Trouble;
use crate::table::MovingTable;
use crate::{logged, settings};
use catalog::ShardId;
use shard::{LogPosition, LogStream, ServerConn};
use sql::Flavor;
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;
use wire::binlog::{Content, Event, Rows, TableMap, event};

/// Keys that are kept at most: beyond that the log is read no further until some are copied.
const KEYS_MAX: usize = 1_000_000;
const FULL_PAUSE: Duration = Duration::from_millis(5);
/// Keys of one transaction that are kept back until it is committed. Those of a longer one are copied early:
/// its rows are locked, so that they are read when it is over.
const OPEN_MAX: usize = 100_000;

/// A row that has changed, or several.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Changed {
    /// The rows that meet a condition, there or in the copy.
    Row(Box<str>),
    /// Those whose copies meet it: the server may have changed what it asks for.
    ByCopy(Box<str>),
}

/// What has changed, by the number of its table in the job.
pub(crate) type Keys = BTreeMap<usize, HashSet<Changed>>;

/// What has changed and is not copied yet.
#[derive(Default)]
struct Noted {
    keys: Keys,
    count: usize,
    /// All changes before this are among the keys, or copied.
    reached: LogPosition,
    /// The same, but for those of branches that are prepared or open.
    seen: LogPosition,
    /// When the last change was written, in seconds since 1970.
    written_s: u32,
    failed: Option<Trouble>,
}

/// Changes that a lane takes over.
pub(crate) struct Taken {
    pub keys: Keys,
    /// The place in the log up to which they go.
    pub reached: LogPosition,
    /// The same, but for changes of branches that are prepared or open.
    pub seen: LogPosition,
}

/// The changes of one shard.
#[derive(Default)]
pub(crate) struct Changes {
    noted: RefCell<Noted>,
    /// Something was noted.
    pub news: Notify,
}

impl Changes {
    /// Takes what was noted so far.
    pub(crate) fn take(&self) -> Result<Taken, Trouble> {
        let mut noted = self.noted.borrow_mut();
        if let Some(trouble) = &noted.failed {
            return Err(trouble.clone());
        }
        noted.count = 0;
        Ok(Taken {
            keys: std::mem::take(&mut noted.keys),
            reached: noted.reached.clone(),
            seen: noted.seen.clone().max(noted.reached.clone()),
        })
    }

    /// For how long the oldest change that is not copied has waited, about.
    pub(crate) fn lag_ms(&self) -> u64 {
        let noted = self.noted.borrow();
        if noted.keys.is_empty() {
            return 0;
        }
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let written = Duration::from_secs(noted.written_s.into());
        now.saturating_sub(written).as_millis() as u64
    }

    fn end(&self, trouble: Trouble) {
        self.noted.borrow_mut().failed = Some(trouble);
        self.news.notify_one();
    }
}

/// Reads the log of a shard from a place on, until it fails. What fails is said to whoever takes changes.
pub(crate) async fn follow(
    (source, mut conn): (ShardId, ServerConn),
    server_id: u32,
    from: LogPosition,
    tables: Rc<Vec<MovingTable>>,
    changes: Rc<Changes>,
) {
    changes.noted.borrow_mut().reached = from.clone();
    let read = async {
        // The server may have been started anew since the job was examined.
        let names: Vec<_> = tables.iter().map(|t| &t.name).collect();
        if let Some(why) = settings::filtered(&mut conn, &names).await? {
            return Err(Trouble::of_log(why));
        }
        let flavor = Flavor::from_version(&conn.version);
        let log = conn.read_log(server_id, &from).await?;
        let reader = Reader {
            source,
            flavor,
            tables,
            maps: HashMap::new(),
            open: Vec::new(),
            is_inside: false,
            prepared: HashMap::new(),
            position: from,
            changes: changes.clone(),
        };
        reader.run(log).await
    };
    let Err(trouble) = read.await;
    changes.end(trouble);
}

/// What has changed, and the number of its table.
type Named = (usize, Changed);

struct Reader {
    /// Whose log it is.
    source: ShardId,
    flavor: Flavor,
    tables: Rc<Vec<MovingTable>>,
    /// Numbers of the tables that are followed, with their number in the job.
    maps: HashMap<u64, (usize, TableMap)>,
    /// Rows of the transaction that is being read.
    open: Vec<Named>,
    /// A transaction has begun and not ended: nobody can go on reading from here.
    is_inside: bool,
    /// Rows of branches that are prepared: they change when the branch is committed.
    prepared: HashMap<Vec<u8>, Vec<Named>>,
    position: LogPosition,
    changes: Rc<Changes>,
}

impl Reader {
    async fn run(mut self, mut log: LogStream) -> Result<std::convert::Infallible, Trouble> {
        loop {
            let bytes = log.next().await?;
            let event = event(&bytes, log.checksummed)?;
            self.note(&event)?;
            while self.changes.noted.borrow().count > KEYS_MAX {
                tokio::time::sleep(FULL_PAUSE).await;
            }
        }
    }

    fn note(&mut self, event: &Event<'_>) -> Result<(), Trouble> {
        match &event.content {
            Content::Rotate { file, position } => {
                let file = String::from_utf8_lossy(file);
                self.position = LogPosition::new(&file, *position);
            }
            Content::TableMap(map) => self.map(map),
            Content::Rows(rows) => {
                self.rows(rows)?;
                if self.open.len() > OPEN_MAX {
                    self.pass_on(event.written_s);
                }
            }
            Content::Committed => self.commit(event.written_s),
            Content::Prepared(xid) => {
                self.is_inside = false;
                let rows = std::mem::take(&mut self.open);
                if !rows.is_empty() {
                    self.prepared.insert(xid.clone(), rows);
                }
            }
            Content::Statement { database, text } => {
                self.statement((database, text), event.written_s)?;
            }
            Content::PartialUpdate { table_id } => self.partial_update(*table_id)?,
            Content::Unreadable(why) => {
                let text =
                    format!("changes in a binary log cannot be read ({why}): cancel the job");
                return Err(Trouble::lasting(text));
            }
            Content::Other => {}
        }
        // What a rotation says of the next event is of the file that ends.
        let rotates = matches!(event.content, Content::Rotate { .. });
        if let Some(next) = event.next_position.filter(|_| !rotates) {
            // The number goes round after 4 GiB.
            let mut offset = self.position.offset & !0xffff_ffff | u64::from(next);
            if offset < self.position.offset {
                offset += 1 << 32;
            }
            self.position.offset = offset;
        }
        let mut noted = self.changes.noted.borrow_mut();
        // What is open or prepared has to be read again after a restart.
        match self.prepared.is_empty() && !self.is_inside {
            true => noted.reached = self.position.clone(),
            false => noted.seen = self.position.clone(),
        }
        if !self.is_inside {
            self.changes.news.notify_one();
        }
        Ok(())
    }

    fn map(&mut self, map: &TableMap) {
        self.is_inside = true;
        // The log has names as the server keeps them, and so has the catalog: `T` is another table than `t`.
        let is_it =
            |t: &&MovingTable| *t.name.database == *map.database && *t.name.table == *map.table;
        // What this shard has of the others stays there.
        let is_read = |t: &MovingTable| t.sources.contains(&self.source) && is_it(&t);
        match self.tables.iter().position(is_read) {
            Some(n) => drop(self.maps.insert(map.table_id, (n, map.clone()))),
            None => drop(self.maps.remove(&map.table_id)),
        }
    }

    fn rows(&mut self, rows: &Rows<'_>) -> Result<(), Trouble> {
        let Some((n, map)) = self.maps.get(&rows.table_id) else {
            return Ok(());
        };
        let table = &self.tables[*n];
        let (wanted, open, mut unread) = (table.key.logged_columns(), &mut self.open, false);
        if !rows.shows(&wanted) || !table.cascades.iter().all(|c| c.is_shown(rows)) {
            return Err(Trouble::of_log(format!(
                "a change of {} is in the binary log without its key: set binlog_row_image = FULL",
                table.name
            )));
        }
        rows.each(map, &wanted, |key| {
            match table.key.condition(key) {
                Some(condition) => open.push((*n, Changed::Row(condition.into()))),
                None => unread = true,
            }
            Ok(())
        })?;
        for cascade in &table.cascades {
            let of = cascade.table;
            match cascade.changed(map, rows)? {
                Some(all) => open.extend(all.into_iter().map(|c| (of, c))),
                None => unread = true,
            }
        }
        match unread {
            true => Err(Trouble::new(format!(
                "{}: a key in the binary log is not that of the table; was it changed on the shard?",
                table.name
            ))),
            false => Ok(()),
        }
    }

    fn partial_update(&self, table_id: u64) -> Result<(), Trouble> {
        let Some((n, _)) = self.maps.get(&table_id) else {
            return Ok(());
        };
        Err(Trouble::of_log(format!(
            "a change of {} is in the binary log in parts: set binlog_row_value_options = ''",
            self.tables[*n].name
        )))
    }

    fn commit(&mut self, written_s: u32) {
        self.is_inside = false;
        self.pass_on(written_s);
    }

    fn pass_on(&mut self, written_s: u32) {
        let rows = std::mem::take(&mut self.open);
        self.changed(rows, written_s);
    }

    fn changed(&mut self, rows: Vec<Named>, written_s: u32) {
        let mut noted = self.changes.noted.borrow_mut();
        if !rows.is_empty() {
            noted.written_s = written_s;
        }
        for (table, key) in rows {
            if noted.keys.entry(table).or_default().insert(key) {
                noted.count += 1;
            }
        }
    }

    fn statement(
        &mut self,
        (database, text): (&[u8], &[u8]),
        written_s: u32,
    ) -> Result<(), Trouble> {
        let text = String::from_utf8_lossy(text);
        let begins = |with: &str| {
            let start = text.get(..with.len());
            start.is_some_and(|s| s.eq_ignore_ascii_case(with))
        };
        // What stands inside a transaction or a branch.
        let inside = ["BEGIN", "XA START", "XA END", "SAVEPOINT", "ROLLBACK TO"];
        if inside.iter().any(|w| begins(w)) {
            self.is_inside = true;
            return Ok(());
        }
        if let Some(xid) = text.strip_prefix("XA COMMIT ") {
            let rows = self.prepared.remove(xid.trim().as_bytes());
            self.changed(rows.unwrap_or_default(), written_s);
        } else if let Some(xid) = text.strip_prefix("XA ROLLBACK ") {
            self.prepared.remove(xid.trim().as_bytes());
        } else {
            self.commit(written_s);
            let database = String::from_utf8_lossy(database);
            logged::check(&self.tables, (&database, &text), self.flavor)?;
        }
        Ok(())
    }
}
