//! A write on several shards: all parts succeed, or nothing stays.

use super::leased::Answered;
use super::request::Request;
use super::{key_moves, row_locks, row_numbers, transaction};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::transaction::Transaction;
use crate::session::waiting::{Ending, unless_ended};
use crate::session::{Outcome, Session, Stop, err_packet};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::{TransactionError, WriteError};
use router::Traits;
use router::plan::insert::ExistingRows;
use shard::ShardError;
use shard::conn::ServerAnswer;
use smallvec::SmallVec;
use std::ops::Range;
use wire::framer::Expect;
use wire::reply::{ErrPacket, OkPacket};

/// Savepoint around a statement that writes several shards. It is not released: the next statement's takes
/// its place, and nothing goes back to one that is not its own.
const STATEMENT_SAVEPOINT: &str = "__shardwright_statement";

/// ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION.
const READ_ONLY: u16 = 1792;

/// Errors that are not about the statement: a lock wait, a deadlock, KILL, and max_statement_time.
pub(super) const CUT_SHORT: [u16; 4] = [1205, 1213, 1317, 1969];

/// What a server counts as a duplicate among rows that it inserts (mysql_insert of MariaDB's
/// sql_insert.cc).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Duplicates {
    /// Rows that replaced or changed one.
    Changed,
    /// IGNORE: rows that came to nothing.
    Ignored,
}

impl Duplicates {
    /// Those of a statement with IGNORE, or without.
    pub(super) fn of(ignores: bool) -> Self {
        match ignores {
            true => Self::Ignored,
            false => Self::Changed,
        }
    }
}

/// A write to several shards.
pub(crate) struct Write {
    /// What goes where, ascending by shard.
    pub parts: Vec<(ShardId, Request)>,
    /// Every shard does the same: the effects are counted once.
    pub replicated: bool,
    /// The insert id that the client is given, if rows are inserted; where all shards do the same, it is
    /// what they say.
    pub insert_id: Option<u64>,
    /// What the statement asks of its connections.
    pub traits: Traits,
    /// Several rows are inserted: the client is told how many in all.
    pub inserts: Option<Duplicates>,
    /// Places that the rows of each part have in the statement, from 0; none where parts have no rows.
    pub rows: Vec<Vec<usize>>,
    /// Seconds since the epoch for NOW() and defaults, so that all shards agree.
    pub timestamp: Option<String>,
    /// Rows that must be there, and are locked first.
    pub existing: Vec<ExistingRows>,
}

impl Write {
    /// The same request on each shard.
    pub(crate) fn same(
        shards: &[ShardId],
        request: Request,
        replicated: bool,
        traits: Traits,
    ) -> Self {
        Self {
            parts: shards.iter().map(|s| (*s, request.clone())).collect(),
            replicated,
            insert_id: None,
            inserts: None,
            rows: Vec::new(),
            traits,
            timestamp: now_text(),
            existing: Vec::new(),
        }
    }

    /// The row that a text of part `n` is about, as the statement counts.
    fn put_right(&self, n: usize, text: &mut String) -> Option<usize> {
        row_numbers::put_right(text, self.rows.get(n)?)
    }

    /// True if each shard goes through rows of its own, and counts them.
    fn counts_by_shard(&self) -> bool {
        self.rows.is_empty() && !self.replicated && self.parts.len() > 1
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.parts.iter().map(|(shard, _)| *shard)
    }
}

/// The time as SET timestamp takes it.
pub(crate) fn now_text() -> Option<String> {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .ok()?;
    Some(format!("{}.{:06}", now.as_secs(), now.subsec_micros()))
}

/// One time for all shards and steps of a statement, unless the session has set its clock, which all have.
pub(crate) fn common_time(s: &Session) -> Option<String> {
    let clock = s.client.settings.all.get("timestamp");
    let clock = clock.and_then(|t| t.parse::<f64>().ok());
    let time = s.client.statement_time.get_or_init(now_text).clone();
    time.filter(|_| clock.is_none_or(|t| t <= 0.0))
}

/// What the shards answered, when all parts are done.
pub(super) struct Carried {
    pub ok: OkPacket,
    /// Each part's answer.
    pub answers: Vec<ServerAnswer>,
    pub warnings: Diagnostics,
}

