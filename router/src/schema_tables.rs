//! Corrects a shard's information_schema. A query reads derived tables instead, which sum the sizes of
//! sharded tables, omit the tables of global indexes, and add the foreign keys that only the catalog has.

use crate::analyze::information_schema::{NameFilter, SchemaLookup};
use crate::args::Args;
use crate::table_sizes::{self, SIZE_COLUMNS, TotalSizes};
use crate::undo_trigger_filter::in_place_of;
use catalog::definition::{Action, ForeignKey};
use catalog::global_index::{INDEX_TABLE_PREFIX, is_index_table};
use catalog::{Catalog, TableName};
use sql::ident::{quote_name, spelling_of};
use sql::splice::Splices;
use sql::{Flavor, Token};

/// The tables that have rows about index tables.
const WITH_INDEX_TABLES: [&str; 8] = [
    "TABLES",
    "COLUMNS",
    "STATISTICS",
    "PARTITIONS",
    "KEY_COLUMN_USAGE",
    "TABLE_CONSTRAINTS",
    "TABLES_EXTENSIONS",
    "COLUMNS_EXTENSIONS",
];

/// The tables that list foreign keys, each with the column by which a server looks up a database.
const WITH_FOREIGN_KEYS: [(&str, &str); 3] = [
    ("KEY_COLUMN_USAGE", "TABLE_SCHEMA"),
    ("TABLE_CONSTRAINTS", "TABLE_SCHEMA"),
    ("REFERENTIAL_CONSTRAINTS", "CONSTRAINT_SCHEMA"),
];

/// The corrections that one query needs in one information_schema table.
#[derive(Debug, Clone)]
pub struct SchemaTableEdit {
    /// The name of the information_schema table.
    pub table: &'static str,
    /// The sharded tables whose sizes the query may show.
    pub sized: Vec<TableName>,
    /// The sizes of those tables, to be read from their shards.
    pub totals: TotalSizes,
    /// All columns of the information_schema table, to be read from a shard.
    pub columns: Vec<String>,
    hides_index_tables: bool,
    keys: Vec<UnenforcedKey>,
    filter: NameFilter,
}

/// A foreign key that no shard lists.
#[derive(Debug, Clone)]
struct UnenforcedKey {
    child: TableName,
    key: ForeignKey,
    /// The name of the parent's unique key.
    referenced_key: Option<String>,
}

/// Returns the corrections that can affect a query's result. Most queries need none.
pub(crate) fn edits(
    lookup: &SchemaLookup,
    catalog: &Catalog,
    args: &Args<'_>,
) -> Vec<SchemaTableEdit> {
    let names = Vec::from_iter(
        args.tokens
            .iter()
            .filter_map(|t| spelling_of(args.text, *t)),
    );
    let is_named = |table: &&str| names.iter().any(|name| name.eq_ignore_ascii_case(table));
    let edit = |table: &'static str| {
        let filter = lookup.filter_on(table, args)?;
        let admitted = || catalog.tables.values().filter(|t| filter.admits(&t.name));
        let shows_sizes = table_sizes::partition_expression(table).is_some()
            && table_sizes::may_be_shown(args.text, args.tokens);
        let sized = admitted().filter(|t| shows_sizes && t.sharding().is_some());
        let sized = Vec::from_iter(sized.map(|t| t.name.clone()));
        let hides_index_tables =
            WITH_INDEX_TABLES.contains(&table) && admitted().any(|t| is_index_table(&t.name.table));
        let lists_keys = WITH_FOREIGN_KEYS.iter().any(|(name, _)| *name == table);
        let keys = catalog.unenforced_keys();
        let keys = keys.filter(|(child, _)| lists_keys && filter.admits(&child.name));
        let keys =
            Vec::from_iter(keys.map(|(child, key)| UnenforcedKey::of(catalog, &child.name, key)));
        let is_needed = hides_index_tables || !sized.is_empty() || !keys.is_empty();
        is_needed.then_some(SchemaTableEdit {
            table,
            sized,
            totals: TotalSizes::new(),
            columns: Vec::new(),
            hides_index_tables,
            keys,
            filter,
        })
    };
    let tables = WITH_INDEX_TABLES
        .into_iter()
        .chain(["REFERENTIAL_CONSTRAINTS"]);
    tables.filter(is_named).filter_map(edit).collect()
}

/// Rewrites a query to read the corrected tables.
pub fn rewrite(
    (database, flavor): (Option<&str>, Flavor),
    (text, tokens): (&[u8], &[Token]),
    edits: &[SchemaTableEdit],
) -> Vec<u8> {
    // MariaDB names a result column as the query spells it, except for columns of a derived table.
    let names = tokens.iter().filter_map(|t| spelling_of(text, *t));
    let keeps_spelling = flavor.mariadb && !table_sizes::has_star(text, tokens);
    let written: Vec<String> = names.filter(|_| keeps_spelling).collect();
    let mut splices = Splices::default();
    for edit in edits {
        let query = edit.query(&written, flavor);
        for (range, with) in in_place_of((edit.table, &query), database, text, tokens) {
            splices.replace(range, with);
        }
    }
    splices.keep_column_names(text, tokens);
    splices.apply(text)
}

