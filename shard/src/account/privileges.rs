//! Maps the proxy's privileges to server privileges.

use super::AccountId;
use catalog::{Privilege, PrivilegeSet};

/// For the internal account, which reads server state and otherwise hidden definitions, but never rows.
const OWN: [&str; 1] = ["SHOW VIEW"];
/// For read access. A server also requires SELECT for the WHERE of an UPDATE; otherwise a write-only user
/// could infer data from changes, errors and warnings.
const READS: [&str; 2] = ["SELECT", "SHOW VIEW"];
/// For read or write access: cross-shard queries gather rows into temporary tables.
const ROWS: [&str; 2] = ["LOCK TABLES", "CREATE TEMPORARY TABLES"];
/// For write access. Includes EXECUTE because a stored function may modify rows.
const WRITES: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "EXECUTE"];
/// For DDL users: without these a server hides triggers, events and columns. No other user gets them.
const SCHEMA_VISIBILITY: [&str; 4] = ["SHOW VIEW", "REFERENCES", "TRIGGER", "EVENT"];
/// For the DDL account. RENAME requires INSERT on any table, and schema changes that existing rows could
/// violate are validated on a copy of the rows.
const DDL: [&str; 10] = [
    "SELECT",
    "LOCK TABLES",
    "CREATE",
    "ALTER",
    "DROP",
    "INDEX",
    "INSERT",
    "CREATE VIEW",
    "CREATE ROUTINE",
    "ALTER ROUTINE",
];

/// Returns the server privileges of a DML account on a database where its users have `allowed`.
pub(super) fn of_rows(allowed: PrivilegeSet) -> Vec<&'static str> {
    in_database(AccountId::ROWS, allowed)
}

/// Returns the server privileges of account `id` on a database where its users have `allowed`.
pub(super) fn in_database(id: AccountId, allowed: PrivilegeSet) -> Vec<&'static str> {
    if id == AccountId::OWN {
        return OWN.to_vec();
    }
    let ddl = allowed.allow(Privilege::Ddl);
    let lists: [(bool, &[&'static str]); 5] = [
        (allowed.allow(Privilege::Read), &READS),
        (
            allowed.allow(Privilege::Read) || allowed.allow(Privilege::Write),
            &ROWS,
        ),
        (allowed.allow(Privilege::Write), &WRITES),
        (ddl, &SCHEMA_VISIBILITY),
        (ddl && id.is_ddl(), &DDL),
    ];
    let mut out: Vec<&'static str> = Vec::new();
    for privilege in lists
        .iter()
        .filter(|(has, _)| *has)
        .flat_map(|(_, list)| *list)
    {
        if !out.contains(privilege) {
            out.push(privilege);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_get_least_privileges() {
        let rows = AccountId::of_set(0);
        let of = |id, text: &str| in_database(id, text.parse().unwrap());
        assert!(!of(rows, "read").contains(&"INSERT"));
        assert!(!of(rows, "write").contains(&"SELECT") && of(rows, "write").contains(&"UPDATE"));
        assert!(!of(rows, "ddl").contains(&"SELECT") && !of(rows, "admin").contains(&"DROP"));
        assert!(of(rows.ddl(), "ddl").contains(&"DROP"));
        assert!(!of(rows.ddl(), "read,write").contains(&"CREATE"));
        assert!(in_database(rows, PrivilegeSet::default()).is_empty());
        let mut all = of(rows.ddl(), "admin");
        all.sort_unstable();
        let count = all.len();
        all.dedup();
        assert_eq!(all.len(), count, "duplicate privilege: {all:?}");
    }
}
