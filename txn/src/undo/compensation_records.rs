//! Lists a shard's provisional branches together with its recent compensations, for
//! [read validation](crate::read_validation).
//!
//! A compensation inserts its record in its own transaction, so a listing shows either the branch or the
//! record. The record gets its time only afterwards: no read that began later has seen the branch.

use super::lock_records::{COMMITTED, UNDONE, signal_name};
use super::name::{ALL_ROWS, PROVISIONAL};
use crate::Gid;
use peers::call::TableBits;
use shard::{ServerConn, ShardError};
use sql::literal::hex_bytes;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

const RECORDS: &str = "shardwright_sys.compensated";
/// The time of a record that is not finished.
const UNFINISHED: &str = "'9999-12-31'";
/// How long records are retained. An older read cannot be validated.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// Old records that each compensation deletes.
const PURGE_BATCH_SIZE: u32 = 100;
/// A listing that takes longer is invalid.
const LISTING_TIME_MAX: Duration = Duration::from_secs(30);

/// A provisional branch whose commit has not been signalled.
#[derive(Debug, Clone, Copy)]
pub struct UnsettledBranch {
    /// The branch's transaction.
    pub gid: Gid,
    /// The tables that it has changed, not counting cascades.
    pub tables: TableBits,
    /// What the shard knows of its outcome.
    pub state: UnsettledState,
}

/// What a shard knows of the outcome of a provisional branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnsettledState {
    /// Nothing.
    Undecided,
    /// An undo needs the rows: the transaction has aborted, or its coordinator is unreachable.
    Undoing,
    /// The transaction has aborted, and its undo waits for an operator.
    Blocked,
}

/// A compensation that has committed.
#[derive(Debug, Clone)]
pub struct CompensationRecord {
    /// The tables whose changes were undone.
    pub tables: TableBits,
    /// The record's time on this proxy's clock, which is known to within the listing's round trip.
    pub ended: RangeInclusive<Instant>,
}

/// The state of a shard in one snapshot.
#[derive(Debug, Clone, Default)]
pub struct ProvisionalListing {
    /// The branches that may yet be undone.
    pub branches: Vec<UnsettledBranch>,
    /// The recent compensations.
    pub compensations: Vec<CompensationRecord>,
}

/// Returns the statement that records a compensation, before it deletes the provisional record.
pub(super) fn insert(gid: &[u8; 16]) -> String {
    let gid = hex_bytes(gid);
    format!(
        "INSERT INTO {RECORDS} (gid, table_bits) SELECT gid, table_bits FROM {PROVISIONAL} \
         WHERE gid = {gid} ON DUPLICATE KEY UPDATE ended = {UNFINISHED}"
    )
}

/// Gives the records of committed compensations their time.
pub(super) async fn finish(conn: &mut ServerConn, gids: &[[u8; 16]]) -> Result<(), ShardError> {
    for gid in gids.iter().map(hex_bytes) {
        let sql = format!(
            "UPDATE {RECORDS} SET ended = LEAST(ended, UTC_TIMESTAMP(6)) WHERE gid = {gid}"
        );
        conn.run_unconfirmed(&sql).await?;
    }
    Ok(())
}

/// Deletes some of the records that are no longer needed.
pub(super) async fn purge(conn: &mut ServerConn) -> Result<(), ShardError> {
    let age_s = RETENTION.as_secs();
    // A DELETE by range would wait for the record of an undo that is being held.
    let old = format!(
        "SELECT HEX(gid) FROM {RECORDS} WHERE ended < UTC_TIMESTAMP() - INTERVAL {age_s} SECOND \
         LIMIT {PURGE_BATCH_SIZE}"
    );
    for gid in super::lock_records::transactions(conn, &old).await? {
        let sql = format!("DELETE FROM {RECORDS} WHERE gid = {}", hex_bytes(gid));
        conn.run_unconfirmed(&sql).await?;
    }
    Ok(())
}

/// Lists the unsettled branches, and at least the compensations that have ended `since` then.
pub(crate) async fn list(
    conn: &mut ServerConn,
    since: Instant,
) -> Result<ProvisionalListing, ShardError> {
    let mut listing = ProvisionalListing::default();
    if !conn.can_compensate() {
        return Ok(listing);
    }
    let sent = Instant::now();
    let period = sent.saturating_duration_since(since) + LISTING_TIME_MAX;
    let rows = conn.rows_of(&listing_query(period)).await?;
    let received = Instant::now();
    if period > RETENTION || received - sent > LISTING_TIME_MAX {
        listing.compensations.push(CompensationRecord {
            tables: TableBits::ALL,
            ended: sent..=received,
        });
    }
    let mut unfinished = Vec::new();
    for row in &rows {
        let added = listing.add_row(row, &(sent..=received), &mut unfinished);
        added.ok_or_else(|| conn.broken("a provisional or compensation record is invalid"))?;
    }
    finish(conn, &unfinished).await?;
    Ok(listing)
}

/// The last column is the state of a branch, or the age of a record in microseconds.
fn listing_query(period: Duration) -> String {
    let committed = signal_name(COMMITTED, "gid");
    let undone = signal_name(UNDONE, "gid");
    let period_s = period.as_secs() + 1;
    format!(
        "SELECT HEX(gid), table_bits, IF(obstacle IS NULL, IF(IS_FREE_LOCK({undone}), 'undecided', \
         'undoing'), 'blocked') FROM {PROVISIONAL} WHERE IS_FREE_LOCK({committed}) UNION ALL \
         SELECT HEX(gid), table_bits, IF(ended = {UNFINISHED}, 'unfinished', \
         TIMESTAMPDIFF(MICROSECOND, ended, UTC_TIMESTAMP(6))) FROM {RECORDS} \
         WHERE ended > UTC_TIMESTAMP() - INTERVAL {period_s} SECOND {ALL_ROWS}"
    )
}

impl ProvisionalListing {
    /// Adds a row of a query that the server ran at some time of `round_trip`; `None` if it is invalid.
    fn add_row(
        &mut self,
        row: &[String],
        round_trip: &RangeInclusive<Instant>,
        unfinished: &mut Vec<[u8; 16]>,
    ) -> Option<()> {
        let [gid, tables, state] = row else {
            return None;
        };
        let gid: Gid = gid.parse().ok()?;
        let tables = TableBits(tables.parse().ok()?);
        let branch = |state| UnsettledBranch { gid, tables, state };
        let record = |ended| CompensationRecord { tables, ended };
        match state.as_str() {
            "undecided" => self.branches.push(branch(UnsettledState::Undecided)),
            "undoing" => self.branches.push(branch(UnsettledState::Undoing)),
            "blocked" => self.branches.push(branch(UnsettledState::Blocked)),
            "unfinished" => {
                unfinished.push(gid.bytes());
                self.compensations.push(record(round_trip.clone()));
            }
            age_us => self
                .compensations
                .extend(local_time(age_us.parse().ok()?, round_trip).map(record)),
        }
        Some(())
    }
}

/// Converts a record's age at the start of the query. A time after the response comes from the clock of a
/// former primary, and so precedes every read on this one.
fn local_time(
    age_us: i64,
    round_trip: &RangeInclusive<Instant>,
) -> Option<RangeInclusive<Instant>> {
    let sent = *round_trip.start();
    let received = *round_trip.end();
    let distance = Duration::from_micros(age_us.unsigned_abs());
    if age_us < 0 {
        return (distance <= received - sent).then_some(sent..=received);
    }
    Some(sent.checked_sub(distance)?..=received.checked_sub(distance)?)
}
