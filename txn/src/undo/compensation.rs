//! Undoes what one shard has committed of a transaction: which statement comes next, given the last answer.
//!
//! All of it is one transaction of the shard. It begins by locking the row that says that the branch may be
//! undone, and ends by deleting it: so it happens once, however often it is begun and whoever dies
//! meanwhile. Changes are taken back latest first. A row that somebody else has changed since is not
//! overwritten: the columns that the transaction did not touch stay as they are, amounts are subtracted,
//! and where neither helps nothing at all is changed.

use super::entry::{Change, Entry, Fate, Restore, Standing};
use super::marks::NO_SUCH_TABLE;
use super::name::PROVISIONAL;
use super::statements::{list, lock_branch, span};
use super::table::{UndoTable, forget, literal};
use catalog::TableName;
use std::fmt::{Display, Formatter};
use std::rc::Rc;

/// Changes that are read at once.
const CHANGES_MAX: usize = 1_000;

/// Refusals that repeat for as long as others' rows are as they are: duplicate keys, foreign keys, checks,
/// numbers out of range, and values that a trigger of the table cannot compute or store.
const OF_ROWS: [u16; 15] = [
    1048, 1062, 1216, 1217, 1264, 1292, 1365, 1366, 1406, 1451, 1452, 1586, 1690, 3819, 4025,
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
    /// Somebody else's change is in the way, and nothing was changed.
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
}

impl Display for Undone {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        match self {
            Undone::Complete { changes, .. } => write!(f, "{changes} changes are undone"),
            Undone::Settled => f.write_str("there is nothing to undo"),
            Undone::Blocked { table, key, cause } => write!(f, "row {key} of {table}: {cause}"),
            Undone::Again(why) => f.write_str(why),
        }
    }
}

#[derive(Debug)]
enum At {
    Begin,
    Branch,
    List,
    Inspect,
    /// This many changes are being taken back, the last of them by amount.
    Apply(usize, bool),
    /// So many inserted rows are to be deleted, if nobody else's refer to them.
    Referred(usize),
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
    /// They are overwritten: a person has decided so.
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
            (at, UndoAnswer::Refused { code, message }) => self.refused(&at, code, message),
            (At::Begin, UndoAnswer::Done) => self.run(At::Branch, lock_branch(&self.gid)),
            (At::Branch, UndoAnswer::Rows(rows)) => match rows.is_empty() {
                true => self.give_up(Undone::Settled),
                false => self.list(),
            },
            (At::List, UndoAnswer::Rows(rows)) => self.listed(&rows),
            (At::Inspect, UndoAnswer::Rows(rows)) => self.inspected(&rows),
            (At::Referred(count), UndoAnswer::Rows(rows)) => match (rows.is_empty(), self.due[0]) {
                (true, _) => self.delete(count),
                (false, first) => {
                    let why = "somebody else has added rows that refer to it since";
                    self.blocked(first, why.to_string())
                }
            },
            (At::Apply(count, amount), UndoAnswer::Done) => {
                self.amounts += if amount { count as u64 } else { 0 };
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
                self.give_up(Undone::Again(words))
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

    /// Somebody's change is in the way of this one: of which row?
    fn blocked(&mut self, entry: Entry, cause: String) -> UndoStep {
        let sql = self.tables[entry.table].show(&self.gid, entry.seq);
        self.run(At::Key(entry.table, cause), sql)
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
            Some(due) if due.is_empty() => self.mark(),
            Some(due) if due.iter().all(known) => {
                self.below = due.last().map(|e| e.seq);
                self.due = due;
                self.go_on()
            }
            _ => self.give_up(Undone::Again(format!("the list of changes reads {rows:?}"))),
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
                self.run(At::Apply(count, false), sql)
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
            return self.give_up(Undone::Again(format!("the changed rows read {rows:?}")));
        };
        let (table, others) = (&self.tables[run[0].table], self.others);
        let change = run[0].change;
        let first = match table.plan(change, &standings[0], others) {
            Ok(plan) => plan,
            Err(cause) => {
                let first = run[0];
                return self.blocked(first, cause);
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
        if let (Change::Insert, Others::Stay, Some(referring)) = (change, others, referring) {
            return self.run(At::Referred(count), referring);
        }
        match sql {
            Some(sql) => self.run(At::Apply(count, first.contains(&Restore::Amount)), sql),
            None => {
                self.taken_back(count);
                self.go_on()
            }
        }
    }

    /// Deletes rows that were inserted, the latest of what is due.
    fn delete(&mut self, count: usize) -> UndoStep {
        let run = &self.due[..count];
        let sql = self.tables[run[0].table].delete_again(&self.gid, &span(run));
        self.run(At::Apply(count, false), sql)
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
    fn refused(&mut self, at: &At, code: u16, message: String) -> UndoStep {
        let At::Apply(count, _) = at else {
            return self.give_up(Undone::Again(message));
        };
        match (OF_ROWS.contains(&code), self.due.first().copied()) {
            (true, Some(_)) if *count > 1 => {
                self.window = 1;
                self.go_on()
            }
            (true, Some(e)) => self.blocked(e, message),
            _ => self.give_up(Undone::Again(message)),
        }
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
