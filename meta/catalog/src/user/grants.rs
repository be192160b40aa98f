//! Privileges at the global, database, table, column and routine levels.

use super::pattern::{DatabasePattern, is_reserved_name};
use super::{Privilege, PrivilegeSet};
use crate::routine::RoutineId;
use crate::{SameName, TableName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What privileges are granted on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GrantLevel {
    /// `*.*`.
    Global,
    /// `database.*`. The name is not a pattern.
    Database(String),
    /// A table or view.
    Table(TableName),
    /// A procedure or function.
    Routine(RoutineId),
    /// The databases that match a pattern, including those that are created later.
    Pattern(DatabasePattern),
    /// A column of a table or view.
    Column(TableName, String),
}

impl GrantLevel {
    /// Returns the level of `name.*`, where the name may be a pattern.
    pub fn of_databases(name: &str) -> Self {
        let pattern = DatabasePattern::new(name);
        pattern
            .only_database()
            .map_or(Self::Pattern(pattern), Self::Database)
    }

    /// Returns the database or pattern, as the grant tables list it; `None` for the global level.
    pub fn database_or_pattern(&self) -> Option<&str> {
        match self {
            GrantLevel::Pattern(pattern) => Some(pattern.as_str()),
            _ => self.database(),
        }
    }

    /// Returns what ALL PRIVILEGES means at this level.
    pub fn all_privileges(&self) -> PrivilegeSet {
        match self {
            GrantLevel::Global => PrivilegeSet::ALL,
            GrantLevel::Database(_) | GrantLevel::Pattern(_) => PrivilegeSet::OF_DATABASES,
            GrantLevel::Column(..) => PrivilegeSet::OF_COLUMNS,
            GrantLevel::Table(_) => PrivilegeSet::OF_TABLES,
            GrantLevel::Routine(_) => PrivilegeSet::OF_ROUTINES,
        }
    }

    /// Returns the database; `None` for the global level and for a pattern.
    pub fn database(&self) -> Option<&str> {
        match self {
            GrantLevel::Global | GrantLevel::Pattern(_) => None,
            GrantLevel::Database(database) => Some(database),
            GrantLevel::Table(name)
            | GrantLevel::Column(name, _)
            | GrantLevel::Routine(RoutineId { name, .. }) => Some(&name.database),
        }
    }
}

/// Formats the level without quotes, as in `shop.*`.
impl std::fmt::Display for GrantLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            GrantLevel::Global => f.write_str("*.*"),
            GrantLevel::Database(database) => write!(f, "{database}.*"),
            GrantLevel::Table(name) => name.fmt(f),
            GrantLevel::Routine(id) => id.fmt(f),
            GrantLevel::Pattern(pattern) => write!(f, "{}.*", pattern.as_str()),
            GrantLevel::Column(table, column) => write!(f, "{table} ({column})"),
        }
    }
}

/// Privileges by level. No level has an empty set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    from = "Vec<(GrantLevel, PrivilegeSet)>",
    into = "Vec<(GrantLevel, PrivilegeSet)>"
)]
pub struct Grants {
    global: PrivilegeSet,
    databases: BTreeMap<String, PrivilegeSet>,
    tables: BTreeMap<TableName, PrivilegeSet>,
    routines: BTreeMap<RoutineId, PrivilegeSet>,
    patterns: BTreeMap<DatabasePattern, PrivilegeSet>,
    columns: BTreeMap<TableName, BTreeMap<String, PrivilegeSet>>,
}

fn put<K: Ord + Clone>(map: &mut BTreeMap<K, PrivilegeSet>, key: &K, privileges: PrivilegeSet) {
    if privileges.is_empty() {
        map.remove(key);
    } else {
        map.insert(key.clone(), privileges);
    }
}

impl Grants {
    /// Returns the privileges of a superuser.
    pub fn everything() -> Self {
        Self {
            global: PrivilegeSet::ALL.with(Privilege::GrantOption.into()),
            ..Self::default()
        }
    }

    /// Returns only SELECT at one level.
    pub fn reading(level: GrantLevel) -> Self {
        Self::from_iter([(level, Privilege::Select.into())])
    }

    /// Returns true if nothing is granted.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns what is granted at exactly this level.
    pub fn at(&self, level: &GrantLevel) -> PrivilegeSet {
        let found = match level {
            GrantLevel::Global => Some(&self.global),
            GrantLevel::Database(database) => self.databases.get(database),
            GrantLevel::Table(name) => self.tables.get(name),
            GrantLevel::Routine(id) => self.routines.get(id),
            GrantLevel::Pattern(pattern) => self.patterns.get(pattern),
            GrantLevel::Column(table, column) => {
                let mut columns = self.columns.get(table).into_iter().flatten();
                columns.find_map(|(name, set)| name.is_name(column).then_some(set))
            }
        };
        found.copied().unwrap_or_default()
    }

