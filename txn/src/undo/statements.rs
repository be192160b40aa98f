//! The SQL statements that read and apply the undo log.

use super::column;
use super::entry::{Change, Entry, Restore};
use super::name::PROVISIONAL;
use super::table::UndoTable;
use catalog::definition::{Action, Column};
use sql::ident::quote_name;
use sql::literal::hex_bytes;
use std::ops::RangeInclusive;

/// Locks the branch's provisional record, if it exists. Uses NOWAIT, because another proxy may hold the
/// record until the coordinator responds.
pub(super) fn lock_branch(gid: &[u8; 16]) -> String {
    let gid = hex_bytes(gid);
    format!("SELECT 1 FROM {PROVISIONAL} WHERE gid = {gid} FOR UPDATE NOWAIT")
}

/// Selects a transaction's newest changes with a sequence number under `below`, across all tables, newest
/// first.
pub(super) fn list(tables: &[UndoTable], gid: &[u8; 16], below: Option<u64>, max: usize) -> String {
    let gid = hex_bytes(gid);
    let of_table = |(i, t): (usize, &UndoTable)| {
        let below = below.map_or(String::new(), |b| format!(" AND undo_seq < {b}"));
        format!(
            "(SELECT undo_seq AS seq, {i} AS place, undo_op AS op FROM {} \
             WHERE undo_gid = {gid} AND undo_op <> 'before'{below} ORDER BY undo_seq DESC LIMIT {max})",
            t.name()
        )
    };
    let all: Vec<String> = tables.iter().enumerate().map(of_table).collect();
    format!(
        "SELECT seq, place, op FROM ({}) AS changes ORDER BY seq DESC LIMIT {max}",
        all.join(" UNION ALL ")
    )
}

impl UndoTable {
    /// Join condition. `kept` is the alias of the undo table, `t` that of the base table.
    pub(super) fn same_row(&self) -> String {
        self.same_row_as("t", "kept")
    }

    /// SQL condition: `stored`, a row of the table, is the one that `image` identifies.
    pub(super) fn same_row_as(&self, stored: &str, image: &str) -> String {
        let same = |c: &Column| {
            let name = quote_name(&c.name);
            let equal = format!("{stored}.{name} = {image}.{name}");
            // MariaDB reads only one row for `unique_column <=> NULL`, so that must not choose the index.
            let identical = format!("({}) IS TRUE", column::same(c, stored, image));
            if self.identity.is_some() {
                equal
            } else if column::can_look_up(c) {
                format!(
                    "({equal} OR {stored}.{name} IS NULL AND {image}.{name} IS NULL) AND {identical}"
                )
            } else {
                identical
            }
        };
        Vec::from_iter(self.key_columns().map(same)).join(" AND ")
    }

