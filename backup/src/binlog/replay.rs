//! Turns archived events into statements for a session with `autocommit = 0`.
//!
//! The server applies row events itself, through its BINLOG statement. Transactions are committed in batches.
//! An XA branch is applied as an ordinary transaction when it commits: a branch that stayed prepared in the
//! replaying session could block later transactions with gap locks that it did not have on the source.

use super::session;
use super::table_ddl::TableDdl;
use super::table_selection::TableSelection;
use base64::Engine;
use catalog::stream::CHUNK_TABLE;
use errors::number::{
    ER_BAD_DB_ERROR, ER_CANNOT_USER, ER_CANT_CREATE_USER_WITH_GRANT, ER_NO_SUCH_TABLE,
    ER_NONEXISTING_GRANT, ER_NONEXISTING_PROC_GRANT, ER_NONEXISTING_TABLE_GRANT,
    ER_PASSWORD_NO_MATCH, ER_REVOKE_GRANTS, ER_SP_DOES_NOT_EXIST,
};
use shard::GtidSet;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::collections::{HashMap, HashSet};
use wire::binlog::BinlogGtid;
use wire::binlog::transactions::{EventReader, LoggedStatement, Meaning, Unreplayable};
use wire::binlog::{CHECKSUM_LEN, HEADER_LEN};

/// The session settings between logged statements.
pub(crate) const SESSION: &str = "SET NAMES utf8mb4, autocommit = 0, sql_mode = '', timestamp = DEFAULT, \
    time_zone = DEFAULT, lc_time_names = 0, auto_increment_increment = 1, auto_increment_offset = 1, \
    foreign_key_checks = 1";
/// The size of row events at which a BINLOG statement ends.
const ROWS_BYTES_MAX: usize = 1 << 20;
/// Number of transactions that are committed together.
const BATCH_TRANSACTIONS: u32 = 500;
/// The size of the table id, with which a table map and a row event begin.
const TABLE_ID_LEN: usize = 6;
/// The offset of a row event's flags, after its table id, and the flag that ends a statement.
const ROWS_FLAGS_AT: usize = HEADER_LEN + TABLE_ID_LEN;
const STATEMENT_END: u8 = 1;
/// ER_BAD_DB_ERROR: a session can outlive its default database.
const DATABASE_DROPPED: &[u16] = &[ER_BAD_DB_ERROR];
/// Errors of GRANT and REVOKE about a missing grant, table or routine. A dump cannot restore the privileges
/// on dropped objects.
pub(crate) const STALE_GRANT: &[u16] = &[
    ER_PASSWORD_NO_MATCH,
    ER_NONEXISTING_GRANT,
    ER_NO_SUCH_TABLE,
    ER_NONEXISTING_TABLE_GRANT,
    ER_REVOKE_GRANTS,
    ER_SP_DOES_NOT_EXIST,
    ER_CANNOT_USER,
    ER_NONEXISTING_PROC_GRANT,
    ER_CANT_CREATE_USER_WITH_GRANT,
];

/// A request to the target server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Complete statements as events, for [`binlog_statement`]. Neighbors may be concatenated.
    Events(Vec<u8>),
    /// A statement, and the error codes that are expected; `None` if any is.
    Sql(Vec<u8>, Option<&'static [u16]>),
}

impl Step {
    fn sql(text: impl Into<Vec<u8>>) -> Self {
        Self::Sql(text.into(), Some(&[]))
    }
}

/// What happens to the current transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Treatment {
    /// It has been read before, or is later than the restore point.
    #[default]
    Skip,
    /// The base copy has it, unless it prepares an XA branch or changes an account.
    Track,
    Apply,
}

/// Replays one shard's binlog.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    reader: EventReader,
    /// The transactions that have been read.
    seen: GtidSet,
    base: GtidSet,
    target: GtidSet,
    mariadb: bool,
    treatment: Treatment,
    format: Vec<u8>,
    table_maps: Vec<u8>,
    selection: TableSelection,
    /// The ids of the current statement's tables that are not selected.
    skipped_tables: HashSet<Vec<u8>>,
    rows: Vec<u8>,
    /// Where the last event in `rows` begins.
    last_rows_at: usize,
    assignments: Vec<String>,
    /// The steps of the current transaction, if it is an XA branch.
    branch: Option<Vec<Step>>,
    prepared: HashMap<Vec<u8>, Vec<Step>>,
    /// True once the current transaction has a step. A COMMIT then separates it from the batch.
    has_begun: bool,
    /// The index of that COMMIT in `steps`, until these are taken.
    separator_at: Option<usize>,
    uncommitted: u32,
    steps: Vec<Step>,
}

/// Returns the statement with which a server applies events.
pub(crate) fn binlog_statement(events: &[u8]) -> String {
    format!(
        "BINLOG '{}'",
        base64::engine::general_purpose::STANDARD.encode(events)
    )
}

