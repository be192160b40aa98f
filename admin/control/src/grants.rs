//! The databases on which shard accounts get privileges.

use catalog::Catalog;
use std::collections::BTreeSet;

/// Returns the catalog's databases plus those that a DDL job is creating.
pub(crate) fn databases(catalog: &Catalog) -> BTreeSet<String> {
    let creating = catalog.jobs.values().flat_map(|j| &j.objects);
    let creating = creating.filter(|o| o.table.is_empty()).map(|o| &o.database);
    catalog.databases.keys().chain(creating).cloned().collect()
}
