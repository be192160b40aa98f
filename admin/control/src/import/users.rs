//! Imports the users and roles that have privileges in a database of an existing server.

use super::target::VerifyError;
use crate::Cluster;
use crate::connection::connect;
use catalog::{ChangeResult, Command, GrantLevel, Grants, UserName, Verifiers};
use errors::number::{ER_CANNOT_USER, ER_NO_SUCH_TABLE, ER_PASSWORD_NO_MATCH};
use meta_client::MetaError;
use rebalance::matches_grant_pattern;
use router::plan::accounts::{AccountPlan, AccountSession, account_name};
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
                Err(ShardError::Server { err, .. })
                    if [ER_PASSWORD_NO_MATCH, ER_CANNOT_USER].contains(&err.code) =>
                {
                    continue;
                }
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
    let text = sql.as_bytes();
    let mode = LexMode::default();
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

/// Returns the level of a grant that reaches `database` without naming it, and so is not copied: `*.*` or a
/// pattern.
fn wider_level<'a>(sql: &'a str, database: &str) -> Option<&'a str> {
    // The parser refuses patterns, and the authentication options that MariaDB adds to a global grant.
    let (privileges, rest) = sql.strip_prefix("GRANT ")?.split_once(" ON ")?;
    let (level, _) = rest.split_once(" TO ")?;
    let is_wider = if level == "*.*" {
        let of_database = GrantLevel::Database(database.to_string()).all_privileges();
        let applies =
            |name: &str| name == "ALL PRIVILEGES" || of_database.iter().any(|p| p.name() == name);
        privileges.split(", ").any(applies)
    } else {
        let pattern = level.strip_prefix('`')?.strip_suffix("`.*")?;
        matches_grant_pattern(pattern, database) && !is_relevant(sql, database, &BTreeSet::new())
    };
    is_wider.then_some(level)
}

/// Returns the accounts that have a grant for which `counts` holds, given the accounts found so far.
fn with_grant(
    all: &[ServerAccount],
    counts: impl Fn(&str, &BTreeSet<UserName>) -> bool,
) -> BTreeSet<UserName> {
    let mut found = BTreeSet::new();
    while let Some(next) = all.iter().find(|account| {
        !found.contains(&account.name) && account.grants.iter().any(|sql| counts(sql, &found))
    }) {
        found.insert(next.name.clone());
    }
    found
}

impl ServerAccount {
    /// Lists the levels of the grants that reach `database` without naming it.
    fn wider_levels(&self, database: &str) -> String {
        let grants = self.grants.iter();
        let levels = grants.filter_map(|sql| wider_level(sql, database));
        Vec::from_iter(levels).join(" and ")
    }
}

/// Notes the accounts that can use `database` on the server, but are not `imported`.
fn note_omitted(
    all: &[ServerAccount],
    database: &str,
    imported: &BTreeSet<UserName>,
    notes: &mut Vec<String>,
) {
    let with_access = with_grant(all, |sql, found| {
        is_relevant(sql, database, found) || wider_level(sql, database).is_some()
    });
    for account in all {
        let name = &account.name;
        // MySQL's own accounts, such as mysql.infoschema, serve no application.
        let is_internal = name.name.starts_with("mysql.");
        if is_internal || !with_access.contains(name) || imported.contains(name) {
            continue;
        }
        let source = match account.wider_levels(database).as_str() {
            "" => "a role that is not imported".to_string(),
            levels => format!("a grant on {levels}"),
        };
        notes.push(format!(
            "{name}: NOT imported: its privileges in {database} come only from {source}; if it is needed, \
             create it and grant them"
        ));
    }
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

/// The statements that import one account.
struct AccountImport<'a> {
    account: &'a ServerAccount,
    /// `None` if the cluster has the account already.
    create: Option<AccountStatement>,
    /// The account is a user whose password cannot be copied.
    needs_password: bool,
    /// The grants and default roles.
    grants: Vec<AccountStatement>,
}

/// Returns the statements that recreate the accounts with privileges in `database`.
fn statements<'a>(
    cluster: &Cluster,
    all: &'a [ServerAccount],
    database: &str,
    notes: &mut Vec<String>,
) -> Vec<AccountImport<'a>> {
    let imported = with_grant(all, |sql, found| is_relevant(sql, database, found));
    note_omitted(all, database, &imported, notes);
    let catalog = cluster.catalog();
    let mut out = Vec::new();
    for account in all
        .iter()
        .filter(|account| imported.contains(&account.name))
    {
        let name = &account.name;
        let mut create = parse(&account.create);
        let mut default_roles = None;
        let mut hash = None;
        let mut needs_password = false;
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
            }
            needs_password = hash.is_none() && !*are_roles;
        }
        let is_same = |user: &catalog::User| match &hash {
            Some(Secret::Hash(hash)) => user.password.0.contains(hash),
            _ => user.is_role,
        };
        let create = match catalog.user(name) {
            Some(user) if !is_same(user) => {
                notes.push(format!(
                    "{name}: NOT imported: the cluster has such a user, whose password may differ; grant \
                     the privileges yourself"
                ));
                continue;
            }
            Some(_) => None,
            None => Some(create),
        };
        let is_kept = |sql: &&String| {
            is_relevant(sql, database, &imported) || sql.starts_with("SET DEFAULT ROLE")
        };
        let grants = account.grants.iter().filter(is_kept).map(|sql| parse(sql));
        out.push(AccountImport {
            account,
            create,
            needs_password,
            grants: grants.chain(default_roles).collect(),
        });
    }
    out
}

/// Adds the imports to `plan`, and notes the outcome for each account.
fn add_to_plan(
    plan: &mut AccountPlan,
    session: &AccountSession<'_>,
    mut imports: Vec<AccountImport<'_>>,
    database: &str,
    dry_run: bool,
    notes: &mut Vec<String>,
) {
    // Roles must exist before they are granted.
    imports.retain(|import| {
        let create = import.create.as_ref();
        let error = create.and_then(|create| plan.add(session, create).err());
        if let Some(error) = &error {
            notes.push(format!("{}: NOT imported: {error}", import.account.name));
        }
        error.is_none()
    });
    let done = if dry_run {
        "would be imported"
    } else {
        "imported"
    };
    for import in &imports {
        let name = &import.account.name;
        notes.push(match import.account.wider_levels(database).as_str() {
            "" => format!("{name}: {done}, with its privileges in {database} only"),
            levels => format!("{name}: {done}, without its privileges on {levels}"),
        });
        if import.needs_password {
            notes.push(format!(
                "{name}: only mysql_native_password hashes can be copied; set a password"
            ));
        }
        for statement in &import.grants {
            // In a dry run, the tables are not in the catalog yet.
            let error = plan.add(session, statement).err();
            if let Some(error) = error.filter(|e| !dry_run || e.code().number != ER_NO_SUCH_TABLE) {
                notes.push(format!("{name}: skipped a grant or default role: {error}"));
            }
        }
    }
}

/// Imports the accounts of `database`; `who` is `None` for a dry run. What cannot be imported is noted.
pub(super) async fn import(
    cluster: &Cluster,
    login: &Login,
    database: &str,
    who: Option<&str>,
    notes: &mut Vec<String>,
) -> Result<Option<ChangeResult>, MetaError> {
    let (all, mariadb) = read(login).await.map_err(VerifyError::from)?;
    let imports = statements(cluster, &all, database, notes);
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
        let dry_run = who.is_none();
        add_to_plan(&mut plan, &session, imports, database, dry_run, notes);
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
