//! Undoes what one shard has committed of a transaction: which statement comes next, given the last answer.
//!
//! All of it is one transaction of the shard. It begins by locking the row that says that the branch may be
//! undone, and ends by deleting it: so it happens once, however often it is begun and whoever dies
//! meanwhile. Changes are taken back latest first. A row that somebody else has changed since is not
//! overwritten: the columns that the transaction did not touch stay as they are, amounts are subtracted,
//! and where neither helps nothing at all is changed. What a check refuses is tried without it
//! ([`super::unchecked`]).

use super::entry::{Change, Entry, Fate, Restore, Standing};
use super::marks::NO_SUCH_TABLE;
use super::name::PROVISIONAL;
use super::statements::{list, lock_branch, span};
use super::table::{UndoTable, forget, literal};
use super::unchecked::{OF_KEYS, OF_VALUES, Reversal};
use catalog::TableName;
use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};
use std::ops::RangeInclusive;
use std::rc::Rc;

/// Changes that are read at once.
const CHANGES_MAX: usize = 1_000;

/// Refusals of a row that no setting lifts: duplicate keys, and what a trigger of the table cannot compute.
const OF_ROWS: [u16; 4] = [1048, 1062, 1586, 1690];

/// Refusals that pass by themselves, or with the server's trouble: locks, KILL and limits of time, a server
/// that stops or is read-only, no room on the disk or in memory.
const PASSING: [u16; 21] = [
    1020, 1205, 1213, 1412, 3572, 1317, 1927, 1969, 1047, 1053, 1290, 1836, 3, 1021, 1026, 1030,
    1114, 1037, 1038, 1041, 1206,
];

/// What a server said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UndoAnswer {
    /// OK.
    Done,
    /// Rows, as text.
    Rows(Vec<Vec<Option<String>>>),
    /// An error.
    Refused {
        /// The server's code.
        code: u16,
        /// Its words.
        message: String,
    },
}

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UndoStep {
    /// Run this, and come back with the answer. A connection that is lost meanwhile ends the attempt; the
    /// next one begins anew.
    Run(String),
    /// All is as it was before, in the transaction that is open, and its rows are locked. COMMIT follows
    /// [`UndoAnswer::Done`]; who does not want that yet waits, or rolls back.
    Ready,
    /// It is over; no transaction is open.
    End(Undone),
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Undone {
    /// All is as if the transaction had never written here.
    Complete {
        /// Changes taken back.
        changes: u64,
        /// Those of them where somebody else had changed a number since, and the amount was subtracted.
        amounts: u64,
    },
    /// There was nothing to undo: the branch never committed, or is undone, or stays.
    Settled,
    /// Somebody else's change, or a check of the table, is in the way, and nothing was changed.
    Blocked {
        /// Where.
        table: TableName,
        /// The primary key of the row.
        key: String,
        /// What is in the way.
        cause: String,
    },
    /// It did not work out this time, and nothing was changed.
    Again(String),
    /// An error that is not known to pass, and nothing was changed.
    Failed(String),
}

impl Undone {
    /// How an attempt ends at an error that is about no row.
    pub(super) fn refused(code: u16, message: String) -> Undone {
        match PASSING.contains(&code) {
            true => Undone::Again(message),
            false => Undone::Failed(format!("the undo fails with error {code}: {message}")),
        }
    }
}

impl Display for Undone {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        match self {
            Undone::Complete { changes, .. } => write!(f, "{changes} changes are undone"),
            Undone::Settled => f.write_str("there is nothing to undo"),
            Undone::Blocked { table, key, cause } => write!(f, "row {key} of {table}: {cause}"),
            Undone::Again(why) | Undone::Failed(why) => f.write_str(why),
        }
    }
}

#[derive(Debug)]
enum At {
    Begin,
    Branch,
    List,
    Inspect,
    Apply(Reversal),
    /// Inserted rows are to be deleted, and no others with them.
    Referred(Reversal),
    /// A check has refused an update in these words. It is left out if the row gets what it had before.
    AsLeft(Reversal, String),
    /// The foreign keys of this table are checked.
    Orphans(usize),
    Mark,
    /// The images of this table go, then its marks.
    Forget(usize),
    Unmark(usize),
    Ready,
    Commit,
    /// What is in the way, and in which table.
    Key(usize, String),
    RollBack(Undone),
}

/// What becomes of others' changes that are in the way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Others {
    /// They stay, and nothing is undone.
    Stay,
    /// They are overwritten, and no foreign key or CHECK stops the undo: a person has decided so.
    GiveWay,
}

