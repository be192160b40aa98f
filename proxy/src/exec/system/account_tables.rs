//! Queries on `mysql.user` and `mysql.db`, served from the users in the catalog and the configuration file.

use super::table_substitution::{Substitution, substitute_tables};
use crate::exec::Run;
use crate::session::Session;
use catalog::user::EVERYWHERE;
use catalog::{Catalog, Privilege, PrivilegeSet};
use router::account_tables::{AccountTable, Accounts};
use router::listing;
use sql::ident::quote_string;

/// The privilege columns of both tables, each with the proxy privilege that implies it.
const PRIVILEGES: [(&str, Privilege); 20] = [
    ("Select", Privilege::Read),
    ("Insert", Privilege::Write),
    ("Update", Privilege::Write),
    ("Delete", Privilege::Write),
    ("Create", Privilege::Ddl),
    ("Drop", Privilege::Ddl),
    ("Grant", Privilege::Admin),
    ("References", Privilege::Ddl),
    ("Index", Privilege::Ddl),
    ("Alter", Privilege::Ddl),
    ("Create_tmp_table", Privilege::Write),
    ("Lock_tables", Privilege::Write),
    ("Create_view", Privilege::Ddl),
    ("Show_view", Privilege::Read),
    ("Create_routine", Privilege::Ddl),
    ("Alter_routine", Privilege::Ddl),
    ("Execute", Privilege::Write),
    ("Event", Privilege::Ddl),
    ("Trigger", Privilege::Ddl),
    ("Delete_history", Privilege::Admin),
];
/// Global privilege columns, and whether administrators have them. No user has PROCESS, FILE or similar on
/// the shards.
const GLOBAL_PRIVILEGES: [(&str, bool); 9] = [
    ("Reload", true),
    ("Shutdown", false),
    ("Process", false),
    ("File", false),
    ("Show_db", true),
    ("Super", false),
    ("Repl_slave", false),
    ("Repl_client", false),
    ("Create_user", true),
];

/// Returns the query with the account tables replaced by derived tables that list the users.
pub(crate) fn rewrite_query(s: &Session, names: &[AccountTable], run: Run<'_>) -> Vec<u8> {
    let raw = s.client.settings.mode.no_backslash_escapes;
    let substitution = |name: &AccountTable| Substitution {
        tokens: name.tokens.clone(),
        name: name.table.name(),
        role: name.role,
        rows: rows_query(s, run.catalog, name.table, raw),
    };
    substitute_tables(names.iter().map(substitution).collect(), run)
}

/// Builds a query that returns the rows of an account table.
fn rows_query(s: &Session, catalog: &Catalog, table: Accounts, raw: bool) -> String {
    let users = catalog.users.iter();
    let everything = PrivilegeSet::of(&[Privilege::Admin]);
    let rows: Vec<String> = match table {
        Accounts::Users => {
            let from_config = s.worker.shared.users.config_user_names();
            let from_config = from_config.map(|name| user_row(name, everything, raw));
            let others = users.filter(|(name, _)| !s.worker.shared.users.is_config_user(name));
            let others = others.map(|(name, user)| {
                let privileges = user.grants.get(EVERYWHERE).copied();
                user_row(name, privileges.unwrap_or_default(), raw)
            });
            from_config.chain(others).collect()
        }
        Accounts::Databases => {
            let grants = users.flat_map(|(name, user)| {
                let per_database = user.grants.iter().filter(|(db, _)| *db != EVERYWHERE);
                per_database.map(move |(db, privileges)| db_row(name, db, *privileges, raw))
            });
            grants.collect()
        }
    };
    match (rows.is_empty(), table) {
        (false, _) => rows.join(" UNION ALL "),
        (true, Accounts::Users) => format!("{} LIMIT 0", user_row("", everything, raw)),
        (true, Accounts::Databases) => format!("{} LIMIT 0", db_row("", "", everything, raw)),
    }
}

fn column(name: &str, value: &str) -> (String, String) {
    (name.to_string(), value.to_string())
}

fn flag(name: &str, is_set: bool) -> (String, String) {
    column(&format!("{name}_priv"), if is_set { "'Y'" } else { "'N'" })
}

fn db_row(user: &str, database: &str, privileges: PrivilegeSet, raw: bool) -> String {
    let mut columns = vec![
        column("Host", "'%'"),
        column("Db", &quote_string(database, raw)),
        column("User", &quote_string(user, raw)),
    ];
    columns.extend(PRIVILEGES.map(|(name, privilege)| flag(name, privileges.allow(privilege))));
    listing::row(columns)
}

/// Builds a row of `mysql.user`. Password verifiers are never exposed.
fn user_row(user: &str, privileges: PrivilegeSet, raw: bool) -> String {
    let mut columns = vec![
        column("Host", "'%'"),
        column("User", &quote_string(user, raw)),
        column("Password", "''"),
    ];
    columns.extend(PRIVILEGES.map(|(name, privilege)| flag(name, privileges.allow(privilege))));
    let is_admin = privileges.allow(Privilege::Admin);
    columns.extend(GLOBAL_PRIVILEGES.map(|(name, has)| flag(name, has && is_admin)));
    columns.extend([
        column("ssl_type", "''"),
        column("max_questions", "0"),
        column("max_updates", "0"),
        column("max_connections", "0"),
        column("max_user_connections", "0"),
        column("plugin", "'mysql_native_password'"),
        column("authentication_string", "''"),
        column("password_expired", "'N'"),
        column("account_locked", "'N'"),
        column("is_role", "'N'"),
        column("default_role", "''"),
    ]);
    listing::row(columns)
}