    /// The clause that limits a statement for one change to one of several identical rows.
    fn one_copy(&self) -> &'static str {
        if self.identity.is_some() {
            ""
        } else {
            " LIMIT 1"
        }
    }

    pub(super) fn image_filter(
        &self,
        gid: &[u8; 16],
        image: &str,
        seqs: &RangeInclusive<u64>,
    ) -> String {
        let from = seqs.start();
        let to = seqs.end();
        format!(
            "kept.undo_gid = {} AND kept.undo_op = '{image}' AND kept.undo_seq BETWEEN {from} AND {to}",
            hex_bytes(gid)
        )
    }

    /// Joins the before image (`old`) to the after image (`kept`) of an update.
    fn join_before(&self) -> String {
        format!(
            "{} AS old ON old.undo_gid = kept.undo_gid AND old.undo_seq = kept.undo_seq \
             AND old.undo_op = 'before'",
            self.name()
        )
    }

    /// Selects and locks the current state of the rows of some changes. Rows that are gone are left out.
    pub(super) fn inspect(
        &self,
        gid: &[u8; 16],
        change: Change,
        seqs: &RangeInclusive<u64>,
    ) -> String {
        let column_state = |c| {
            let as_written = column::same(c, "t", "kept");
            let name = quote_name(&c.name);
            let null = ["t", "old", "kept"].map(|row| format!("{row}.{name} IS NULL"));
            let null = null.join(" OR ");
            let untouched = column::same(c, "old", "kept");
            // ON DELETE SET NULL is logged in advance, and DELETE IGNORE may then skip it.
            let not_nulled = format!("kept.{name} IS NULL AND {}", column::same(c, "t", "old"));
            match change {
                // What a trigger has assigned since may follow from any column, the transaction's too: every
                // later change of the row is in the way, and none is an amount.
                Change::Update
                    if self
                        .definition
                        .triggers
                        .iter()
                        .any(|t| t.event == "BEFORE UPDATE") =>
                {
                    format!(
                        "IF({untouched}, IF({as_written}, '=', 'b'), \
                         IF({as_written}, 'l', IF({not_nulled}, '=', 'n')))"
                    )
                }
                Change::Update => format!(
                    "IF({untouched} OR {not_nulled}, '=', IF({as_written}, 'l', IF({null}, 'n', 'c')))"
                ),
                Change::Insert | Change::Delete => format!("IF({as_written}, 'l', 'c')"),
            }
        };
        let column_states: Vec<String> = self.columns.iter().map(column_state).collect();
        let before = match change {
            Change::Update => format!(" JOIN {}", self.join_before()),
            Change::Insert | Change::Delete => String::new(),
        };
        format!(
            "SELECT kept.undo_seq, kept.undo_relative, CONCAT({}) FROM {} AS kept{before} \
             STRAIGHT_JOIN {} AS t ON {} WHERE {}{} FOR UPDATE",
            column_states.join(", "),
            self.name(),
            self.table.quoted(),
            self.same_row(),
            self.image_filter(gid, change.image(), seqs),
            self.one_copy()
        )
    }

    /// A query for rows to which deleting the inserted rows would cascade, or `None` if there can be none.
    /// The inserted rows are locked by then, so no new children can appear.
    pub(super) fn referring(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> Option<String> {
        let keys = self
            .children
            .iter()
            .filter(|c| c.key.on_delete != Action::Restrict);
        let refers = keys.map(|c| {
            let mut same = column::pairs_equal("c", &c.key.columns, "kept", &c.key.referred);
            // A row may reference itself.
            if c.child == self.table && self.identity.is_some() {
                let is_itself = column::all_same(self.key_columns(), "c", "kept");
                same += &format!(" AND NOT ({is_itself})");
            }
            format!(
                "EXISTS (SELECT 1 FROM {} AS c WHERE {same})",
                c.child.quoted()
            )
        });
        let refers: Vec<String> = refers.collect();
        (!refers.is_empty()).then(|| {
            format!(
                "SELECT 1 FROM {} AS kept WHERE {} AND ({}) LIMIT 1",
                self.name(),
                self.image_filter(gid, "insert", seqs),
                refers.join(" OR ")
            )
        })
    }

    /// Deletes the rows that the transaction inserted.
    pub(super) fn delete_inserted(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        if self.identity.is_none() {
            // A DELETE with a join can have no LIMIT.
            let table = self.table.quoted();
            return format!(
                "BEGIN NOT ATOMIC FOR image IN (SELECT * FROM {} AS kept WHERE {}) DO \
                 DELETE FROM {table} WHERE {} LIMIT 1; IF ROW_COUNT() <> 1 THEN \
                 SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'an inserted row was not found'; END IF; \
                 END FOR; END",
                self.name(),
                self.image_filter(gid, "insert", seqs),
                self.same_row_as(&table, "image")
            );
        }
        format!(
            "DELETE t FROM {} AS kept STRAIGHT_JOIN {} AS t ON {} WHERE {}",
            self.name(),
            self.table.quoted(),
            self.same_row(),
            self.image_filter(gid, "insert", seqs)
        )
    }

    /// Reinserts the rows that the transaction deleted.
    pub(super) fn reinsert_deleted(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        let names: Vec<String> = self.columns.iter().map(|c| quote_name(&c.name)).collect();
        let values: Vec<String> = names.iter().map(|n| format!("kept.{n}")).collect();
        format!(
            "INSERT INTO {} ({}) SELECT {} FROM {} AS kept WHERE {} ORDER BY kept.undo_seq DESC",
            self.table.quoted(),
            names.join(", "),
            values.join(", "),
            self.name(),
            self.image_filter(gid, "delete", seqs)
        )
    }

    /// Reverts updated columns. Returns `None` if no column needs reverting.
    pub(super) fn restore(
        &self,
        gid: &[u8; 16],
        seqs: &RangeInclusive<u64>,
        columns: &[Restore],
    ) -> Option<String> {
        let set = |(c, how): (&Column, &Restore)| {
            let name = quote_name(&c.name);
            let value = match how {
                // Assign the column explicitly, or ON UPDATE would set it to the current time.
                Restore::Keep if c.on_update.is_some() => format!("t.{name}"),
                Restore::Keep => return None,
                Restore::Before => format!("old.{name}"),
                Restore::Delta => column::subtract_delta(c, ["t", "old", "kept"])?,
            };
            Some(format!("t.{name} = {value}"))
        };
        if columns.iter().all(|r| *r == Restore::Keep) {
            return None;
        }
        let set: Vec<String> = self.columns.iter().zip(columns).filter_map(set).collect();
        Some(format!(
            "UPDATE {} AS kept STRAIGHT_JOIN {} STRAIGHT_JOIN {} AS t ON {} SET {} WHERE {}{}",
            self.name(),
            self.join_before(),
            self.table.quoted(),
            self.same_row(),
            set.join(", "),
            self.image_filter(gid, "after", seqs),
            self.one_copy()
        ))
    }

    /// Selects the primary key of a changed row.
    pub(super) fn select_key(&self, gid: &[u8; 16], seq: u64) -> String {
        let names = self.key_columns().map(|c| quote_name(&c.name));
        let names: Vec<String> = names.collect();
        format!(
            "SELECT {} FROM {} WHERE undo_gid = {} AND undo_seq = {seq} LIMIT 1",
            names.join(", "),
            self.name(),
            hex_bytes(gid)
        )
    }
}

/// Returns the range of sequence numbers of `entries`, which are sorted newest first.
pub(super) fn span(entries: &[Entry]) -> RangeInclusive<u64> {
    let seq = |e: Option<&Entry>| e.map_or(0, |e| e.seq);
    seq(entries.last())..=seq(entries.first())
}