impl SchemaTableEdit {
    /// Omits the added rows about databases that the user may not see.
    pub fn restrict_to(&mut self, is_visible: impl Fn(&catalog::TableName) -> bool) {
        self.keys.retain(|key| is_visible(&key.child));
    }

    fn query(&self, written: &[String], flavor: Flavor) -> String {
        let partition =
            table_sizes::partition_expression(self.table).filter(|_| !self.totals.is_empty());
        let item = |column: &String| {
            let name = written.iter().find(|n| n.eq_ignore_ascii_case(column));
            let size = SIZE_COLUMNS.iter().position(|c| c.0 == column);
            let value = match size.zip(partition) {
                Some((size, partition)) => table_sizes::total(size, partition, &self.totals),
                None => quote_name(column),
            };
            format!("{value} AS {}", quote_name(name.unwrap_or(column)))
        };
        let items = Vec::from_iter(self.columns.iter().map(item)).join(", ");
        let mut query = format!("(SELECT {items} FROM information_schema.{}", self.table);
        for (n, condition) in self.conditions().iter().enumerate() {
            query += &format!(" {} {condition}", if n == 0 { "WHERE" } else { "AND" });
        }
        for key in &self.keys {
            let per_column = self.table == "KEY_COLUMN_USAGE";
            for position in 0..if per_column { key.key.columns.len() } else { 1 } {
                let values = self.columns.iter().map(|c| key.value(c, position, flavor));
                query += &format!(" UNION ALL SELECT {}", Vec::from_iter(values).join(", "));
            }
        }
        query + ")"
    }

    fn conditions(&self) -> Vec<String> {
        let mut conditions = Vec::new();
        if self.hides_index_tables {
            let length = INDEX_TABLE_PREFIX.len();
            conditions.push(format!(
                "LEFT(TABLE_NAME, {length}) <> '{INDEX_TABLE_PREFIX}'"
            ));
        }
        // A union is not merged into the query, so without the query's filters MariaDB would open all tables.
        let listing = WITH_FOREIGN_KEYS
            .iter()
            .find(|(name, _)| *name == self.table);
        if let Some((_, database)) = listing.filter(|_| !self.keys.is_empty()) {
            let NameFilter { databases, tables } = &self.filter;
            for (column, names) in [(*database, databases), ("TABLE_NAME", tables)] {
                let mut names = Vec::from_iter(names.iter().flatten().map(|name| literal(name)));
                names.dedup();
                if !names.is_empty() {
                    conditions.push(format!("{column} IN ({})", names.join(", ")));
                }
            }
        }
        conditions
    }
}

impl UnenforcedKey {
    fn of(catalog: &Catalog, child: &TableName, key: &ForeignKey) -> Self {
        let parent = catalog.tables.get(&key.table);
        let mut unique = parent.iter().flat_map(|p| &p.definition.unique_keys);
        let referenced = unique.find(|k| k.columns.starts_with(&key.referred));
        Self {
            child: child.clone(),
            key: key.clone(),
            referenced_key: referenced.map(|k| k.name.clone()),
        }
    }

    /// Returns the SQL value of a column of information_schema, for the key's column at `position`.
    fn value(&self, column: &str, position: usize, flavor: Flavor) -> String {
        let key = &self.key;
        let rule = |action: Action| match action {
            Action::Restrict if !flavor.mariadb => literal("NO ACTION"),
            _ => literal(&action.to_string()),
        };
        let text = match column {
            "ORDINAL_POSITION" | "POSITION_IN_UNIQUE_CONSTRAINT" => {
                return (position + 1).to_string();
            }
            "UPDATE_RULE" => return rule(key.on_update),
            "DELETE_RULE" => return rule(key.on_delete),
            "CONSTRAINT_CATALOG" | "TABLE_CATALOG" | "UNIQUE_CONSTRAINT_CATALOG" => Some("def"),
            "CONSTRAINT_SCHEMA" | "TABLE_SCHEMA" => Some(self.child.database.as_str()),
            "TABLE_NAME" => Some(self.child.table.as_str()),
            "CONSTRAINT_NAME" => Some(key.name.as_str()),
            "CONSTRAINT_TYPE" => Some("FOREIGN KEY"),
            "ENFORCED" => Some("NO"),
            "MATCH_OPTION" => Some("NONE"),
            "COLUMN_NAME" => key.columns.get(position).map(String::as_str),
            "REFERENCED_TABLE_SCHEMA" | "UNIQUE_CONSTRAINT_SCHEMA" => {
                Some(key.table.database.as_str())
            }
            "REFERENCED_TABLE_NAME" => Some(key.table.table.as_str()),
            "REFERENCED_COLUMN_NAME" => key.referred.get(position).map(String::as_str),
            "UNIQUE_CONSTRAINT_NAME" => self.referenced_key.as_deref(),
            _ => None,
        };
        text.map_or_else(|| "NULL".to_string(), literal)
    }
}

/// Formats a string independently of the session's character set and sql_mode.
fn literal(text: &str) -> String {
    let hex = Vec::from_iter(text.bytes().map(|byte| format!("{byte:02X}")));
    format!("_utf8mb4 X'{}'", hex.concat())
}
