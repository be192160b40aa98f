//! Grants the cluster's roles, whichever management account created them.
//!
//! MariaDB lets only a role's administrator grant it, and at first that is only its creator. No privilege
//! replaces that, so another management account has to add itself to the grant table.

use super::ManagementConn;
use crate::error::ShardError;
use errors::number::ER_ACCESS_DENIED_NO_PASSWORD_ERROR;

impl ManagementConn {
    /// Grants one of the cluster's roles, whose name needs no quoting, to `grantee`, given as SQL.
    pub(super) async fn grant_role(&mut self, role: &str, grantee: &str) -> Result<(), ShardError> {
        let grant = format!("GRANT {role} TO {grantee}");
        match self.conn.run_write(&grant).await {
            // The account lacks the role's ADMIN OPTION.
            Err(ShardError::Server { err, .. })
                if self.mariadb && err.code == ER_ACCESS_DENIED_NO_PASSWORD_ERROR => {}
            other => return other.map(drop),
        }
        // Not in the binlog: a row event could conflict with the grants of a replica or a restored server.
        // A new primary repeats this step.
        let become_admin = format!(
            "SET STATEMENT sql_log_bin = 0 FOR \
             REPLACE INTO mysql.roles_mapping (Host, User, Role, Admin_option) VALUES \
             (SUBSTRING_INDEX(CURRENT_USER(), '@', -1), REGEXP_REPLACE(CURRENT_USER(), '@[^@]*$', ''), \
             '{role}', 'Y')"
        );
        self.conn.run(&become_admin).await?;
        self.conn.run("FLUSH LOCAL PRIVILEGES").await?;
        self.conn.run_write(&grant).await.map(drop)
    }
}
