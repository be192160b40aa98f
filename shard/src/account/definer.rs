//! Definer accounts for views, routines, triggers and events.
//!
//! Each cluster user who has defined such an object gets a locked account with that user's privileges. It has
//! the user's name, so that SHOW CREATE and information_schema show the expected definer.

use super::privileges::{privilege_list, target};
use super::{AccountId, ManagementConn, lock_name, server_grants};
use crate::error::ShardError;
use catalog::routine::{RoutineId, RoutineKind};
use catalog::{Catalog, GrantLevel, Grants, Privilege, PrivilegeSet, TableName};
use errors::number::{
    ER_NONEXISTING_GRANT, ER_NONEXISTING_PROC_GRANT, ER_NONEXISTING_TABLE_GRANT,
    ER_PASSWORD_NO_MATCH, ER_SP_DOES_NOT_EXIST, ER_SPECIFIC_ACCESS_DENIED_ERROR,
};
use sql::ident::quote_name;
use sql::literal::quote_string;

/// Host part of definer accounts; matches no client and no account of the server itself. The underscore makes
/// it a pattern: servers with skip_name_resolve honour patterns but ignore host names.
const CLUSTER_USER_HOST: &str = "shardwright_user";
/// Host part for users from a configuration file, who are superusers regardless of the catalog.
const CONFIG_USER_HOST: &str = "shardwright_file";
/// Host part of the accounts that mark dropped definers, whose objects may remain.
const DROPPED_HOST: &str = "shardwright_dropped";
/// Named lock that serializes changes to definer privileges.
const LOCK: &str = "definers";
/// Timeout for that lock, in seconds.
const LOCK_S: u32 = 5;

