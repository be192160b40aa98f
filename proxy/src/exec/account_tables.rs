//! Queries on mysql.user and mysql.db: answered from the users of the catalog and of the configuration file.

use super::Run;
use super::stand_in::{Place, text_with};
use crate::session::Session;
use catalog::user::EVERYWHERE;
use catalog::{Catalog, Right, Rights};
use router::account_tables::{AccountTable, Accounts};
use router::listing;
use sql::ident::quote_string;

/// Privileges of both tables, with the right that gives them.
const PRIVILEGES: [(&str, Right); 20] = [
    ("Select", Right::Read),
    ("Insert", Right::Write),
    ("Update", Right::Write),
    ("Delete", Right::Write),
    ("Create", Right::Ddl),
    ("Drop", Right::Ddl),
    ("Grant", Right::Admin),
    ("References", Right::Ddl),
    ("Index", Right::Ddl),
    ("Alter", Right::Ddl),
    ("Create_tmp_table", Right::Write),
    ("Lock_tables", Right::Write),
    ("Create_view", Right::Ddl),
    ("Show_view", Right::Read),
    ("Create_routine", Right::Ddl),
    ("Alter_routine", Right::Ddl),
    ("Execute", Right::Write),
    ("Event", Right::Ddl),
    ("Trigger", Right::Ddl),
    ("Delete_history", Right::Admin),
];
/// Privileges on the server itself. Nobody has PROCESS, FILE and the like on shards.
const OF_SERVER: [(&str, bool); 9] = [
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

/// The query with the users in the places of the tables.
pub(super) fn text(s: &Session, names: &[AccountTable], run: Run<'_>) -> Vec<u8> {
    let raw = s.client.settings.mode.no_backslash_escapes;
    let place = |name: &AccountTable| Place {
        tokens: name.tokens.clone(),
        name: name.table.name(),
        role: name.role,
        rows: rows(s, run.catalog, name.table, raw),
    };
    text_with(names.iter().map(place).collect(), run)
}

/// A query that gives the rows of a table.
fn rows(s: &Session, catalog: &Catalog, table: Accounts, raw: bool) -> String {
    let users = catalog.users.iter();
    let everything = Rights::of(&[Right::Admin]);
    let rows: Vec<String> = match table {
        Accounts::Users => {
            let of_file = s.worker.shared.users.names_of_file();
            let of_file = of_file.map(|name| user_row(name, everything, raw));
            let others = users.filter(|(name, _)| !s.worker.shared.users.is_of_file(name));
            let others = others.map(|(name, user)| {
                let rights = user.grants.get(EVERYWHERE).copied();
                user_row(name, rights.unwrap_or_default(), raw)
            });
            of_file.chain(others).collect()
        }
        Accounts::Databases => {
            let grants = users.flat_map(|(name, user)| {
                let of_one = user.grants.iter().filter(|(db, _)| *db != EVERYWHERE);
                of_one.map(move |(db, rights)| db_row(name, db, *rights, raw))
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

fn db_row(user: &str, database: &str, rights: Rights, raw: bool) -> String {
    let mut columns = vec![
        column("Host", "'%'"),
        column("Db", &quote_string(database, raw)),
        column("User", &quote_string(user, raw)),
    ];
    columns.extend(PRIVILEGES.map(|(name, right)| flag(name, rights.allow(right))));
    listing::row(columns)
}

/// Verifiers of passwords are never shown.
fn user_row(user: &str, rights: Rights, raw: bool) -> String {
    let mut columns = vec![
        column("Host", "'%'"),
        column("User", &quote_string(user, raw)),
        column("Password", "''"),
    ];
    columns.extend(PRIVILEGES.map(|(name, right)| flag(name, rights.allow(right))));
    let is_admin = rights.allow(Right::Admin);
    columns.extend(OF_SERVER.map(|(name, has)| flag(name, has && is_admin)));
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
