//! Routes information_schema queries. Each shard's information_schema describes only the objects on that
//! shard, so a query runs on a shard that has every object it may ask about, or is refused.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::instance::{Relation, TableInstanceId};
use crate::analyze::key_constraints::Domain;
use crate::args::{Args, ParamRef, ValueSource};
use catalog::{Catalog, Placement, ShardId, TableName};
use errors::ReadError;
use sql::lexer::TokenKind;

/// An information_schema table whose rows describe schema objects.
#[derive(Debug, PartialEq, Eq)]
pub struct ObjectTable {
    /// The table name.
    pub name: &'static str,
    /// The column that holds the table name; `None` for routines and events.
    table: Option<&'static str>,
    /// The columns that hold the database name.
    databases: &'static [&'static str],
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
    parts: Vec<TableFilter>,
    /// The current database.
    database: Option<String>,
    /// The shard that the statement's other tables require.
    within: Option<ShardId>,
}

/// One reference to an information_schema table with its name filters; `None` means unfiltered.
#[derive(Debug, Clone, Default)]
struct TableFilter {
    databases: Option<Vec<ValueSource>>,
    tables: Option<Vec<ValueSource>>,
    /// The table lists routines or events, which are stored on their database's default shard.
    routines: bool,
    /// The name of the table; `None` if it may be any.
    name: Option<&'static str>,
}

/// The objects that a statement may select from one information_schema table; `None` means all.
#[derive(Debug, Clone)]
pub(crate) struct NameFilter {
    pub databases: Option<Vec<String>>,
    pub tables: Option<Vec<String>>,
}

impl NameFilter {
    /// True if the statement may select rows about the table.
    pub(crate) fn admits(&self, name: &TableName) -> bool {
        is_among(&name.database, self.databases.as_deref())
            && is_among(&name.table, self.tables.as_deref())
    }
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

    /// Chooses a shard that has all objects selected by these values; returns a refusal if there is none.
    pub fn shard(&self, catalog: &Catalog, args: &Args<'_>) -> Result<ShardId, Refusal> {
        let mut candidates = catalog.native_shards();
        let mut prefer = self.database.clone();
        for table_filter in &self.parts {
            let databases = table_filter
                .databases
                .as_ref()
                .and_then(|s| self.texts(s, args));
            let tables = table_filter
                .tables
                .as_ref()
                .and_then(|s| self.texts(s, args));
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
            let lists = parts.iter().map(|p| self.texts(of(p)?, args));
            Some(lists.collect::<Option<Vec<_>>>()?.concat())
        };
        (!parts.is_empty()).then(|| NameFilter {
            databases: names(|p| p.databases.as_deref()),
            tables: names(|p| p.tables.as_deref()),
        })
    }

    /// The values as object names; `None` if any is not a plain ASCII string.
    fn texts(&self, sources: &[ValueSource], args: &Args<'_>) -> Option<Vec<String>> {
        sources.iter().map(|s| self.text(*s, args)).collect()
    }

    fn text(&self, source: ValueSource, args: &Args<'_>) -> Option<String> {
        let bytes = match source {
            ValueSource::Database => return Some(self.database.clone().unwrap_or_default()),
            ValueSource::Param(n) => match args.params.get(usize::from(n))? {
                ParamRef::Bytes(b) => b.to_vec(),
                _ => return None,
            },
            ValueSource::Literal { token, .. } => {
                let t = args
                    .tokens
                    .get(token as usize)
                    .filter(|t| t.kind == TokenKind::Str)?;
                sql::literal::unescape(args.text.get(t.range())?, args.mode)?.into_owned()
            }
            ValueSource::Null | ValueSource::Decoded(_) | ValueSource::Clock(_) => return None,
        };
        // The server's collation ignores accents and trailing spaces.
        let text = String::from_utf8(bytes).ok().filter(|t| t.is_ascii())?;
        Some(text.trim_end().to_string())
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
fn table_filter(a: &Analysis<'_>, i: TableInstanceId) -> Option<TableFilter> {
    let Relation::InformationSchema(Some(o)) = &a.instances[i].relation else {
        return None;
    };
    let points = |k: usize| match a.constraints.columns.get(&(i, k)) {
        Some(Domain::Points(p)) => Some(p.clone()),
        _ => {
            let keys = a.constraints.tuples.get(&i)?;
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
    let (one, other) = (one.to_string(), other.to_string());
    ReadError::InformationSchemaSplit { one, other }.into()
}
