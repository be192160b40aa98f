//! Dumps a server's accounts as CREATE USER and GRANT statements.

use errors::number::{ER_CANNOT_USER, ER_NONEXISTING_GRANT, ER_PASSWORD_NO_MATCH};
use instance::{InstanceConn, InstanceError};
use mysql_async::prelude::Queryable;
use shard::account::{AccountName, TEMPORARY_ROLE};
use sql::ident::quote_name;

/// The start of the object of a statement that restores an account. The quoted account follows.
pub const ACCOUNT_OBJECT: &str = "account ";
/// The hosts of the locked accounts that views, routines and triggers run as.
const DEFINER_HOSTS: [&str; 3] = ["shardwright_user", "shardwright_file", "shardwright_undo"];
/// ER_NONEXISTING_GRANT, ER_CANNOT_USER and ER_PASSWORD_NO_MATCH: the account was dropped meanwhile.
const DROPPED: [u16; 3] = [ER_NONEXISTING_GRANT, ER_CANNOT_USER, ER_PASSWORD_NO_MATCH];

/// Returns true if a statement or object names one of the cluster's definer accounts.
pub fn is_definer(text: &str) -> bool {
    let quoted = |host| ['`', '\'', '"'].map(|quote| format!("@{quote}{host}{quote}"));
    DEFINER_HOSTS
        .into_iter()
        .flat_map(quoted)
        .any(|host| text.contains(&host))
}

/// Returns the user name and the quoted name of each account, roles first. A MariaDB role has no host.
pub async fn account_names(
    server: &mut InstanceConn,
) -> Result<Vec<(String, String)>, InstanceError> {
    let is_role = if server.mariadb {
        "is_role"
    } else {
        "account_locked"
    };
    let sql = format!("SELECT User, Host FROM mysql.user ORDER BY {is_role} = 'Y' DESC");
    let named = |(user, host): (String, String)| {
        let mut quoted = quote_name(&user);
        if !host.is_empty() {
            quoted = format!("{quoted}@{}", quote_name(&host));
        }
        (user, quoted)
    };
    Ok(server.conn.query_map(sql, named).await?)
}

/// True for the server's own accounts, and for those that a cluster recreates.
fn is_local(user: &str) -> bool {
    ["", "PUBLIC", "shardwright_commit", TEMPORARY_ROLE].contains(&user)
        || ["mysql.", "mariadb.", "shardwright_repl_"]
            .iter()
            .any(|start| user.starts_with(start))
        || AccountName::read(user).is_some()
}

/// Returns the statements that create the accounts and then grant their privileges, each with its object.
pub(crate) async fn dump(
    reader: &mut InstanceConn,
) -> Result<Vec<(String, Vec<u8>)>, InstanceError> {
    let mut creates = Vec::new();
    let mut grants = Vec::new();
    for (user, account) in account_names(reader).await? {
        if is_local(&user) && !is_definer(&account) {
            continue;
        }
        let object = format!("{ACCOUNT_OBJECT}{account}");
        if account == quote_name(&user) {
            creates.push((
                object.clone(),
                format!("CREATE ROLE IF NOT EXISTS {account}").into_bytes(),
            ));
        } else {
            for shown in show(reader, &format!("CREATE USER {account}")).await? {
                let rest = shown.strip_prefix(b"CREATE USER ").unwrap_or(&shown);
                creates.push((
                    object.clone(),
                    [b"CREATE USER IF NOT EXISTS ", rest].concat(),
                ));
            }
        }
        let shown = show(reader, &format!("GRANTS FOR {account}")).await?;
        grants.extend(shown.into_iter().map(|grant| (object.clone(), grant)));
    }
    creates.extend(grants);
    Ok(creates)
}

async fn show(reader: &mut InstanceConn, what: &str) -> Result<Vec<Vec<u8>>, InstanceError> {
    match reader
        .conn
        .query(format!("SHOW {what}"))
        .await
        .map_err(InstanceError::from)
    {
        Err(error) if error.code().is_some_and(|code| DROPPED.contains(&code)) => Ok(Vec::new()),
        shown => shown,
    }
}
