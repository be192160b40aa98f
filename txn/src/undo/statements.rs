//! The statements that undo.

use super::column;
use super::entry::{Change, Entry, Restore};
use super::name::PROVISIONAL;
use super::table::{UndoTable, literal};
use sql::ident::{quote_name, quote_qualified};
use std::ops::RangeInclusive;

/// Locks the row that says that a branch may be undone, if it is there. It does not wait: another proxy may
/// hold it until home answers.
pub(super) fn lock_branch(gid: &[u8; 16]) -> String {
    let gid = literal(gid);
    format!("SELECT 1 FROM {PROVISIONAL} WHERE gid = {gid} FOR UPDATE NOWAIT")
}

/// The latest changes of a transaction below `below`, in whatever tables, latest first.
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
    /// `kept` is the alias of the undo table, `t` that of the table.
    pub(super) fn same_row(&self) -> String {
        let same = |i: &usize| {
            let name = quote_name(&self.columns[*i].name);
            format!("t.{name} = kept.{name}")
        };
        let all: Vec<String> = self.key.iter().map(same).collect();
        all.join(" AND ")
    }

    pub(super) fn real(&self) -> String {
        quote_qualified(&self.table.database, &self.table.table)
    }

    pub(super) fn images(&self, gid: &[u8; 16], image: &str, seqs: &RangeInclusive<u64>) -> String {
        let (from, to) = (seqs.start(), seqs.end());
        format!(
            "kept.undo_gid = {} AND kept.undo_op = '{image}' AND kept.undo_seq BETWEEN {from} AND {to}",
            literal(gid)
        )
    }

    /// The image from before of the row that `kept` has after an update.
    fn join_before(&self) -> String {
        format!(
            "{} AS old ON old.undo_gid = kept.undo_gid AND old.undo_seq = kept.undo_seq \
             AND old.undo_op = 'before'",
            self.name()
        )
    }

    /// How the rows of some changes stand, latest first; they are locked from then on.
    pub(super) fn inspect(
        &self,
        gid: &[u8; 16],
        change: Change,
        seqs: &RangeInclusive<u64>,
    ) -> String {
        let fate = |c| {
            let as_left = column::same(c, "t", "kept");
            let name = quote_name(&c.name);
            let null = ["t", "old", "kept"].map(|row| format!("{row}.{name} IS NULL"));
            let null = null.join(" OR ");
            match change {
                // What a trigger has assigned since may follow from any column, the transaction's too: every
                // later change of the row is in the way, and none is an amount.
                Change::Update if self.is_assigned_by_updates() => format!(
                    "IF({}, IF({as_left}, '=', 'b'), IF({as_left}, 'l', 'n'))",
                    column::same(c, "old", "kept")
                ),
                Change::Update => format!(
                    "IF({}, '=', IF({as_left}, 'l', IF({null}, 'n', 'c')))",
                    column::same(c, "old", "kept")
                ),
                Change::Insert | Change::Delete => format!("IF({as_left}, 'l', 'c')"),
            }
        };
        let fates: Vec<String> = self.columns.iter().map(fate).collect();
        let before = match change {
            Change::Update => format!(" JOIN {}", self.join_before()),
            Change::Insert | Change::Delete => String::new(),
        };
        let first = self.key.first().map(|i| self.columns[*i].name.as_str());
        format!(
            "SELECT kept.undo_seq, kept.undo_relative, IF(t.{} IS NULL, NULL, CONCAT({})) \
             FROM {} AS kept{before} LEFT JOIN {} AS t ON {} WHERE {} ORDER BY kept.undo_seq DESC FOR UPDATE",
            quote_name(first.unwrap_or_default()),
            fates.join(", "),
            self.name(),
            self.real(),
            self.same_row(),
            self.images(gid, change.image(), seqs)
        )
    }

    /// Rows that would go or change with rows that were inserted; `None` if there can be none. These are
    /// locked by then: no more can come.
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
                self.images(gid, "insert", seqs),
                refers.join(" OR ")
            )
        })
    }

    /// Deletes rows that were inserted.
    pub(super) fn delete_again(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        format!(
            "DELETE t FROM {} AS kept STRAIGHT_JOIN {} AS t ON {} WHERE {}",
            self.name(),
            self.real(),
            self.same_row(),
            self.images(gid, "insert", seqs)
        )
    }

    /// Inserts rows that were deleted.
    pub(super) fn insert_again(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        let stored = self.columns.iter().filter(|c| c.generated.is_none());
        let names: Vec<String> = stored.map(|c| quote_name(&c.name)).collect();
        let values: Vec<String> = names.iter().map(|n| format!("kept.{n}")).collect();
        format!(
            "INSERT INTO {} ({}) SELECT {} FROM {} AS kept WHERE {} ORDER BY kept.undo_seq DESC",
            self.real(),
            names.join(", "),
            values.join(", "),
            self.name(),
            self.images(gid, "delete", seqs)
        )
    }

    /// Takes changes of some columns back; `None` if there are none.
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
                // Named, or the server would set it to now.
                Restore::Keep if c.on_update.is_some() => format!("t.{name}"),
                Restore::Keep => return None,
                Restore::Before => format!("old.{name}"),
                Restore::Amount => column::without_change(c, ["t", "old", "kept"])?,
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
            self.real(),
            self.same_row(),
            set.join(", "),
            self.images(gid, "after", seqs)
        ))
    }

    /// The primary key of a changed row.
    pub(super) fn show(&self, gid: &[u8; 16], seq: u64) -> String {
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

/// The seqs from the last of some entries to the first: latest come first.
pub(super) fn span(entries: &[Entry]) -> RangeInclusive<u64> {
    let seq = |e: Option<&Entry>| e.map_or(0, |e| e.seq);
    seq(entries.last())..=seq(entries.first())
}