/// Runs the parts and answers with one OK packet.
pub(crate) async fn run(
    s: &mut Session,
    write: Write,
    more: u16,
) -> Result<(Outcome, Answered), Stop> {
    let shards = write.shards().collect();
    let carried = carry_out(s, write).await?;
    Ok(answer(s, shards, carried, more))
}

/// Answers with one OK packet for what these shards did.
pub(super) fn answer(
    s: &mut Session,
    shards: SmallVec<[ShardId; 2]>,
    Carried { ok, warnings, .. }: Carried,
    more: u16,
) -> (Outcome, Answered) {
    let outcome = Outcome {
        path: Path::Several,
        row_count: Some(ok.affected_rows as i64),
        insert_id: Some(ok.last_insert_id).filter(|id| *id != 0),
        conditions: warnings.into(),
        shards,
        ..Default::default()
    };
    let answered = Answered {
        micros: 0,
        bytes: 0,
        warnings: ok.warnings,
        status: s.status(),
        affected: Some(ok.affected_rows),
        insert_id: ok.last_insert_id,
    };
    s.put_ok(ok, more);
    (outcome, answered)
}

/// Rolls back the transaction that was opened for a statement which has failed.
pub(super) async fn undo_own(s: &mut Session, stop: &Stop) {
    let next = s.branches.next.take();
    s.branches.rollback_all().await;
    // No transaction began: what was said of the next one holds of the one that comes.
    let is_refused = matches!(stop, Stop::Server(err) if err.code == READ_ONLY);
    s.branches.next = next.filter(|_| is_refused);
}

/// Runs the parts; the client has no answer yet.
pub(super) async fn carry_out(s: &mut Session, mut write: Write) -> Result<Carried, Stop> {
    let own = !s.branches.in_transaction() && s.client.settings.autocommit;
    if common_time(s).is_none() {
        write.timestamp = None;
    }
    s.branches.check_aborted().await?;
    s.branches.transaction.open_explicitly();
    let carried = match parts(s, &write, own).await {
        Ok(carried) => carried,
        Err(stop) => {
            if own {
                undo_own(s, &stop).await;
            }
            return Err(stop);
        }
    };
    if own {
        transaction::commit_all(s).await?;
    }
    Ok(carried)
}

/// Sends these parts, up to one that its shard does not prepare: where those that went out end, and that
/// error.
async fn send(
    s: &mut Session,
    (write, own): (&Write, bool),
    parts: Range<usize>,
) -> Result<(usize, Option<ErrPacket>), Stop> {
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let sending = async {
        // All before one is sent: what cannot be changed on one shard must not have begun on another.
        for (shard, _) in write.parts.iter().filter(|_| parts.start == 0) {
            let variables = write.traits.reads_user_variables;
            let acquired = branches.acquire(worker, client, *shard, variables);
            acquired.await?;
        }
        for (n, (shard, request)) in parts.clone().zip(&write.parts[parts.clone()]) {
            let conn = branches.held(*shard)?.conn()?;
            if write.traits.last_insert_id {
                conn.plan_last_insert_id(client.last.insert_id);
            }
            if !own {
                conn.plan_savepoint(STATEMENT_SAVEPOINT);
            }
            if let Some(now) = &write.timestamp {
                conn.plan_clock(now);
            }
            if let Err(err) = request.queue(conn).await? {
                return Ok((n, Some(err)));
            }
            conn.expect_code(write.traits.stored_code);
            conn.flush().await?;
        }
        Ok((parts.end, None))
    };
    unless_ended(worker, &s.io, &client.info, sending).await?
}