    /// Replaces what is granted at a level.
    pub fn set(&mut self, level: &GrantLevel, privileges: PrivilegeSet) {
        match level {
            GrantLevel::Global => self.global = privileges,
            GrantLevel::Database(database) => put(&mut self.databases, database, privileges),
            GrantLevel::Table(name) => put(&mut self.tables, name, privileges),
            GrantLevel::Routine(id) => put(&mut self.routines, id, privileges),
            GrantLevel::Pattern(pattern) => put(&mut self.patterns, pattern, privileges),
            GrantLevel::Column(table, column) => {
                let columns = self.columns.entry(table.clone()).or_default();
                let known = columns.keys().find(|name| name.is_name(column));
                let name = known.unwrap_or(column).clone();
                put(columns, &name, privileges);
                if columns.is_empty() {
                    self.columns.remove(table);
                }
            }
        }
    }

    /// Returns the privileges that apply at a level, including those of the levels above.
    pub fn on(&self, level: &GrantLevel) -> PrivilegeSet {
        let above = match level {
            GrantLevel::Column(table, _) => self.on(&GrantLevel::Table(table.clone())),
            _ => level
                .database()
                .map_or(self.global, |d| self.on_database(d)),
        };
        above.with(self.at(level))
    }

    /// Iterates over the columns of a table that have grants of their own.
    pub fn columns_of(&self, table: &TableName) -> impl Iterator<Item = (&str, PrivilegeSet)> {
        let columns = self.columns.get(table).into_iter().flatten();
        columns.map(|(name, set)| (name.as_str(), *set))
    }

    /// Returns the privileges that are granted on at least one column of a table.
    pub fn on_columns(&self, table: &TableName) -> PrivilegeSet {
        self.columns_of(table)
            .fold(PrivilegeSet::default(), |all, (_, set)| all.with(set))
    }

    /// Returns the privileges that apply to a table or to any of its columns.
    pub fn within_table(&self, table: &TableName) -> PrivilegeSet {
        self.on(&GrantLevel::Table(table.clone()))
            .with(self.on_columns(table))
    }

    /// Returns the global privileges.
    pub fn global(&self) -> PrivilegeSet {
        self.global
    }

    /// Returns the privileges that apply to a whole database.
    pub fn on_database(&self, database: &str) -> PrivilegeSet {
        let named = self.databases.get(database).copied();
        let granted = named.or_else(|| self.by_pattern(database));
        granted.unwrap_or_default().with(self.global)
    }

    /// A server applies only the most specific grant on a database. Where that is ambiguous, a privilege must
    /// be in all candidates.
    fn by_pattern(&self, database: &str) -> Option<PrivilegeSet> {
        if self.patterns.is_empty() || is_reserved_name(database) {
            return None;
        }
        let matching = Vec::from_iter(
            self.patterns
                .iter()
                .filter(|(pattern, _)| pattern.is_like(database)),
        );
        let is_overridden = |pattern: &DatabasePattern| {
            matching
                .iter()
                .any(|(other, _)| other.is_more_specific_than(pattern))
        };
        let candidates = matching
            .iter()
            .filter(|(pattern, _)| !is_overridden(pattern));
        candidates.map(|(_, set)| **set).reduce(PrivilegeSet::only)
    }

    /// Returns the privileges that apply to a database or to any object in it.
    pub fn within(&self, database: &str) -> PrivilegeSet {
        let tables = self
            .tables
            .iter()
            .filter(|(name, _)| name.database == database);
        let routines = self
            .routines
            .iter()
            .filter(|(id, _)| id.name.database == database);
        let with_columns = self.columns.keys().filter(|name| name.database == database);
        let objects = tables
            .map(|(_, set)| *set)
            .chain(with_columns.map(|name| self.on_columns(name)))
            .chain(routines.map(|(_, set)| *set));
        let all = objects.fold(self.on_database(database), PrivilegeSet::with);
        all.only(PrivilegeSet::OF_DATABASES)
    }

    /// Returns true if a privilege applies to a database or to an object in it.
    pub fn may_use(&self, database: &str) -> bool {
        self.on_database(database)
            .has_any(PrivilegeSet::OF_DATABASES)
            || !self.within(database).is_empty()
    }

    /// Returns true with ALL PRIVILEGES on `*.*`.
    pub fn is_superuser(&self) -> bool {
        self.global.has_all(PrivilegeSet::ALL)
    }

    /// Returns true if these grants allow everything that `others` allow.
    pub fn includes(&self, others: &Self) -> bool {
        // A further grant can override a pattern, and so take privileges away.
        let is_kept = |database: &String| {
            self.on_database(database)
                .has_all(others.on_database(database))
        };
        let keeps_patterns = others.patterns.is_empty()
            || self.patterns.keys().eq(others.patterns.keys())
                && self.databases.keys().all(is_kept);
        keeps_patterns
            && others
                .iter()
                .all(|(level, set)| self.on(&level).has_all(set))
    }

