//! Row fingerprints: the SQL expressions that verification compares, within one engine and across engines.

use bulk::fingerprint::{digest, exact_float, is_stored_generated, part};
use catalog::CutoverSide;
use catalog::definition::{Column, TableDefinition, UniqueKey};
use catalog::external_server::Translation;
use catalog::reshard::TableMove;
use schema::translate::has_other_collation;
use sql::ident::quote_name;
use sql::json_document;
use std::sync::Arc;

/// A table's move between servers of different engines (MySQL and MariaDB).
#[derive(Debug, Clone)]
pub(crate) struct CrossEngine {
    pub translation: Arc<Translation>,
    /// True if rows are copied back to the table's original server.
    is_rollback: bool,
    /// True if rows that are distinct in a unique key at the source may be equal in it at the target.
    pub may_collide: bool,
}

impl CrossEngine {
    pub(crate) fn of(moved: &TableMove, is_rollback: bool) -> Option<CrossEngine> {
        let translation = moved.translation.clone()?;
        let before = &translation.before;
        let after = &translation.after;
        let differs = |name: &String| {
            let both = before.column(name).zip(after.column(name));
            both.is_none_or(|(b, a)| b.generated.is_some() || has_other_collation(b, a))
        };
        let may_differ = |k: &UniqueKey| !k.partial.is_empty() || k.columns.iter().any(differs);
        let may_collide = before.unique_keys.iter().any(may_differ);
        Some(CrossEngine {
            translation,
            is_rollback,
            may_collide,
        })
    }

    /// Returns an expression for a column that is comparable on both engines; `None` if the column is not
    /// compared.
    fn part(&self, column: &Column) -> Option<String> {
        let name = quote_name(&column.name);
        // Going forward, a generated column proves that both servers compute the same value. Going back, the
        // original server computes it as it always did, but without the writer's time zone, and from JSON
        // that MySQL has normalized.
        let has_json = || {
            self.translation
                .before
                .columns
                .iter()
                .any(|c| c.base_type() == "json")
        };
        if column.generated.is_some()
            && self.is_rollback
            && (!is_stored_generated(column) || has_json())
        {
            return None;
        }
        let next = self
            .translation
            .definition(CutoverSide::target(self.is_rollback))
            .column(&column.name);
        if column.base_type() != "json" && next.is_some_and(|n| n.base_type() == "json") {
            // MySQL stores the parsed document rather than its text, as it would have for the original
            // writer.
            return Some(format!("{name} IS NULL"));
        }
        Some(match column.base_type() {
            "float" | "double" => format!("IFNULL({}, 'null')", exact_float(&name)),
            _ => part(column),
        })
    }
}

/// Returns the quoted names of the stored generated columns.
pub(crate) fn stored_generated(table: &TableDefinition) -> Vec<String> {
    let columns = table.columns.iter().filter(|c| is_stored_generated(c));
    columns.map(|c| quote_name(&c.name)).collect()
}

/// Returns the select expression that reads a column for copying. MariaDB stores JSON as text. A document
/// that cannot be copied exactly arrives as its text, and verification then reports the row.
pub(crate) fn selected(column: &Column, is_cross_engine: bool) -> String {
    let name = quote_name(&column.name);
    if column.base_type() == "json" && !is_cross_engine {
        json_document::select_item(&name)
    } else {
        name
    }
}

/// Returns an expression that is equal for equal rows and almost never for different ones.
pub(crate) fn fingerprint(table: &TableDefinition, cross_engine: Option<&CrossEngine>) -> String {
    match cross_engine {
        Some(cross_engine) => digest(table.columns.iter().filter_map(|c| cross_engine.part(c))),
        None => bulk::fingerprint::of_row(table),
    }
}
