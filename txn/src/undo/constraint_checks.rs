//! Reverts a change without the constraint checks that reject it (docs/decisions/undo-log.md). Sessions can
//! disable these checks, so rows may have violated them before the transaction or between its statements.

use super::column;
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::ForeignKey;
use errors::number::{
    ER_CHECK_CONSTRAINT_VIOLATED, ER_CONSTRAINT_FAILED, ER_DATA_TOO_LONG, ER_DIVISION_BY_ZERO,
    ER_NO_REFERENCED_ROW, ER_NO_REFERENCED_ROW_2, ER_ROW_IS_REFERENCED, ER_ROW_IS_REFERENCED_2,
    ER_TRUNCATED_WRONG_VALUE, ER_TRUNCATED_WRONG_VALUE_FOR_FIELD, ER_WARN_DATA_OUT_OF_RANGE,
    WARN_DATA_TRUNCATED,
};
use sql::literal::{hex_bytes, quote_string};
use std::ops::RangeInclusive;

/// The `sql_mode` of undo connections, without strict mode.
const NOT_STRICT: &str = "'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO'";
/// Foreign key errors.
pub(super) const FOREIGN_KEY_ERRORS: [u16; 4] = [
    ER_NO_REFERENCED_ROW,
    ER_ROW_IS_REFERENCED,
    ER_ROW_IS_REFERENCED_2,
    ER_NO_REFERENCED_ROW_2,
];
/// Errors of CHECK constraints, and of strict mode for the value of a generated column.
pub(super) const VALUE_ERRORS: [u16; 8] = [
    ER_WARN_DATA_OUT_OF_RANGE,
    WARN_DATA_TRUNCATED,
    ER_TRUNCATED_WRONG_VALUE,
    ER_DIVISION_BY_ZERO,
    ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
    ER_DATA_TOO_LONG,
    ER_CHECK_CONSTRAINT_VIOLATED,
    ER_CONSTRAINT_FAILED,
];

/// A statement that reverts changes.
#[derive(Debug)]
pub(super) struct Reversal {
    sql: String,
    /// Number of changes reverted, counted from the newest pending one.
    pub(super) count: usize,
    /// True if the statement subtracts a delta.
    pub(super) by_delta: bool,
    /// Run without foreign key checks and cascades.
    pub(super) without_keys: bool,
    /// Run without value checks.
    pub(super) without_values: bool,
}

impl Reversal {
    /// Creates a reversal with all checks enabled.
    pub(super) fn new(sql: String, count: usize) -> Reversal {
        Reversal {
            sql,
            count,
            by_delta: false,
            without_keys: false,
            without_values: false,
        }
    }

    pub(super) fn statement(&self) -> String {
        let not_strict = format!("sql_mode = {NOT_STRICT}");
        let settings = [
            (self.without_keys, "foreign_key_checks = 0"),
            (self.without_values, "check_constraint_checks = 0"),
            // Row images fit their columns, but the result of a delta may not, and must not be clamped.
            (self.without_values && !self.by_delta, &not_strict),
        ];
        let settings: Vec<&str> = settings.iter().filter(|s| s.0).map(|s| s.1).collect();
        if settings.is_empty() {
            self.sql.clone()
        } else {
            format!("SET STATEMENT {} FOR {}", settings.join(", "), self.sql)
        }
    }
}

/// SQL condition: the value of these columns in the image `kept` has children but no parent.
fn has_orphans(child: &TableName, key: &ForeignKey, values: &[String]) -> String {
    let row = |table: &TableName, columns| {
        let same = column::pairs_equal("r", columns, "kept", values);
        format!(
            "(SELECT 1 FROM {} AS r WHERE {same} LIMIT 1 LOCK IN SHARE MODE)",
            table.quoted()
        )
    };
    format!(
        "{} IS NULL AND {} IS NOT NULL",
        row(&key.table, &key.referred),
        row(child, &key.columns)
    )
}

impl UndoTable {
    /// A query that returns a row if no column has changed since an update, so that its undo restores exactly
    /// the previous row.
    pub(super) fn is_as_written(&self, gid: &[u8; 16], seq: u64) -> String {
        format!(
            "SELECT 1 FROM {} AS kept STRAIGHT_JOIN {} AS t ON {} WHERE {} AND {}",
            self.name(),
            self.table.quoted(),
            self.same_row(),
            self.image_filter(gid, "after", &(seq..=seq)),
            column::all_same(self.columns.iter(), "t", "kept")
        )
    }

    /// A query, run after all changes are reverted, for one change in `seqs` that has left rows without a
    /// parent, and the violated foreign key.
    pub(super) fn orphans(&self, gid: &[u8; 16], seqs: &RangeInclusive<u64>) -> String {
        let is_kept = |name: &String| {
            let mut columns = self.columns.iter();
            columns.any(|c| c.name.eq_ignore_ascii_case(name))
        };
        let case = |child, key: &ForeignKey, image_filter: &str, values: &[String]| {
            let has_orphans = if values.iter().all(is_kept) {
                has_orphans(child, key, values)
            } else {
                // Generated columns are not logged, so an operator has to check.
                "TRUE".to_string()
            };
            let name = quote_string(&key.name);
            format!("WHEN kept.undo_op IN ({image_filter}) AND {has_orphans} THEN {name} ")
        };
        let parents = self.definition.foreign_keys.iter();
        let put_back =
            parents.map(|key| case(&self.table, key, "'delete', 'before'", &key.columns));
        let children = self.children.iter();
        let taken_away =
            children.map(|c| case(&c.child, &c.key, "'insert', 'after'", &c.key.referred));
        format!(
            "SELECT kept.undo_seq, CASE WHEN FALSE THEN NULL {}END AS broken FROM {} AS kept \
             WHERE kept.undo_gid = {} AND kept.undo_seq BETWEEN {} AND {} HAVING broken IS NOT NULL LIMIT 1",
            put_back.chain(taken_away).collect::<String>(),
            self.name(),
            hex_bytes(gid),
            seqs.start(),
            seqs.end()
        )
    }
}
