//! The databases on which shard accounts get privileges, and the privileges on each.

use catalog::{Catalog, EffectivePrivileges, PrivilegeSet};
use std::collections::{BTreeMap, BTreeSet};

/// An account's privileges, by database.
pub(crate) type DatabasePrivileges = BTreeMap<String, PrivilegeSet>;

/// Returns the catalog's databases plus those that a DDL job is creating.
pub(crate) fn databases(catalog: &Catalog) -> BTreeSet<String> {
    let creating = catalog.jobs.values().flat_map(|j| &j.objects);
    let creating = creating.filter(|o| o.table.is_empty()).map(|o| &o.database);
    catalog.databases.keys().chain(creating).cloned().collect()
}

/// Resolves a privilege set for each database, omitting databases without privileges.
pub(crate) fn by_database(
    databases: &BTreeSet<String>,
    set: &EffectivePrivileges,
) -> DatabasePrivileges {
    let all = databases.iter().map(|d| (d.clone(), set.on(d)));
    all.filter(|(_, privileges)| !privileges.is_empty())
        .collect()
}