/// Runs the next parts at once, up to `end`, and adds their answers. Gives the error that counts.
async fn at_once(
    s: &mut Session,
    (write, own): (&Write, bool),
    end: usize,
    answers: &mut Vec<ServerAnswer>,
) -> Result<Option<ErrPacket>, Stop> {
    let (sent, mut failed) = send(s, (write, own), answers.len()..end).await?;
    let sent = &write.parts[answers.len()..sent];
    let (watch, mut first_row) = (s.watch_lock_waits(), None);
    for (shard, _) in sent {
        let branch = s.branches.held(*shard)?;
        let login = branch.lease.login();
        let conn = branch.conn()?;
        let ending = Ending::with_kill(login, conn.thread_id);
        let answer = conn.own_answer(Expect::Result);
        match ending
            .or_ended(&s.worker, &s.io, &s.client.info, answer)
            .await
        {
            Ok(Ok(mut answer)) => {
                if let Some(err) = &mut answer.err {
                    let row = write.put_right(answers.len(), &mut err.message);
                    if write.counts_by_shard() {
                        row_numbers::name_in_error(err, s.worker.catalog().shard_name(*shard));
                    }
                    // One server would have stopped at the first.
                    let is_first = row.is_some_and(|row| first_row.is_some_and(|f| row < f));
                    if failed.is_none() || is_first {
                        (failed, first_row) = (Some(err.clone()), row);
                    }
                }
                answers.push(answer);
            }
            // The branch is lost, and the transaction with it.
            Ok(Err(e)) => {
                lock_waits::gave_way(watch).await;
                return Err(s.branches.abort(e).await);
            }
            Err(ended) => return Err(ended),
        }
    }
    let gave_way = lock_waits::gave_way(watch).await;
    if gave_way && failed.is_some() {
        s.branches.rollback_all().await;
        return Err(TransactionError::Deadlock.into());
    }
    Ok(failed)
}

async fn parts(s: &mut Session, write: &Write, own: bool) -> Result<Carried, Stop> {
    if !write.existing.is_empty() {
        Box::pin(row_locks::lock_existing(s, &write.existing)).await?;
    }
    let (all, mut answers) = (write.parts.len(), Vec::new());
    // Sessions queue for a reference row on the first shard, and hold nothing elsewhere meanwhile.
    let ahead = if write.replicated { all.min(1) } else { all };
    let mut failed = at_once(s, (write, own), ahead, &mut answers).await?;
    // A table without transactions keeps what was changed in front of an error: every shard must come as far.
    let is_cut_short = failed.as_ref().is_some_and(|e| CUT_SHORT.contains(&e.code));
    if !is_cut_short && answers.len() == ahead && ahead < all {
        let rest = at_once(s, (write, own), all, &mut answers).await;
        if rest.is_err() && !own && s.branches.in_transaction() {
            // The first shard has the change, and no answer due that would end its connection.
            s.branches.transaction = Transaction::Aborted;
        }
        failed = failed.or(rest?);
    }
    let warnings = warnings(s, write, &answers).await?;
    let counts = answers.iter().filter_map(|a| a.ok.as_ref());
    let mut counts = counts.map(|ok| ok.affected_rows);
    let first = counts.next();
    if write.replicated && failed.is_none() && counts.any(|n| Some(n) != first) {
        failed = Some(err_packet(&WriteError::ReferenceApart.into()));
    }
    if let Some(err) = failed {
        let sent: Vec<_> = write.shards().take(answers.len()).collect();
        return Err(undo(s, own, &sent, err).await);
    }
    key_moves::check(s)?;
    Ok(Carried {
        ok: together(write, &answers),
        answers,
        warnings,
    })
}

/// What the shards warned of; where all did the same, what one did.
async fn warnings(
    s: &mut Session,
    write: &Write,
    answers: &[ServerAnswer],
) -> Result<Diagnostics, ShardError> {
    let mut out = Diagnostics::default();
    for (n, (shard, answer)) in write.shards().zip(answers).enumerate() {
        let warned = answer.warnings > 0;
        if let (true, Some(branch)) = (warned, s.branches.get(shard)) {
            let mut said = diagnostics::fetch(branch.conn()?).await?;
            for (_, _, text) in &mut said.conditions {
                write.put_right(n, text);
            }
            if write.counts_by_shard() {
                row_numbers::name_in_warnings(&mut said, s.worker.catalog().shard_name(shard));
            }
            out.add(said);
            if write.replicated {
                break;
            }
        }
    }
    if !write.rows.is_empty() {
        row_numbers::sort(&mut out.conditions);
    }
    Ok(out)
}