    /// Iterates in the order of SHOW GRANTS.
    pub fn iter(&self) -> impl Iterator<Item = (GrantLevel, PrivilegeSet)> {
        let global = (!self.global.is_empty()).then_some((GrantLevel::Global, self.global));
        let databases = self
            .databases
            .iter()
            .map(|(d, set)| (GrantLevel::Database(d.clone()), *set));
        let tables = self
            .tables
            .iter()
            .map(|(t, set)| (GrantLevel::Table(t.clone()), *set));
        let routines = self
            .routines
            .iter()
            .map(|(r, set)| (GrantLevel::Routine(r.clone()), *set));
        let patterns = self
            .patterns
            .iter()
            .map(|(pattern, set)| (GrantLevel::Pattern(pattern.clone()), *set));
        let columns = self.columns.iter().flat_map(|(table, columns)| {
            columns
                .iter()
                .map(move |(name, set)| (GrantLevel::Column(table.clone(), name.clone()), *set))
        });
        global
            .into_iter()
            .chain(databases)
            .chain(patterns)
            .chain(tables)
            .chain(columns)
            .chain(routines)
    }

    /// Like [`Self::iter`], but lists a table in place of its columns, even if it has no privileges itself.
    pub fn by_object(&self) -> BTreeMap<GrantLevel, PrivilegeSet> {
        let objects = self.iter().map(|(level, _)| match level {
            GrantLevel::Column(table, _) => GrantLevel::Table(table),
            other => other,
        });
        objects
            .map(|level| (level.clone(), self.at(&level)))
            .collect()
    }

    /// Returns the databases that a grant names.
    pub fn named_databases(&self) -> BTreeSet<String> {
        self.iter()
            .filter_map(|(level, _)| Some(level.database()?.to_string()))
            .collect()
    }

    /// Returns true if a privilege is granted on a single column.
    pub fn has_column_grants(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Returns true with a grant on a routine or column, which a server accepts only while that exists.
    pub fn needs_objects(&self) -> bool {
        !self.routines.is_empty() || self.has_column_grants()
    }

    /// Returns true if a shard account with these privileges may need further grants after a schema change.
    pub fn follows_schema(&self) -> bool {
        self.needs_objects() || !self.patterns.is_empty()
    }

    /// Returns what shards enforce, in canonical form: users who may do the same share their shard accounts.
    pub fn for_shards(&self) -> Self {
        let mut out = Self::default();
        for (level, granted) in self.iter() {
            let own = granted
                .only(PrivilegeSet::OF_DATABASES)
                .without(out.on(&level));
            // Even a redundant grant on a database overrides a pattern.
            let may_override = !self.patterns.is_empty()
                && matches!(level, GrantLevel::Database(_) | GrantLevel::Pattern(_));
            out.set(&level, if may_override { granted } else { own });
        }
        out
    }

    /// Returns true if a privilege allows a schema change.
    pub fn has_ddl_privilege(&self) -> bool {
        self.iter()
            .any(|(_, granted)| granted.has_any(PrivilegeSet::DDL))
    }

    /// Returns true if the DDL account, which has its privileges on whole databases, can access no more
    /// tables than the user.
    pub fn ddl_implies_row_access(&self) -> bool {
        use Privilege::*;
        let whole = PrivilegeSet::of(&[Select, Insert, Create, Alter, Drop]);
        let mut with_ddl = self
            .iter()
            .filter(|(_, granted)| granted.has_any(PrivilegeSet::DDL));
        with_ddl.all(|(level, _)| {
            level
                .database()
                .map_or(self.on(&level), |d| self.on_database(d))
                .has_all(whole)
        })
    }
}

impl Extend<(GrantLevel, PrivilegeSet)> for Grants {
    fn extend<T: IntoIterator<Item = (GrantLevel, PrivilegeSet)>>(&mut self, grants: T) {
        for (level, privileges) in grants {
            self.set(&level, self.at(&level).with(privileges));
        }
    }
}

impl FromIterator<(GrantLevel, PrivilegeSet)> for Grants {
    fn from_iter<T: IntoIterator<Item = (GrantLevel, PrivilegeSet)>>(grants: T) -> Self {
        let mut out = Self::default();
        out.extend(grants);
        out
    }
}

impl From<Vec<(GrantLevel, PrivilegeSet)>> for Grants {
    fn from(list: Vec<(GrantLevel, PrivilegeSet)>) -> Self {
        Self::from_iter(list)
    }
}

impl From<Grants> for Vec<(GrantLevel, PrivilegeSet)> {
    fn from(grants: Grants) -> Self {
        grants.iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_grants_share_a_shard_account() {
        let of = |list: &[(&GrantLevel, &str)]| {
            let grants = list
                .iter()
                .map(|(level, text)| ((*level).clone(), text.parse().unwrap()));
            Grants::from_iter(grants).for_shards()
        };
        let all = &GrantLevel::Global;
        let shop = &GrantLevel::Database("shop".into());
        let table = &GrantLevel::Table(TableName::new("shop", "t"));
        let read = of(&[(all, "select")]);
        assert_eq!(
            of(&[(all, "select,process"), (shop, "select"), (table, "select")]),
            read
        );
        assert_ne!(of(&[(all, "select"), (table, "insert")]), read);
        assert_eq!(
            of(&[(all, "admin"), (shop, "read")]),
            Grants::everything().for_shards()
        );
        let narrow = of(&[(table, "select")]);
        assert!(narrow.may_use("shop") && narrow.on(shop).is_empty() && !narrow.may_use("bank"));
    }
}
