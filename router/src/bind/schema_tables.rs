//! Corrects a shard's information_schema. A query reads derived tables instead, which sum the sizes of
//! sharded tables, omit the tables of global indexes, and add the foreign keys that only the catalog has.

use crate::Refusal;
use crate::analyze::information_schema::{NameFilter, SchemaLookup, TableFilter};
use crate::analyze::system_tables::table_sizes::{self, SIZE_COLUMNS, TotalSizes};
use crate::analyze::system_tables::undo_trigger_filter::in_place_of;
use crate::bind::args::Args;
use crate::parse::value_source::ValueSource;
use catalog::definition::{Action, ForeignKey};
use catalog::global_index::{INDEX_TABLE_PREFIX, is_index_table};
use catalog::{Capability, Catalog, Placement, ShardId, TableName};
use errors::ReadError;
use sql::ident::{quote_name, spelling_of};
use sql::literal::hex_utf8;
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
    database: Option<&str>,
    flavor: Flavor,
    text: &[u8],
    tokens: &[Token],
    edits: &[SchemaTableEdit],
) -> Vec<u8> {
    // MariaDB names a result column as the query spells it, except for columns of a derived table.
    let names = tokens.iter().filter_map(|t| spelling_of(text, *t));
    let keeps_spelling = flavor.mariadb && !table_sizes::has_star(text, tokens);
    let written: Vec<String> = names.filter(|_| keeps_spelling).collect();
    let mut splices = Splices::default();
    for edit in edits {
        let query = edit.query(&written, flavor);
        for (range, with) in in_place_of(edit.table, &query, database, text, tokens) {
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
                let mut names = Vec::from_iter(names.iter().flatten().map(hex_utf8));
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
            Action::Restrict if !flavor.mariadb => hex_utf8("NO ACTION"),
            _ => hex_utf8(action.to_string()),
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
        text.map_or_else(|| "NULL".to_string(), hex_utf8)
    }
}

impl NameFilter {
    /// True if the statement may select rows about the table.
    pub(crate) fn admits(&self, name: &TableName) -> bool {
        is_among(&name.database, self.databases.as_deref())
            && is_among(&name.table, self.tables.as_deref())
    }
}

impl SchemaLookup {
    /// Chooses a shard that has all objects selected by these values; returns a refusal if there is none.
    pub fn shard(&self, catalog: &Catalog, args: &Args<'_>) -> Result<ShardId, Refusal> {
        let mut candidates = catalog.shards_with(Capability::SystemTables);
        let mut prefer = self.database.clone();
        for table_filter in &self.parts {
            let databases = self.texts(table_filter.databases.as_deref(), args);
            let tables = self.texts(table_filter.tables.as_deref(), args);
            if let Some([one]) = databases.as_deref() {
                prefer = Some(one.clone());
            }
            if table_filter.routines {
                narrow_to_databases(catalog, databases.as_deref(), &mut candidates)?;
            } else {
                narrow_to_tables(
                    catalog,
                    databases.as_deref(),
                    tables.as_deref(),
                    &mut candidates,
                )?;
            }
        }
        let fitting = match self.within {
            Some(s) => candidates.contains(&s).then_some(s),
            None => catalog
                .default_shard(prefer.as_deref())
                .filter(|s| candidates.contains(s))
                .or_else(|| candidates.first().copied()),
        };
        fitting
            .ok_or_else(|| split_error("the statement's other tables", "the objects it looks up"))
    }

    /// Combines the filters of all references to the information_schema table `name`; `None` if there are
    /// no such references.
    pub(crate) fn filter_on(&self, name: &str, args: &Args<'_>) -> Option<NameFilter> {
        let reads = |p: &&TableFilter| !p.routines && p.name.is_none_or(|own| own == name);
        let parts = Vec::from_iter(self.parts.iter().filter(reads));
        let names = |of: fn(&TableFilter) -> Option<&[ValueSource]>| {
            let lists = parts.iter().map(|p| self.texts(of(p), args));
            Some(lists.collect::<Option<Vec<_>>>()?.concat())
        };
        (!parts.is_empty()).then(|| NameFilter {
            databases: names(|p| p.databases.as_deref()),
            tables: names(|p| p.tables.as_deref()),
        })
    }

    /// The values as object names; `None` if any is not a plain ASCII string.
    fn texts(&self, sources: Option<&[ValueSource]>, args: &Args<'_>) -> Option<Vec<String>> {
        sources?.iter().map(|s| self.text(*s, args)).collect()
    }

    fn text(&self, source: ValueSource, args: &Args<'_>) -> Option<String> {
        let bytes = match source {
            ValueSource::Database => return Some(self.database.clone().unwrap_or_default()),
            _ => args.string_of(source)?.into_owned(),
        };
        // The server's collation ignores accents and trailing spaces.
        let text = String::from_utf8(bytes).ok().filter(|t| t.is_ascii())?;
        Some(text.trim_end().to_string())
    }
}

fn is_among(name: &str, list: Option<&[String]>) -> bool {
    list.is_none_or(|l| l.iter().any(|n| n.eq_ignore_ascii_case(name)))
}

fn narrow_to_databases(
    catalog: &Catalog,
    wanted: Option<&[String]>,
    candidates: &mut Vec<ShardId>,
) -> Result<(), Refusal> {
    let mut last = "";
    for (name, database) in catalog
        .databases
        .iter()
        .filter(|(n, _)| is_among(n, wanted))
    {
        candidates.retain(|s| *s == catalog.describing_shard(database.default_shard));
        if candidates.is_empty() {
            return Err(split_error(last, name));
        }
        last = name;
    }
    Ok(())
}

fn narrow_to_tables(
    catalog: &Catalog,
    databases: Option<&[String]>,
    tables: Option<&[String]>,
    candidates: &mut Vec<ShardId>,
) -> Result<(), Refusal> {
    let mut last: Option<&TableName> = None;
    for (name, table) in catalog.tables.iter() {
        let is_served = catalog.external_server_of(&table.placement).is_none();
        if !is_served || !is_among(&name.database, databases) || !is_among(&name.table, tables) {
            continue;
        }
        let before = candidates.len();
        match &table.placement {
            Placement::Single(s) | Placement::View(s) => {
                candidates.retain(|l| *l == catalog.describing_shard(*s))
            }
            Placement::Sharded(sharding) => {
                let has = sharding.shards();
                candidates.retain(|l| has.iter().any(|s| catalog.describing_shard(*s) == *l));
            }
            Placement::Reference => {}
        }
        if candidates.is_empty() {
            let other = last.map_or_else(|| "the other objects".to_string(), TableName::to_string);
            return Err(split_error(&other, &name.to_string()));
        }
        if candidates.len() < before {
            last = Some(name);
        }
    }
    Ok(())
}

fn split_error(one: &str, other: &str) -> Refusal {
    let one = one.to_string();
    let other = other.to_string();
    ReadError::InformationSchemaSplit { one, other }.into()
}