/// Takes back what the parts of the statement did that were sent, and keeps the transaction it ran in. The
/// other branches may have a savepoint of an earlier statement.
async fn undo(s: &mut Session, own: bool, sent: &[ShardId], err: ErrPacket) -> Stop {
    if own {
        return Stop::Server(err);
    }
    let open: Vec<ShardId> = s
        .branches
        .iter()
        .filter(|b| b.open)
        .map(|b| b.shard)
        .collect();
    for shard in open {
        if !sent.contains(&shard) {
            // The statement did not touch it, and a savepoint may still wait to be sent there.
            continue;
        }
        let is_final = s.branches.is_final_timeout(shard, &err);
        let autocommit = s.client.settings.autocommit;
        s.branches.check_after_error(shard, autocommit).await;
        let Some(branch) = s.branches.get(shard).filter(|b| b.open) else {
            // The whole transaction is over, which the client must not miss. This error says so.
            s.branches.rollback_all().await;
            if err.code == 1213 || is_final {
                return Stop::Server(err);
            }
            let cause = err.message;
            return TransactionError::RolledBack { cause }.into();
        };
        let back = match branch.conn() {
            Ok(conn) => conn.rollback_to(STATEMENT_SAVEPOINT).await,
            Err(e) => Err(e),
        };
        if let Err(e) = back {
            return s.branches.abort(e).await;
        }
    }
    Stop::Server(err)
}

/// The OK packet of all parts together.
fn together(write: &Write, answers: &[ServerAnswer]) -> OkPacket {
    let mut out = OkPacket::default();
    let counted = if write.replicated { 1 } else { answers.len() };
    let each = answers.iter().filter_map(|a| a.ok.as_ref());
    for ok in each.take(counted) {
        out.warnings = out.warnings.saturating_add(ok.warnings);
        out.info = match write.inserts.filter(|_| ok.info.is_empty()) {
            Some(duplicates) => add_info(&out.info, &one_row(ok, duplicates)),
            None => add_info(&out.info, &ok.info),
        };
        out.affected_rows = out.affected_rows.saturating_add(ok.affected_rows);
    }
    let said = answers
        .first()
        .and_then(|a| a.ok.as_ref())
        .map(|ok| ok.last_insert_id);
    out.last_insert_id = match write.insert_id.filter(|_| out.affected_rows > 0) {
        Some(id) => id,
        None => said.filter(|_| write.replicated).unwrap_or(0),
    };
    out
}

/// What a server would have said of a single row, had it been one of several.
pub(super) fn one_row(ok: &OkPacket, duplicates: Duplicates) -> Vec<u8> {
    let duplicates = match duplicates {
        Duplicates::Changed => u8::from(ok.affected_rows == 2),
        Duplicates::Ignored => u8::from(ok.affected_rows == 0),
    };
    format!(
        "Records: 1  Duplicates: {duplicates}  Warnings: {}",
        ok.warnings
    )
    .into_bytes()
}

/// Adds up the numbers of two texts such as "Rows matched: 1  Changed: 1  Warnings: 0".
pub(crate) fn add_info(a: &[u8], b: &[u8]) -> Vec<u8> {
    if a.is_empty() {
        return b.to_vec();
    }
    let (a, b) = (String::from_utf8_lossy(a), String::from_utf8_lossy(b));
    let mut numbers = b
        .split(|c: char| !c.is_ascii_digit())
        .filter(|s| !s.is_empty());
    let mut out = String::new();
    let mut digits = String::new();
    for c in a.chars().chain(['\0']) {
        if c.is_ascii_digit() {
            digits.push(c);
            continue;
        }
        if !digits.is_empty() {
            let x: u64 = digits.parse().unwrap_or(0);
            let y: u64 = numbers.next().and_then(|n| n.parse().ok()).unwrap_or(0);
            out.push_str(&x.saturating_add(y).to_string());
            digits.clear();
        }
        if c != '\0' {
            out.push(c);
        }
    }
    out.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_counts_as_a_duplicate_as_a_server_counts() {
        let told = |affected_rows, duplicates| {
            let ok = OkPacket {
                affected_rows,
                ..Default::default()
            };
            String::from_utf8(one_row(&ok, duplicates)).unwrap()
        };
        let expected = [(0, "0", "1"), (1, "0", "0"), (2, "1", "0")];
        for (affected, changed, ignored) in expected {
            let text = |n| format!("Records: 1  Duplicates: {n}  Warnings: 0");
            assert_eq!(told(affected, Duplicates::Changed), text(changed));
            assert_eq!(told(affected, Duplicates::Ignored), text(ignored));
        }
    }

    #[test]
    fn infos_add_up() {
        let sum = add_info(
            b"Rows matched: 2  Changed: 1  Warnings: 0",
            b"Rows matched: 10  Changed: 9  Warnings: 1",
        );
        assert_eq!(sum, b"Rows matched: 12  Changed: 10  Warnings: 1");
        assert_eq!(add_info(b"", b"Records: 3"), b"Records: 3");
    }
}
