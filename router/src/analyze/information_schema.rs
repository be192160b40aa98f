//! Routes information_schema queries. Each shard's information_schema describes only the objects on that
//! shard, so a query runs on a shard that has every object it may ask about, or is refused.

use crate::analyze::Analysis;
use crate::analyze::instance::{Relation, TableInstanceId};
use crate::analyze::key_constraints::Domain;
use crate::parse::value_source::ValueSource;
use catalog::ShardId;

/// An information_schema table whose rows describe schema objects.
#[derive(Debug, PartialEq, Eq)]
pub struct ObjectTable {
    /// The table name.
    pub name: &'static str,
    /// The column that holds the table name; `None` for routines and events.
    pub(crate) table: Option<&'static str>,
    /// The columns that hold the database name.
    pub(crate) databases: &'static [&'static str],
}

impl ObjectTable {
    /// The columns that hold object names, starting with the table name column if there is one.
    pub fn columns(&self) -> impl Iterator<Item = &'static str> {
        self.table.into_iter().chain(self.databases.iter().copied())
    }
}

const fn about_tables(name: &'static str, databases: &'static [&'static str]) -> ObjectTable {
    ObjectTable {
        name,
        table: Some("TABLE_NAME"),
        databases,
    }
}

const fn about_routines(name: &'static str, databases: &'static [&'static str]) -> ObjectTable {
    ObjectTable {
        name,
        table: None,
        databases,
    }
}

static OBJECT_TABLES: [ObjectTable; 17] = [
    about_tables("TABLES", &["TABLE_SCHEMA"]),
    about_tables("COLUMNS", &["TABLE_SCHEMA"]),
    about_tables("STATISTICS", &["TABLE_SCHEMA", "INDEX_SCHEMA"]),
    about_tables("PARTITIONS", &["TABLE_SCHEMA"]),
    about_tables("VIEWS", &["TABLE_SCHEMA"]),
    about_tables("KEY_COLUMN_USAGE", &["TABLE_SCHEMA", "CONSTRAINT_SCHEMA"]),
    about_tables("TABLE_CONSTRAINTS", &["TABLE_SCHEMA", "CONSTRAINT_SCHEMA"]),
    about_tables("REFERENTIAL_CONSTRAINTS", &["CONSTRAINT_SCHEMA"]),
    about_tables("CHECK_CONSTRAINTS", &["CONSTRAINT_SCHEMA"]),
    ObjectTable {
        name: "TRIGGERS",
        table: Some("EVENT_OBJECT_TABLE"),
        databases: &["TRIGGER_SCHEMA", "EVENT_OBJECT_SCHEMA"],
    },
    about_tables("TABLES_EXTENSIONS", &["TABLE_SCHEMA"]),
    about_tables("COLUMNS_EXTENSIONS", &["TABLE_SCHEMA"]),
    ObjectTable {
        name: "VIEW_TABLE_USAGE",
        table: Some("VIEW_NAME"),
        databases: &["VIEW_SCHEMA"],
    },
    about_tables("PERIODS", &["TABLE_SCHEMA"]),
    about_routines("ROUTINES", &["ROUTINE_SCHEMA"]),
    about_routines("PARAMETERS", &["SPECIFIC_SCHEMA"]),
    about_routines("EVENTS", &["EVENT_SCHEMA"]),
];

/// The information_schema table with this name, if its rows describe schema objects.
pub(super) fn object_table(name: &str) -> Option<&'static ObjectTable> {
    OBJECT_TABLES
        .iter()
        .find(|t| t.name.eq_ignore_ascii_case(name))
}

/// The objects that a statement may look up in information_schema.
#[derive(Debug, Clone)]
pub struct SchemaLookup {
    pub(crate) parts: Vec<TableFilter>,
    /// The current database.
    pub(crate) database: Option<String>,
    /// The shard that the statement's other tables require.
    pub(crate) within: Option<ShardId>,
}

/// One reference to an information_schema table with its name filters; `None` means unfiltered.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableFilter {
    pub(crate) databases: Option<Vec<ValueSource>>,
    pub(crate) tables: Option<Vec<ValueSource>>,
    /// The table lists routines or events, which are stored on their database's default shard.
    pub(crate) routines: bool,
    /// The name of the table; `None` if it may be any.
    pub(crate) name: Option<&'static str>,
}

/// The objects that a statement may select from one information_schema table; `None` means all.
#[derive(Debug, Clone)]
pub(crate) struct NameFilter {
    pub databases: Option<Vec<String>>,
    pub tables: Option<Vec<String>>,
}

impl SchemaLookup {
    /// Determines which objects a statement looks up in information_schema; `None` if it looks up none.
    /// Without an analysis, all objects are assumed.
    pub(crate) fn of(
        database: Option<&str>,
        analysis: Option<&Analysis<'_>>,
    ) -> Option<SchemaLookup> {
        let parts = match analysis.filter(|a| a.is_understood) {
            Some(a) => (0..a.instances.len())
                .filter_map(|i| table_filter(a, i))
                .collect(),
            None => everything(),
        };
        (!parts.is_empty()).then(|| SchemaLookup {
            parts,
            database: database.map(str::to_string),
            within: None,
        })
    }

    /// Restricts the lookup to the shard that the statement already requires, if any.
    pub(crate) fn within(self, within: Option<ShardId>) -> SchemaLookup {
        SchemaLookup { within, ..self }
    }

    /// True if the shard depends on the current database at execution time.
    pub fn depends_on_database(&self) -> bool {
        let sources = |list: &Option<Vec<ValueSource>>| {
            list.iter().flatten().any(|s| *s == ValueSource::Database)
        };
        self.parts
            .iter()
            .any(|p| sources(&p.databases) || sources(&p.tables))
    }
}

/// Unfiltered references to all tables and all routines of all databases.
fn everything() -> Vec<TableFilter> {
    [false, true]
        .map(|routines| TableFilter {
            routines,
            ..TableFilter::default()
        })
        .to_vec()
}

/// The name filters on an instance, if it is an information_schema table that describes objects.
fn table_filter(analysis: &Analysis<'_>, id: TableInstanceId) -> Option<TableFilter> {
    let Relation::InformationSchema(Some(o)) = &analysis.instances[id].relation else {
        return None;
    };
    let points = |k: usize| match analysis.constraints.columns.get(&(id, k)) {
        Some(Domain::Points(p)) => Some(p.clone()),
        _ => {
            let keys = analysis.constraints.tuples.get(&id)?;
            keys.iter().map(|key| key.get(k).copied()).collect()
        }
    };
    let is_about_tables = o.table.is_some();
    let mut databases = usize::from(is_about_tables)..o.columns().count();
    Some(TableFilter {
        databases: databases.find_map(points),
        tables: if is_about_tables { points(0) } else { None },
        routines: !is_about_tables,
        name: Some(o.name),
    })
}