/// One attempt to undo a transaction on one shard.
#[derive(Debug)]
pub struct Compensation {
    gid: [u8; 16],
    tables: Rc<[UndoTable]>,
    others: Others,
    at: At,
    /// Changes that were read and are not undone yet, latest first.
    due: Vec<Entry>,
    /// The last change that was read.
    below: Option<u64>,
    /// How many changes are tried at once: fewer after rows that depend on each other.
    window: usize,
    /// By table, where changes were taken back without foreign keys: these are checked at the end.
    unchecked: BTreeMap<usize, RangeInclusive<u64>>,
    changes: u64,
    amounts: u64,
}

impl Compensation {
    /// Begins an attempt: what it is, and the first thing to run. `tables` are at least those in which
    /// the transaction has images or marks.
    pub fn begin(
        gid: [u8; 16],
        tables: Rc<[UndoTable]>,
        others: Others,
    ) -> (Compensation, UndoStep) {
        let attempt = Compensation {
            gid,
            tables,
            others,
            at: At::Begin,
            due: Vec::new(),
            below: None,
            window: CHANGES_MAX,
            unchecked: BTreeMap::new(),
            changes: 0,
            amounts: 0,
        };
        (attempt, UndoStep::Run("START TRANSACTION".into()))
    }

    /// What follows an answer.
    pub fn next(&mut self, answer: UndoAnswer) -> UndoStep {
        let at = std::mem::replace(&mut self.at, At::Begin);
        match (at, answer) {
            (At::RollBack(outcome), _) => UndoStep::End(outcome),
            (At::Unmark(i), UndoAnswer::Done) => self.forget(i + 1),
            (At::Unmark(i), UndoAnswer::Refused { code, .. }) if code == NO_SUCH_TABLE => {
                self.forget(i + 1)
            }
            (at, UndoAnswer::Refused { code, message }) => self.refused(at, code, message),
            (At::Begin, UndoAnswer::Done) => self.run(At::Branch, lock_branch(&self.gid)),
            (At::Branch, UndoAnswer::Rows(rows)) => match rows.is_empty() {
                true => self.give_up(Undone::Settled),
                false => self.list(),
            },
            (At::List, UndoAnswer::Rows(rows)) => self.listed(&rows),
            (At::Inspect, UndoAnswer::Rows(rows)) => self.inspected(&rows),
            (At::Referred(mut reversal), UndoAnswer::Rows(rows)) => {
                reversal.without_keys = !rows.is_empty();
                self.apply(reversal)
            }
            (At::AsLeft(reversal, cause), UndoAnswer::Rows(rows)) => match rows.is_empty() {
                true => self.blocked(self.due[0].table, self.due[0].seq, cause),
                false => self.apply(reversal),
            },
            (At::Orphans(table), UndoAnswer::Rows(rows)) => self.found_orphans(table, &rows),
            (At::Apply(reversal), UndoAnswer::Done) => {
                let count = reversal.count;
                self.amounts += if reversal.by_amount { count as u64 } else { 0 };
                self.taken_back(count);
                self.window = (self.window * 2).min(CHANGES_MAX);
                self.go_on()
            }
            (At::Key(table, cause), UndoAnswer::Rows(rows)) => {
                let table = self.tables[table].table.clone();
                let key: Vec<String> = rows.into_iter().flatten().flatten().collect();
                let key = key.join(", ");
                self.give_up(Undone::Blocked { table, key, cause })
            }
            (At::Mark, UndoAnswer::Done) => self.forget(0),
            (At::Forget(i), UndoAnswer::Done) => {
                let sql = self.tables[i].unmark(&self.gid);
                self.run(At::Unmark(i), sql)
            }
            (At::Ready, UndoAnswer::Done) => self.run(At::Commit, "COMMIT".into()),
            (At::Commit, UndoAnswer::Done) => UndoStep::End(Undone::Complete {
                changes: self.changes,
                amounts: self.amounts,
            }),
            (at, answer) => {
                let words = format!("unexpected answer in {at:?}: {answer:?}");
                self.give_up(Undone::Failed(words))
            }
        }
    }

    fn run(&mut self, at: At, sql: String) -> UndoStep {
        self.at = at;
        UndoStep::Run(sql)
    }

    fn give_up(&mut self, outcome: Undone) -> UndoStep {
        self.run(At::RollBack(outcome), "ROLLBACK".into())
    }