/// The definer of a view, routine, trigger or event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definer {
    /// The user's key in the catalog, or its name in a configuration file.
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

    /// Returns the server privileges of the account, given the cluster's `databases`. A dropped user has
    /// none.
    pub fn privileges<'d>(
        &self,
        catalog: &Catalog,
        databases: impl IntoIterator<Item = &'d String>,
    ) -> Grants {
        let grants = if self.from_config {
            Grants::everything()
        } else {
            catalog.default_privileges(&self.user)
        };
        server_grants(
            AccountId::ROWS,
            &grants,
            &databases.into_iter().cloned().collect(),
        )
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

/// The privileges that an account has at one level.
struct HeldGrant {
    /// The level as SQL.
    on: String,
    level: GrantLevel,
    privileges: PrivilegeSet,
}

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

    /// Creates a definer account if needed, and revokes and grants until it has exactly the server privileges
    /// `wanted`.
    pub async fn put_definer(
        &mut self,
        definer: &Definer,
        wanted: &Grants,
    ) -> Result<(), ShardError> {
        let account = definer.to_string();
        let sql = format!("CREATE USER IF NOT EXISTS {account} ACCOUNT LOCK");
        self.conn.run_write(&sql).await?;
        for HeldGrant {
            on,
            level,
            privileges,
        } in self.held_grants(definer).await?
        {
            let kept = match &level {
                GrantLevel::Database(_) => {
                    let same = wanted.iter().find(|(level, _)| target(level) == on);
                    same.map_or(PrivilegeSet::default(), |(_, set)| set)
                }
                _ => wanted.at(&level),
            };
            // MySQL refuses a whole REVOKE that lists a privilege which the account lacks.
            let gone = privileges.without(kept);
            if gone.is_empty() {
                continue;
            }
            let gone = privilege_list(&level, gone);
            let revoke = format!("REVOKE {gone} ON {on} FROM {account}");
            if !matches!(level, GrantLevel::Routine(_)) {
                self.revoke(&revoke).await?;
                continue;
            }
            // A replica grants a definer privileges on its routines by itself. After a failover, the REVOKE
            // would stop the replication of a server that has no such grant, unless a GRANT precedes it.
            let grant = format!("GRANT {gone} ON {on} TO {account}");
            match self.conn.run_write(&grant).await {
                // DROP DATABASE has left the grant behind.
                Err(ShardError::Server { err, .. }) if err.code == ER_SP_DOES_NOT_EXIST => {
                    self.revoke_without_binlog(&revoke).await?
                }
                granted => {
                    granted?;
                    self.revoke(&revoke).await?
                }
            }
        }
        // A GRANT on a column needs a lock on its table, so it is not repeated.
        let mut held = Grants::default();
        if wanted.has_column_grants() {
            let now = self.held_grants(definer).await?.into_iter();
            let columns = now.filter(|grant| matches!(grant.level, GrantLevel::Column(..)));
            held.extend(columns.map(|grant| (grant.level, grant.privileges)));
        }
        for (level, set) in wanted.iter() {
            if held.at(&level) == set {
                continue;
            }
            self.grant_to(&account, &level, set).await?;
        }
        Ok(())
    }

    /// Lists the privileges that a definer account has.
    async fn held_grants(&mut self, definer: &Definer) -> Result<Vec<HeldGrant>, ShardError> {
        let own = format!(
            "WHERE Host = '{}' AND User = {}",
            definer.host(),
            quote_string(&definer.user)
        );
        let of_database = PrivilegeSet::OF_DATABASES.without(Privilege::DeleteHistory.into());
        let name_if_held =
            |p: Privilege| format!("IF({}_priv = 'Y', '{}', NULL)", p.column(), p.name());
        let of_database = Vec::from_iter(of_database.iter().map(name_if_held)).join(", ");
        let mut out = Vec::new();
        for columns in [
            format!("Db, '', '', CONCAT_WS(',', {of_database}) FROM mysql.db").as_str(),
            "Db, Table_name, 'COLUMN', Column_priv, Column_name FROM mysql.columns_priv",
            "Db, Table_name, 'TABLE', Table_priv FROM mysql.tables_priv",
            "Db, Routine_name, Routine_type, Proc_priv FROM mysql.procs_priv",
        ] {
            for row in self
                .conn
                .rows_of(&format!("SELECT {columns} {own}"))
                .await?
            {
                let [database, name, kind, names, column] =
                    [0, 1, 2, 3, 4].map(|n| row.get(n).map_or("", |v| v.trim_end_matches(' ')));
                let routine = |kind| GrantLevel::Routine(RoutineId::new(kind, database, name));
                let level = match kind {
                    "" => GrantLevel::Database(database.to_string()),
                    "TABLE" => GrantLevel::Table(TableName::new(database, name)),
                    "COLUMN" => {
                        GrantLevel::Column(TableName::new(database, name), column.to_string())
                    }
                    "FUNCTION" => routine(RoutineKind::Function),
                    _ => routine(RoutineKind::Procedure),
                };
                // A database is stored as the pattern that was granted.
                let on = if kind.is_empty() {
                    format!("{}.*", quote_name(database))
                } else {
                    target(&level)
                };
                let privileges = names.split(',').filter_map(PrivilegeSet::named);
                let privileges = privileges.fold(PrivilegeSet::default(), PrivilegeSet::with);
                out.push(HeldGrant {
                    on,
                    level,
                    privileges,
                });
            }
        }
        Ok(out)
    }

    /// Runs a REVOKE; a grant that is already gone is not an error.
    async fn revoke(&mut self, sql: &str) -> Result<(), ShardError> {
        match self.conn.run_write(sql).await {
            Err(ShardError::Server { err, .. })
                if [
                    ER_PASSWORD_NO_MATCH,
                    ER_NONEXISTING_GRANT,
                    ER_NONEXISTING_TABLE_GRANT,
                    ER_NONEXISTING_PROC_GRANT,
                ]
                .contains(&err.code) =>
            {
                Ok(())
            }
            other => other.map(drop),
        }
    }

    /// Runs a REVOKE on this server only. A replica that has the grant loses it when it is promoted.
    async fn revoke_without_binlog(&mut self, sql: &str) -> Result<(), ShardError> {
        match self.conn.run("SET SESSION sql_log_bin = 0").await {
            // An account that manages replicas has this privilege.
            Err(ShardError::Server { err, .. }) if err.code == ER_SPECIFIC_ACCESS_DENIED_ERROR => {
                return self.revoke(sql).await;
            }
            other => drop(other?),
        }
        let revoked = self.revoke(sql).await;
        self.conn.run("SET SESSION sql_log_bin = 1").await?;
        revoked
    }

    /// Drops a definer account. The objects it defined then fail with error 1449, as on a single server.
    pub async fn drop_definer(&mut self, definer: &Definer) -> Result<(), ShardError> {
        let marker = dropped_marker(&definer.user);
        let sql = format!("CREATE USER IF NOT EXISTS {marker} ACCOUNT LOCK");
        self.conn.run_write(&sql).await?;
        let sql = format!("DROP USER IF EXISTS {definer}");
        self.conn.run_write(&sql).await.map(drop)
    }

    /// Recreates, without privileges, the dropped definer accounts whose user `exists` again.
    pub async fn restore_definers(
        &mut self,
        exists: impl Fn(&str) -> bool,
    ) -> Result<(), ShardError> {
        let sql = format!("SELECT User FROM mysql.user WHERE Host = '{DROPPED_HOST}'");
        for user in self.column(&sql).await? {
            if exists(&user) {
                let marker = dropped_marker(&user);
                let from_config = false;
                let definer = Definer { user, from_config };
                self.put_definer(&definer, &Grants::default()).await?;
                self.conn
                    .run_write(&format!("DROP USER IF EXISTS {marker}"))
                    .await?;
            }
        }
        Ok(())
    }
}

fn dropped_marker(user: &str) -> String {
    format!("{}@`{DROPPED_HOST}`", quote_name(user))
}
