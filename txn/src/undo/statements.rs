//! The SQL statements that read and apply the undo log.

use super::column;
use super::entry::{Change, Entry, Restore};
use super::name::PROVISIONAL;
use super::table::{UndoTable, literal};
use sql::ident::{quote_name, quote_qualified};
use std::ops::RangeInclusive;

/// Locks the branch's provisional record, if it exists. Uses NOWAIT, because another proxy may hold the
/// record until the coordinator responds.
pub(super) fn lock_branch(gid: &[u8; 16]) -> String {
    let gid = literal(gid);
    format!("SELECT 1 FROM {PROVISIONAL} WHERE gid = {gid} FOR UPDATE NOWAIT")
}

/// Selects a transaction's newest changes with a sequence number under `below`, across all tables, newest
/// first.
pub(super) fn list(tables: &[UndoTable], gid: &[u8; 16], below: Option<u64>, max: usize) -> String {
    let gid = literal(gid);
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
    /// Join condition on the primary key. `kept` is the alias of the undo table, `t` that of the base table.
    pub(super) fn same_row(&self) -> String {
        let same = |i: &usize| {
            let name = quote_name(&self.columns[*i].name);
            format!("t.{name} = kept.{name}")
        };
        let all: Vec<String> = self.key.iter().map(same).collect();
        all.join(" AND ")
    }

    pub(super) fn base_table(&self) -> String {
        quote_qualified(&self.table.database, &self.table.table)
    }

    pub(super) fn image_filter(
        &self,
        gid: &[u8; 16],
        image: &str,
        seqs: &RangeInclusive<u64>,
    ) -> String {
        let (from, to) = (seqs.start(), seqs.end());
        format!(
            "kept.undo_gid = {} AND kept.undo_op = '{image}' AND kept.undo_seq BETWEEN {from} AND {to}",
            literal(gid)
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

    /// Selects and locks the current state of the rows of some changes, newest first.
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
            match change {
                // What a trigger has assigned since may follow from any column, the transaction's too: every
                // later change of the row is in the way, and none is an amount.
                Change::Update if self.is_assigned_by_updates() => format!(
                    "IF({}, IF({as_written}, '=', 'b'), IF({as_written}, 'l', 'n'))",
                    column::same(c, "old", "kept")
                ),
                Change::Update => format!(
                    "IF({}, '=', IF({as_written}, 'l', IF({null}, 'n', 'c')))",
                    column::same(c, "old", "kept")
                ),
                Change::Insert | Change::Delete => format!("IF({as_written}, 'l', 'c')"),
            }
        };
        let column_states: Vec<String> = self.columns.iter().map(column_state).collect();
        let before = match change {
            Change::Update => format!(" JOIN {}", self.join_before()),
            Change::Insert | Change::Delete => String::new(),
        };
        let first = self.key.first().map(|i| self.columns[*i].name.as_str());
        format!(
            "SELECT kept.undo_seq, kept.undo_relative, IF(t.{} IS NULL, NULL, CONCAT({})) \
             FROM {} AS kept{before} LEFT JOIN {} AS t ON {} WHERE {} ORDER BY kept.undo_seq DESC FOR UPDATE",
            quote_name(first.unwrap_or_default()),
            column_states.join(", "),
            self.name(),
            self.base_table(),
            self.same_row(),
            self.image_filter(gid, change.image(), seqs)
        )
    }

    /// A query for rows to which deleting the inserted rows would cascade, or `None` if there can be none.
    /// The inserted rows are locked by then, so no new children can appear.
    pub(super) fn referring(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> Option<String> {
        let keys = self.cascades.iter().filter(|c| c.on_delete);
        let refers = keys.map(|c| {
            let same = c.columns.iter().map(|(own, referred)| {
                let (own, referred) = (quote_name(own), quote_name(referred));
                format!("c.{own} = kept.{referred}")
            });
            let same: Vec<String> = same.collect();
            format!(
                "EXISTS (SELECT 1 FROM {} AS c WHERE {})",
                c.child,
                same.join(" AND ")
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
        format!(
            "DELETE t FROM {} AS kept STRAIGHT_JOIN {} AS t ON {} WHERE {}",
            self.name(),
            self.base_table(),
            self.same_row(),
            self.image_filter(gid, "insert", seqs)
        )
    }

    /// Reinserts the rows that the transaction deleted.
    pub(super) fn reinsert_deleted(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        let stored = self.columns.iter().filter(|c| c.generated.is_none());
        let names: Vec<String> = stored.map(|c| quote_name(&c.name)).collect();
        let values: Vec<String> = names.iter().map(|n| format!("kept.{n}")).collect();
        format!(
            "INSERT INTO {} ({}) SELECT {} FROM {} AS kept WHERE {} ORDER BY kept.undo_seq DESC",
            self.base_table(),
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
        let set = |(c, how): (&catalog::definition::Column, &Restore)| {
            let name = quote_name(&c.name);
            let value = match how {
                _ if c.generated.is_some() => return None,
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
            "UPDATE {} AS kept STRAIGHT_JOIN {} STRAIGHT_JOIN {} AS t ON {} SET {} WHERE {}",
            self.name(),
            self.join_before(),
            self.base_table(),
            self.same_row(),
            set.join(", "),
            self.image_filter(gid, "after", seqs)
        ))
    }

    /// Selects the primary key of a changed row.
    pub(super) fn select_key(&self, gid: &[u8; 16], seq: u64) -> String {
        let names = self.key.iter().map(|i| quote_name(&self.columns[*i].name));
        let names: Vec<String> = names.collect();
        format!(
            "SELECT {} FROM {} WHERE undo_gid = {} AND undo_seq = {seq} LIMIT 1",
            names.join(", "),
            self.name(),
            literal(gid)
        )
    }
}

/// Returns the range of sequence numbers of `entries`, which are sorted newest first.
pub(super) fn span(entries: &[Entry]) -> RangeInclusive<u64> {
    let seq = |e: Option<&Entry>| e.map_or(0, |e| e.seq);
    seq(entries.last())..=seq(entries.first())
}