    /// Something is in the way of a change: of which row?
    fn blocked(&mut self, table: usize, seq: u64, cause: String) -> UndoStep {
        let sql = self.tables[table].show(&self.gid, seq);
        self.run(At::Key(table, cause), sql)
    }

    fn list(&mut self) -> UndoStep {
        if self.tables.is_empty() {
            return self.mark();
        }
        let sql = list(&self.tables, &self.gid, self.below, CHANGES_MAX);
        self.run(At::List, sql)
    }

    fn listed(&mut self, rows: &[Vec<Option<String>>]) -> UndoStep {
        let entries: Option<Vec<Entry>> = rows.iter().map(|r| Entry::read(r)).collect();
        let known = |e: &Entry| e.table < self.tables.len();
        match entries {
            Some(due) if due.is_empty() => self.check_keys(),
            Some(due) if due.iter().all(known) => {
                self.below = due.last().map(|e| e.seq);
                self.due = due;
                self.go_on()
            }
            _ => self.give_up(Undone::Failed(format!(
                "the list of changes reads {rows:?}"
            ))),
        }
    }

    /// Changes of one kind to one table, the latest of those that are due.
    fn run_of_changes(&self) -> &[Entry] {
        let alike = |e: &&Entry| {
            let first = &self.due[0];
            (e.table, e.change) == (first.table, first.change)
        };
        let len = self.due.iter().take(self.window).take_while(alike).count();
        &self.due[..len]
    }

    fn go_on(&mut self) -> UndoStep {
        let run = self.run_of_changes();
        let Some(first) = run.first().copied() else {
            return self.list();
        };
        let (seqs, count) = (span(run), run.len());
        let table = &self.tables[first.table];
        match first.change {
            Change::Delete => {
                let sql = table.insert_again(&self.gid, &seqs);
                self.apply(Reversal::new(sql, count, false))
            }
            change => {
                let sql = table.inspect(&self.gid, change, &seqs);
                self.run(At::Inspect, sql)
            }
        }
    }

    /// Takes back as many changes at once as are alike; the rest is inspected again, as their rows may be the
    /// same.
    fn inspected(&mut self, rows: &[Vec<Option<String>>]) -> UndoStep {
        let run = self.run_of_changes();
        let standings: Option<Vec<Standing>> = rows.iter().map(|r| Standing::read(r)).collect();
        let seqs = |s: &[Standing]| s.iter().map(|s| s.seq).eq(run.iter().map(|e| e.seq));
        let Some(standings) = standings.filter(|s| seqs(s)) else {
            return self.give_up(Undone::Failed(format!("the changed rows read {rows:?}")));
        };
        let (table, others) = (&self.tables[run[0].table], self.others);
        let change = run[0].change;
        let first = match table.plan(change, &standings[0], others) {
            Ok(plan) => plan,
            Err(cause) => {
                let first = run[0];
                return self.blocked(first.table, first.seq, cause);
            }
        };
        let alike = |s: &&Standing| table.plan(change, s, others).as_ref() == Ok(&first);
        // One statement changes a row once, whatever amounts it has to lose.
        let one_by_one = table.depends_on_order(change, &first) || first.contains(&Restore::Amount);
        let count = match one_by_one {
            true => 1,
            false => standings.iter().take_while(alike).count(),
        };
        let seqs = span(&run[..count]);
        let all = count == run.len();
        let referring = table.referring(&self.gid, &seqs);
        let sql = match change {
            Change::Update => table.restore(&self.gid, &seqs, &first),
            Change::Insert | Change::Delete => Some(table.delete_again(&self.gid, &seqs)),
        };
        if !all {
            self.window = count;
        }
        let Some(sql) = sql else {
            self.taken_back(count);
            return self.go_on();
        };
        let reversal = Reversal::new(sql, count, first.contains(&Restore::Amount));
        match (change, others, referring) {
            (Change::Insert, Others::Stay, Some(sql)) => self.run(At::Referred(reversal), sql),
            _ => self.apply(reversal),
        }
    }

    fn apply(&mut self, reversal: Reversal) -> UndoStep {
        if reversal.without_keys && self.others == Others::Stay {
            let (table, seqs) = (self.due[0].table, span(&self.due[..reversal.count]));
            let all = self.unchecked.entry(table).or_insert(seqs.clone());
            *all = *seqs.start().min(all.start())..=*all.end();
        }
        let sql = reversal.statement();
        self.run(At::Apply(reversal), sql)
    }