/// Returns true for a statement that changes accounts or privileges.
pub(crate) fn is_account_statement(text: &[u8]) -> bool {
    let tokens = Lexed::new(text, LexMode::default(), Flavor::default()).map(|lexed| lexed.tokens);
    let word =
        |token: &sql::Token| String::from_utf8_lossy(&text[token.range()]).to_ascii_uppercase();
    let words: Vec<String> = match tokens {
        Ok(tokens) => tokens.iter().take(4).map(word).collect(),
        // MySQL logs password hashes as raw bytes.
        Err(_) => String::from_utf8_lossy(text)
            .split_whitespace()
            .take(4)
            .map(str::to_string)
            .collect(),
    };
    let words = words
        .iter()
        .map(String::as_str)
        .filter(|word| !["OR", "REPLACE"].contains(word));
    matches!(
        Vec::from_iter(words)[..],
        ["GRANT" | "REVOKE", ..]
            | ["CREATE" | "ALTER" | "DROP" | "RENAME", "USER" | "ROLE", ..]
            | ["SET", "PASSWORD" | "DEFAULT", ..]
    )
}

/// Returns the database and the table of the first table map in `events`.
fn mapped_name(events: &[u8]) -> Option<[std::borrow::Cow<'_, str>; 2]> {
    // Each name has its length before it, and a zero after it.
    let mut names = events.get(ROWS_FLAGS_AT + 2..)?.split(|byte| *byte == 0);
    let mut next = || Some(String::from_utf8_lossy(names.next()?.get(1..)?));
    Some([next()?, next()?])
}

/// Returns true for the table map of the change stream's events, which a logical base copy lacks.
fn maps_stream_chunks(table_map: &[u8]) -> bool {
    mapped_name(table_map).is_some_and(|name| name == ["shardwright_sys", CHUNK_TABLE])
}

fn table_id(event: &[u8]) -> &[u8] {
    event.get(HEADER_LEN..ROWS_FLAGS_AT).unwrap_or_default()
}

impl Replay {
    /// Starts a replay of the binlog after `from`, onto a copy that has `base`, up to `target`.
    pub(crate) fn new(from: GtidSet, base: GtidSet, target: GtidSet, mariadb: bool) -> Self {
        Self {
            seen: from,
            base,
            target,
            mariadb,
            ..Self::default()
        }
    }

    /// Leaves out the row events of other tables.
    pub(crate) fn only(self, selection: TableSelection) -> Self {
        Self { selection, ..self }
    }

    /// Returns the steps for the events read since the last call.
    pub(crate) fn take_steps(&mut self) -> Vec<Step> {
        self.separator_at = None;
        std::mem::take(&mut self.steps)
    }

    /// Commits the last batch. Returns the transactions of the restore point that the binlog lacked.
    pub(crate) fn finish(&mut self) -> GtidSet {
        self.commit_batch();
        self.target.minus(&self.seen)
    }

    pub(crate) fn read(&mut self, event: &[u8]) -> Result<(), Unreplayable> {
        match self.reader.read(event)? {
            // Each file repeats it, also within a transaction.
            Meaning::Format if self.format != event => {
                self.format = event.to_vec();
                self.commit_batch();
                self.steps.push(Step::sql(binlog_statement(event)));
                // After this event, MySQL expects the source's GTIDs.
                self.steps
                    .extend((!self.mariadb).then(|| Step::sql("SET gtid_next = 'AUTOMATIC'")));
            }
            Meaning::Format | Meaning::Marker | Meaning::Other => {}
            Meaning::Start(gtid, is_branch) => self.start(gtid, is_branch),
            _ if self.treatment == Treatment::Skip => {}
            Meaning::XaStart => self.branch = Some(Vec::new()),
            Meaning::TableMap => self.add_table_map(event),
            Meaning::Rows => self.add_rows(event)?,
            Meaning::Assignments(text) => self.assignments.push(text),
            Meaning::Statement(statement) => self.add_statement(&statement)?,
            Meaning::Prepare(xid) => drop(
                self.prepared
                    .insert(xid, self.branch.take().unwrap_or_default()),
            ),
            // MySQL refuses to mix other tables with transactional ones.
            Meaning::Commit(false) if self.has_begun => self.commit_batch(),
            Meaning::Commit(_) => {
                let one_phase = self.branch.take();
                self.end(one_phase.unwrap_or_default());
            }
            // A transaction that has used a temporary table is logged even if it is rolled back.
            Meaning::Rollback if self.has_begun => self.emit(Step::sql("ROLLBACK")),
            Meaning::Rollback => {}
            Meaning::Resolve(xid, commits) => match self.prepared.remove(&xid) {
                Some(steps) if commits => self.end(steps),
                None if commits && self.treatment == Treatment::Apply => {
                    return Err(Unreplayable::Event(
                        "the commit of an XA branch that is older than the backup",
                    ));
                }
                _ => {}
            },
        }
        Ok(())
    }

    fn start(&mut self, gtid: BinlogGtid, is_branch: bool) {
        let is_new = !self.seen.has(gtid);
        if is_new {
            self.seen.advance(gtid);
        }
        self.treatment = match (is_new && self.target.has(gtid), self.base.has(gtid)) {
            (false, _) => Treatment::Skip,
            (true, true) => Treatment::Track,
            (true, false) => Treatment::Apply,
        };
        self.branch = is_branch.then(Vec::new);
        self.has_begun = false;
        self.separator_at = None;
        self.table_maps.clear();
        self.skipped_tables.clear();
    }

