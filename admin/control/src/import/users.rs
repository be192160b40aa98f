//! Imports the users and roles that have privileges in a database of an existing server.

use super::target::VerifyError;
use crate::Cluster;
use crate::connection::connect;
use catalog::{ChangeResult, Command, Grants, UserName, Verifiers};
use meta_client::MetaError;
use router::accounts::{AccountPlan, AccountSession, account_name};
use shard::{Login, ServerConn, ShardError};
use sql::account::{AccountStatement, GrantTarget, Secret, UserList};
use sql::cursor::Cursor;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::collections::BTreeSet;

/// A server's account, as the statements that recreate it.
struct ServerAccount {
    name: UserName,
    create: String,
    grants: Vec<String>,
}

async fn rows(conn: &mut ServerConn, sql: &str) -> Result<Vec<Vec<String>>, ShardError> {
    conn.run(sql).await?.text_rows().map_err(|e| conn.broken(e))
}

async fn read(login: &Login) -> Result<(Vec<ServerAccount>, bool), ShardError> {
    let mut conn = connect(login).await?;
    let mariadb = conn.version.contains("MariaDB");
    let is_role = if mariadb {
        "is_role = 'Y'"
    } else {
        "account_locked = 'Y' AND (User, Host) IN (SELECT FROM_USER, FROM_HOST FROM mysql.role_edges)"
    };
    let list = format!(
        "SELECT User, Host, {is_role} FROM mysql.user WHERE User NOT IN ('', 'PUBLIC') \
         AND User NOT LIKE 'shardwright%' AND Host NOT LIKE 'shardwright%'"
    );
    let mut out = Vec::new();
    for row in rows(&mut conn, &list).await? {
        let [user, host, is_role] = &row[..] else {
            continue;
        };
        let mut quoted = quote_name(user);
        if !host.is_empty() {
            quoted = format!("{quoted}@{}", quote_name(host));
        }
        let create = match is_role.as_str() {
            "1" => format!("CREATE ROLE {quoted}"),
            _ => match rows(&mut conn, &format!("SHOW CREATE USER {quoted}")).await {
                // The server ignores this account, as it does a host name under skip_name_resolve.
                Err(ShardError::Server { err, .. }) if [1133, 1396].contains(&err.code) => continue,
                shown => shown?.concat().concat(),
            },
        };
        let grants = rows(&mut conn, &format!("SHOW GRANTS FOR {quoted}"))
            .await?
            .concat();
        out.push(ServerAccount {
            name: UserName::new(user, Some(host)),
            create,
            grants,
        });
    }
    Ok((out, mariadb))
}

fn parse(sql: &str) -> AccountStatement {
    let (text, mode) = (sql.as_bytes(), LexMode::default());
    let lexed = Lexed::new(text, mode, Flavor::default()).ok();
    let parsed =
        lexed.and_then(|lexed| sql::account::parse(Cursor::new(text, &lexed.tokens, mode)));
    parsed.unwrap_or(AccountStatement::Unsupported("this syntax"))
}

/// Returns true for a grant in `database`, or of an `imported` role.
fn is_relevant(sql: &str, database: &str, imported: &BTreeSet<UserName>) -> bool {
    let nobody = UserName::new("", None);
    match parse(sql) {
        AccountStatement::Privileges(change) => match change.target {
            GrantTarget::Global => false,
            GrantTarget::Database(name) => name.as_deref() == Some(database),
            GrantTarget::Table(name)
            | GrantTarget::Procedure(name)
            | GrantTarget::Function(name) => name.database.as_deref() == Some(database),
        },
        // MariaDB gives every role to the administrator who created it.
        AccountStatement::Roles {
            roles, with_admin, ..
        } => {
            !with_admin
                && roles
                    .iter()
                    .any(|role| imported.contains(&account_name(role, &nobody)))
        }
        AccountStatement::Unsupported(_) => sql.contains(&format!(" {}.", quote_name(database))),
        _ => false,
    }
}

/// Returns the accounts that have privileges in `database`, directly or through roles.
fn with_privileges(all: &[ServerAccount], database: &str) -> BTreeSet<UserName> {
    let mut found = BTreeSet::new();
    while let Some(next) = all.iter().find(|account| {
        !found.contains(&account.name)
            && account
                .grants
                .iter()
                .any(|sql| is_relevant(sql, database, &found))
    }) {
        found.insert(next.name.clone());
    }
    found
}