    /// All is taken back: foreign keys that were left out on the way must hold now.
    fn check_keys(&mut self) -> UndoStep {
        let Some((table, seqs)) = self.unchecked.pop_first() else {
            return self.mark();
        };
        let sql = self.tables[table].orphans(&self.gid, &seqs);
        self.run(At::Orphans(table), sql)
    }

    fn found_orphans(&mut self, table: usize, rows: &[Vec<Option<String>>]) -> UndoStep {
        let Some(row) = rows.first() else {
            return self.check_keys();
        };
        if let [Some(seq), Some(key)] = &row[..]
            && let Ok(seq) = seq.parse()
        {
            let cause = format!(
                "foreign key {key} would have rows without a parent: they had none before, or somebody \
                 else has changed either table since"
            );
            return self.blocked(table, seq, cause);
        }
        self.give_up(Undone::Failed(format!(
            "rows without a parent read {row:?}"
        )))
    }

    fn taken_back(&mut self, count: usize) {
        self.due.drain(..count);
        self.changes += count as u64;
    }

    fn mark(&mut self) -> UndoStep {
        let gid = literal(&self.gid);
        let sql = format!("DELETE FROM {PROVISIONAL} WHERE gid = {gid}");
        self.run(At::Mark, sql)
    }

    fn forget(&mut self, table: usize) -> UndoStep {
        match self.tables.get(table) {
            Some(t) => {
                let sql = forget(&t.name(), &[self.gid]);
                self.run(At::Forget(table), sql)
            }
            None => {
                self.at = At::Ready;
                UndoStep::Ready
            }
        }
    }

    /// A statement for several rows may fail where one for each would not: rows of a tree refer to each
    /// other, and values of a unique key change places.
    fn refused(&mut self, at: At, code: u16, message: String) -> UndoStep {
        let (of_keys, of_values) = (OF_KEYS.contains(&code), OF_VALUES.contains(&code));
        let mut reversal = match at {
            At::Apply(reversal) if of_keys || of_values || OF_ROWS.contains(&code) => reversal,
            At::Commit => return self.give_up(Undone::Again(message)),
            _ => return self.give_up(Undone::refused(code, message)),
        };
        let first = self.due[0];
        if reversal.count > 1 {
            self.window = 1;
            return self.go_on();
        }
        if of_keys && !reversal.without_keys {
            reversal.without_keys = true;
        } else if of_values && !reversal.without_values {
            reversal.without_values = true;
        } else {
            return self.blocked(first.table, first.seq, message);
        }
        if (first.change, self.others) == (Change::Update, Others::Stay) {
            let sql = self.tables[first.table].is_as_left(&self.gid, first.seq);
            return self.run(At::AsLeft(reversal, message), sql);
        }
        self.apply(reversal)
    }
}

impl UndoTable {
    /// How each column gets rid of a change, or what is in the way.
    fn plan(&self, change: Change, s: &Standing, others: Others) -> Result<Vec<Restore>, String> {
        let overwrite = others == Others::GiveWay;
        let Some(fates) = &s.columns else {
            return match overwrite {
                // There is nothing to give its values back to.
                true => Ok(vec![Restore::Keep; self.columns.len()]),
                false => Err("somebody else has deleted the row, or changed its key, since".into()),
            };
        };
        let of_column = |(i, fate): (usize, &Fate)| {
            let column = &self.columns[i];
            let by_amount = s.relative && super::column::without_change(column, ["t"; 3]).is_some();
            match fate {
                Fate::Untouched => Ok(Restore::Keep),
                Fate::AsLeft => Ok(Restore::Before),
                // The server set it with the later change, which stays.
                Fate::Changed | Fate::ChangedFromNull | Fate::ChangedBeside
                    if change == Change::Update && column.on_update.is_some() =>
                {
                    Ok(Restore::Keep)
                }
                Fate::Changed if change == Change::Update && by_amount => Ok(Restore::Amount),
                Fate::Changed | Fate::ChangedFromNull if overwrite => Ok(Restore::Before),
                Fate::ChangedBeside if overwrite => Ok(Restore::Keep),
                Fate::Changed | Fate::ChangedFromNull | Fate::ChangedBeside => {
                    Err(format!("somebody else has changed {} since", column.name))
                }
            }
        };
        let columns = fates.iter().take(self.columns.len());
        columns.enumerate().map(of_column).collect()
    }

    /// True if another order of the same changes may fail: values of unique keys move between rows.
    fn depends_on_order(&self, change: Change, plan: &[Restore]) -> bool {
        let moves = |i: &usize| plan.get(*i) != Some(&Restore::Keep);
        change == Change::Update && self.unique.iter().any(moves)
    }
}
