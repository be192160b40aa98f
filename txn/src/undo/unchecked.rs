//! Takes a change back without the checks that refuse it (decision 53). Rows need not have passed them before
//! the transaction, or between its statements: sessions can switch them off.

use super::column;
use super::table::{UndoTable, literal};
use catalog::TableName;
use catalog::definition::ForeignKey;
use sql::ident::{quote_name, quote_qualified, quote_string};
use std::ops::RangeInclusive;

/// The sql_mode of connections that undo, but not strict.
pub(super) const NOT_STRICT: &str = "'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO'";
/// Refusals by a foreign key.
pub(super) const OF_KEYS: [u16; 4] = [1216, 1217, 1451, 1452];
/// Refusals by a CHECK, and by strict mode of what a generated column comes to.
pub(super) const OF_VALUES: [u16; 8] = [1264, 1265, 1292, 1365, 1366, 1406, 3819, 4025];

/// A statement that takes changes back.
#[derive(Debug)]
pub(super) struct Reversal {
    sql: String,
    /// How many, the latest of those that are due.
    pub(super) count: usize,
    /// It subtracts an amount.
    pub(super) by_amount: bool,
    /// Foreign keys neither refuse it nor cascade.
    pub(super) without_keys: bool,
    /// Its values are not checked.
    pub(super) without_values: bool,
}

impl Reversal {
    /// With all checks.
    pub(super) fn new(sql: String, count: usize, by_amount: bool) -> Reversal {
        Reversal {
            sql,
            count,
            by_amount,
            without_keys: false,
            without_values: false,
        }
    }

    pub(super) fn statement(&self) -> String {
        let not_strict = format!("sql_mode = {NOT_STRICT}");
        let settings = [
            (self.without_keys, "foreign_key_checks = 0"),
            (self.without_values, "check_constraint_checks = 0"),
            // Images fit their columns; a difference may not, and must not be cut to size.
            (self.without_values && !self.by_amount, &not_strict),
        ];
        let settings: Vec<&str> = settings.iter().filter(|s| s.0).map(|s| s.1).collect();
        match settings.is_empty() {
            true => self.sql.clone(),
            false => format!("SET STATEMENT {} FOR {}", settings.join(", "), self.sql),
        }
    }
}

/// A foreign key from or to a table with images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeyEnds {
    pub(super) name: String,
    /// The two tables, as statements write them.
    pub(super) child: String,
    pub(super) parent: String,
    /// Columns of the child, and those that they refer to.
    pub(super) columns: Vec<(String, String)>,
}

impl KeyEnds {
    pub(super) fn of(child: &TableName, key: &ForeignKey) -> KeyEnds {
        let columns = key.columns.iter().cloned();
        KeyEnds {
            name: key.name.clone(),
            child: quote_qualified(&child.database, &child.table),
            parent: quote_qualified(&key.table.database, &key.table.table),
            columns: columns.zip(key.referred.iter().cloned()).collect(),
        }
    }

    /// A condition: these columns of the image `kept` have a value with children and without a parent.
    fn has_orphans(&self, values: &[&String]) -> String {
        let row = |table: &str, columns: Vec<&String>| {
            let same = columns.iter().zip(values);
            let same = same.map(|(c, v)| format!("r.{} = kept.{}", quote_name(c), quote_name(v)));
            let same = same.collect::<Vec<_>>().join(" AND ");
            format!("(SELECT 1 FROM {table} AS r WHERE {same} LIMIT 1 LOCK IN SHARE MODE)")
        };
        format!(
            "{} IS NULL AND {} IS NOT NULL",
            row(&self.parent, self.referred()),
            row(&self.child, self.referring())
        )
    }

    fn referring(&self) -> Vec<&String> {
        self.columns.iter().map(|(own, _)| own).collect()
    }

    fn referred(&self) -> Vec<&String> {
        self.columns.iter().map(|(_, referred)| referred).collect()
    }
}

impl UndoTable {
    /// Returns a row if no column has changed since an update: its undo leaves what was there before.
    pub(super) fn is_as_left(&self, gid: &[u8; 16], seq: u64) -> String {
        let same = self.columns.iter().map(|c| column::same(c, "t", "kept"));
        format!(
            "SELECT 1 FROM {} AS kept STRAIGHT_JOIN {} AS t ON {} WHERE {} AND {}",
            self.name(),
            self.real(),
            self.same_row(),
            self.images(gid, "after", &(seq..=seq)),
            same.collect::<Vec<_>>().join(" AND ")
        )
    }

    /// When all is undone: one of these changes that has left rows without a parent, and the foreign key.
    pub(super) fn orphans(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        let is_kept = |name: &&String| {
            let mut columns = self.columns.iter();
            columns.any(|c| c.name.eq_ignore_ascii_case(name))
        };
        let case = |key: &KeyEnds, images: &str, values: Vec<&String>| {
            let has_orphans = match values.iter().all(is_kept) {
                true => key.has_orphans(&values),
                // Images have no generated columns: a person has to check.
                false => "TRUE".to_string(),
            };
            let name = quote_string(&key.name, false);
            format!("WHEN kept.undo_op IN ({images}) AND {has_orphans} THEN {name} ")
        };
        let (parents, children) = (self.parents.iter(), self.children.iter());
        let put_back = parents.map(|k| case(k, "'delete', 'before'", k.referring()));
        let taken_away = children.map(|k| case(k, "'insert', 'after'", k.referred()));
        format!(
            "SELECT kept.undo_seq, CASE WHEN FALSE THEN NULL {}END AS broken FROM {} AS kept \
             WHERE kept.undo_gid = {} AND kept.undo_seq BETWEEN {} AND {} HAVING broken IS NOT NULL LIMIT 1",
            put_back.chain(taken_away).collect::<String>(),
            self.name(),
            literal(gid),
            seqs.start(),
            seqs.end()
        )
    }
}