/// Moves MySQL's DEFAULT ROLE clause to a statement of its own, which runs once the roles exist.
fn take_default_roles(create: &mut UserList) -> Option<AccountStatement> {
    let list = UserList {
        default_roles: Some(create.default_roles.take()?),
        users: create
            .users
            .iter()
            .map(|(user, _)| (user.clone(), None))
            .collect(),
        options: Vec::new(),
    };
    Some(AccountStatement::Alter {
        list,
        if_exists: false,
    })
}

/// Returns the statements that recreate the accounts with privileges in `database`, creations first.
fn statements(
    cluster: &Cluster,
    all: &[ServerAccount],
    database: &str,
    notes: &mut Vec<String>,
) -> Vec<(UserName, AccountStatement)> {
    let imported = with_privileges(all, database);
    let (catalog, mut out, mut later) = (cluster.catalog(), Vec::new(), Vec::new());
    for account in all
        .iter()
        .filter(|account| imported.contains(&account.name))
    {
        let (name, mut create) = (&account.name, parse(&account.create));
        let mut default_roles = None;
        let mut hash = None;
        if let AccountStatement::Create {
            list, are_roles, ..
        } = &mut create
        {
            default_roles = take_default_roles(list);
            for (_, secret) in &mut list.users {
                secret.take_if(
                    |secret| !matches!(secret, Secret::Hash(hash) if hash.starts_with('*')),
                );
                hash = secret.clone();
                if hash.is_none() && !*are_roles {
                    notes.push(format!(
                        "{name}: only mysql_native_password hashes can be copied; set a password"
                    ));
                }
            }
        }
        let is_same = |user: &catalog::User| match &hash {
            Some(Secret::Hash(hash)) => user.password.0.contains(hash),
            _ => user.is_role,
        };
        match catalog.user(name) {
            Some(user) if !is_same(user) => {
                notes.push(format!(
                    "{name}: skipped, because the cluster has such a user with another password"
                ));
                continue;
            }
            Some(_) => {}
            None => out.push((name.clone(), create)),
        }
        let is_kept = |sql: &&String| {
            is_relevant(sql, database, &imported) || sql.starts_with("SET DEFAULT ROLE")
        };
        later.extend(
            account
                .grants
                .iter()
                .filter(is_kept)
                .map(|sql| (name.clone(), parse(sql))),
        );
        later.extend(default_roles.map(|statement| (name.clone(), statement)));
        notes.push(format!("{name}: imported, without global privileges"));
    }
    out.extend(later);
    out
}

/// Imports the accounts of `database`; `who` is `None` for a dry run. What cannot be imported is noted.
pub(super) async fn import(
    cluster: &Cluster,
    (login, database): (&Login, &str),
    who: Option<&str>,
    notes: &mut Vec<String>,
) -> Result<Option<ChangeResult>, MetaError> {
    let (all, mariadb) = read(login).await.map_err(VerifyError::from)?;
    let statements = statements(cluster, &all, database, notes);
    let changes = {
        let verifiers = |secret: &Secret| match secret {
            Secret::Hash(hash) => Verifiers(vec![hash.clone()]),
            Secret::Password(_) => Verifiers(Vec::new()),
        };
        let session = AccountSession {
            user: &UserName::new("", None),
            privileges: &Grants::everything(),
            database: None,
            mariadb,
            now_ms: meta_client::clock::now_ms(),
            verifiers: &verifiers,
        };
        let mut plan = AccountPlan::new(&cluster.catalog());
        for (name, statement) in &statements {
            // In a dry run, the tables are not in the catalog yet.
            if let Some(error) = plan
                .add(&session, statement)
                .err()
                .filter(|e| who.is_some() || e.code().number != 1146)
            {
                notes.push(format!("{name}: skipped a statement: {error}"));
            }
        }
        notes.extend(plan.warnings.iter().map(ToString::to_string));
        plan.changes
    };
    let Some(who) = who.filter(|_| !changes.is_empty()) else {
        return Ok(None);
    };
    let catalog = cluster
        .meta
        .propose_as(who, Command::Accounts(changes), None)
        .await?;
    Ok(Some(ChangeResult::Done {
        epoch: catalog.epoch,
    }))
}
