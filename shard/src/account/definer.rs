//! Definer accounts for views, routines, triggers and events.
//!
//! Each cluster user who has defined such an object gets a locked account with that user's privileges. It has
//! the user's name, so that SHOW CREATE and information_schema show the expected definer.

use super::{ManagementConn, lock_name, pattern, privileges};
use crate::error::ShardError;
use catalog::{Catalog, EffectivePrivileges, PrivilegeSet};
use sql::ident::quote_string;
use std::collections::BTreeMap;

/// Host part of definer accounts; matches no client and no account of the server itself. The underscore makes
/// it a pattern: servers with skip_name_resolve honour patterns but ignore host names.
const CLUSTER_USER_HOST: &str = "shardwright_user";
/// Host part for users from a configuration file, who are superusers regardless of the catalog.
const CONFIG_USER_HOST: &str = "shardwright_file";
/// Named lock that serializes changes to definer privileges.
const LOCK: &str = "definers";
/// Timeout for that lock, in seconds.
const LOCK_S: u32 = 5;

/// The definer of a view, routine, trigger or event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definer {
    /// The user's name.
    pub user: String,
    /// True if the user comes from a configuration file.
    pub from_config: bool,
}

impl Definer {
    /// Parses `user@host` as servers print it. Returns `None` if it is not a definer account.
    pub fn read(text: &str) -> Option<Definer> {
        let (user, host) = text.rsplit_once('@')?;
        let from_config = match host {
            CLUSTER_USER_HOST => false,
            CONFIG_USER_HOST => true,
            _ => return None,
        };
        let user = user.to_string();
        Some(Definer { user, from_config })
    }

    /// Returns the user's privileges on each of `databases`, omitting those with none. The map is empty for a
    /// dropped user.
    pub fn privileges<'d>(
        &self,
        catalog: &Catalog,
        databases: impl IntoIterator<Item = &'d String>,
    ) -> BTreeMap<String, PrivilegeSet> {
        let set = match catalog.users.get(&self.user) {
            _ if self.from_config => EffectivePrivileges::everything(),
            Some(user) => EffectivePrivileges::of(user),
            None => return BTreeMap::new(),
        };
        let all = databases.into_iter().map(|d| (d.clone(), set.on(d)));
        all.filter(|(_, allowed)| !allowed.is_empty()).collect()
    }

    /// Returns `user@host`, the inverse of [`Definer::read`].
    pub fn account_name(&self) -> String {
        format!("{}@{}", self.user, self.host())
    }

    fn host(&self) -> &'static str {
        if self.from_config {
            CONFIG_USER_HOST
        } else {
            CLUSTER_USER_HOST
        }
    }
}

/// Formats the account for SQL, valid under every sql_mode.
impl std::fmt::Display for Definer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let plain = self.user.replace('`', "``");
        write!(f, "`{plain}`@`{}`", self.host())
    }
}

/// Every database-level privilege that a definer account may have been granted.
const ALL: [&str; 14] = [
    "SELECT",
    "INSERT",
    "UPDATE",
    "DELETE",
    "EXECUTE",
    "LOCK TABLES",
    "CREATE TEMPORARY TABLES",
    "SHOW VIEW",
    "REFERENCES",
    "TRIGGER",
    "EVENT",
    "CREATE",
    "ALTER",
    "DROP",
];

impl ManagementConn {
    /// Acquires the definer lock until the connection closes. Returns false if another connection holds it.
    pub async fn lock_definers(&mut self) -> Result<bool, ShardError> {
        let sql = format!("SELECT GET_LOCK({}, {LOCK_S})", lock_name(LOCK));
        Ok(self.column(&sql).await?.first().is_some_and(|n| n == "1"))
    }

    /// Lists the definers that have an account on this server.
    pub async fn definers(&mut self) -> Result<Vec<Definer>, ShardError> {
        let mut out = Vec::new();
        for from_config in [false, true] {
            let host = if from_config {
                CONFIG_USER_HOST
            } else {
                CLUSTER_USER_HOST
            };
            let sql = format!("SELECT User FROM mysql.user WHERE Host = '{host}'");
            let users = self.column(&sql).await?.into_iter();
            out.extend(users.map(|user| Definer { user, from_config }));
        }
        Ok(out)
    }

    /// Creates a definer account if needed, and grants or revokes until it has exactly `allowed` per
    /// database.
    pub async fn put_definer(
        &mut self,
        definer: &Definer,
        allowed: &BTreeMap<String, PrivilegeSet>,
    ) -> Result<(), ShardError> {
        let account = definer.to_string();
        let sql = format!("CREATE USER IF NOT EXISTS {account} ACCOUNT LOCK");
        self.conn.run_write(&sql).await?;
        let sql = format!(
            "SELECT Db FROM mysql.db WHERE Host = '{}' AND User = {}",
            definer.host(),
            quote_string(&definer.user, false)
        );
        let had = self.column(&sql).await?;
        for (database, allowed) in allowed {
            let on = pattern(database);
            let wanted = privileges::of_rows(*allowed);
            if !wanted.is_empty() {
                let sql = format!("GRANT {} ON {on}.* TO {account}", wanted.join(", "));
                self.conn.run_write(&sql).await?;
            }
            let gone: Vec<_> = ALL
                .iter()
                .filter(|p| !wanted.contains(p))
                .copied()
                .collect();
            if had
                .iter()
                .any(|stored| format!("`{}`", stored.replace('`', "``")) == on)
            {
                let sql = format!("REVOKE {} ON {on}.* FROM {account}", gone.join(", "));
                self.revoke(&sql).await?;
            }
        }
        let named: Vec<_> = allowed.keys().map(|d| pattern(d)).collect();
        for stored in had {
            let on = format!("`{}`", stored.replace('`', "``"));
            if !named.contains(&on) {
                let sql = format!("REVOKE ALL PRIVILEGES ON {on}.* FROM {account}");
                self.revoke(&sql).await?;
            }
        }
        Ok(())
    }

    /// Runs a REVOKE; a grant that is already gone is not an error.
    async fn revoke(&mut self, sql: &str) -> Result<(), ShardError> {
        match self.conn.run_write(sql).await {
            Err(ShardError::Server { err, .. }) if [1133, 1141, 1147].contains(&err.code) => Ok(()),
            other => other.map(drop),
        }
    }

    /// Drops a definer account. The objects it defined then fail with error 1449, as on a single server.
    pub async fn drop_definer(&mut self, definer: &Definer) -> Result<(), ShardError> {
        let sql = format!("DROP USER IF EXISTS {definer}");
        self.conn.run_write(&sql).await.map(drop)
    }
}