    /// Adds a step to the current transaction.
    fn emit(&mut self, step: Step) {
        if let Some(branch) = &mut self.branch {
            branch.push(step);
        } else if self.treatment == Treatment::Apply {
            if !std::mem::replace(&mut self.has_begun, true) {
                self.separator_at = Some(self.steps.len());
                self.steps.push(Step::sql("COMMIT"));
            }
            self.steps.push(step);
        }
    }

    /// Ends a transaction that commits, with the steps of its XA branch.
    fn end(&mut self, branch: Vec<Step>) {
        // The transaction joins the batch, and can share a round trip with its neighbors.
        if let Some(at) = self.separator_at.take() {
            self.steps.remove(at);
        }
        if self.treatment == Treatment::Apply {
            self.steps.extend(branch);
            self.uncommitted += 1;
        }
        if self.uncommitted >= BATCH_TRANSACTIONS {
            self.commit_batch();
        }
    }

    fn commit_batch(&mut self) {
        self.steps.push(Step::sql(format!("COMMIT; {SESSION}")));
        self.uncommitted = 0;
    }

    fn add_table_map(&mut self, event: &[u8]) {
        if mapped_name(event).is_none_or(|[database, table]| self.selection.has(&database, &table))
        {
            self.table_maps.extend_from_slice(event);
        } else {
            self.skipped_tables.insert(table_id(event).to_vec());
        }
    }

    /// A statement with many rows is split: each part repeats the table maps, and ends the statement.
    fn add_rows(&mut self, event: &[u8]) -> Result<(), Unreplayable> {
        let flags = event
            .get(ROWS_FLAGS_AT)
            .filter(|_| event.len() >= ROWS_FLAGS_AT + 2);
        let is_last = flags.ok_or(Unreplayable::Malformed("row event"))? & STATEMENT_END != 0;
        if !self.skipped_tables.contains(table_id(event)) {
            self.last_rows_at = self.rows.len();
            self.rows.extend_from_slice(event);
        }
        if !self.rows.is_empty() && (is_last || self.rows.len() >= ROWS_BYTES_MAX) {
            self.end_rows();
        }
        if is_last {
            self.table_maps.clear();
            self.skipped_tables.clear();
        }
        Ok(())
    }

    /// Emits the collected row events as a complete statement.
    fn end_rows(&mut self) {
        let last = &mut self.rows[self.last_rows_at..];
        if last[ROWS_FLAGS_AT] & STATEMENT_END == 0 {
            last[ROWS_FLAGS_AT] |= STATEMENT_END;
            let parts = last.split_last_chunk_mut::<CHECKSUM_LEN>();
            if let Some((content, checksum)) = parts.filter(|_| self.reader.checksummed) {
                *checksum = crc32fast::hash(content).to_le_bytes();
            }
        }
        let is_wanted = self.branch.is_some() || self.treatment == Treatment::Apply;
        if is_wanted && !maps_stream_chunks(&self.table_maps) {
            self.emit(Step::Events([&self.table_maps[..], &self.rows].concat()));
        }
        self.rows.clear();
    }

    fn add_statement(&mut self, statement: &LoggedStatement<'_>) -> Result<(), Unreplayable> {
        let text = statement.text;
        let earlier = std::mem::take(&mut self.assignments);
        let mut expected = (!statement.has_failed).then_some(&[][..]);
        if text.starts_with(b"SAVEPOINT ") || text.starts_with(b"ROLLBACK TO ") {
            self.emit(Step::Sql(text.to_vec(), expected));
            return Ok(());
        }
        if is_account_statement(text) {
            // The other accounts belong to the source's proxies and administrators. Repeating the changes
            // that the base copy has is harmless, and it has read the accounts before its position.
            if !dump::is_definer(&String::from_utf8_lossy(text)) {
                return Ok(());
            }
            self.treatment = Treatment::Apply;
            expected = expected.and(Some(STALE_GRANT));
        }
        if !statement.database.is_empty() {
            let select = format!(
                "USE {}",
                quote_name(&String::from_utf8_lossy(statement.database))
            );
            self.emit(Step::Sql(select.into_bytes(), Some(DATABASE_DROPPED)));
        }
        let mut assignments = [session::assignments(statement, self.mariadb)?, earlier].concat();
        // Otherwise MariaDB's EXCHANGE PARTITION waits for its own lock. Such DDL commits anyway.
        if self.mariadb && TableDdl::of("", text).is_some_and(|ddl| !ddl.exchanges.is_empty()) {
            assignments.push("autocommit = 1".to_string());
        }
        self.emit(Step::sql(format!("SET {}", assignments.join(", "))));
        self.emit(Step::Sql(text.to_vec(), expected));
        // MySQL allows only row events between this and the commit of a CREATE TABLE ... SELECT.
        if text.ends_with(b" START TRANSACTION") {
            self.uncommitted = BATCH_TRANSACTIONS;
        } else {
            self.emit(Step::sql(SESSION));
        }
        Ok(())
    }
}
