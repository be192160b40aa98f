//! The connection, and the requests that are the same for all its users.

use crate::{InstanceError, InstanceLogin};
use errors::number::ER_NO_SUCH_THREAD;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Row, SslOpts};
use std::collections::HashMap;
use std::time::Duration;
use supervisor::Backoff;

/// How often, and at which interval, the rollback of prepared XA branches is tried.
const ROLLBACK_ATTEMPTS_MAX: u32 = 100;
const ROLLBACK_INTERVAL: Duration = Duration::from_millis(50);

/// A row or a list of variables, by name.
pub type NamedValues = HashMap<String, String>;

/// A connection of the management account to one instance. Its methods have no timeouts.
pub struct InstanceConn {
    /// The driver's connection.
    pub conn: Conn,
    /// True for MariaDB.
    pub mariadb: bool,
    /// True if the shard requires TLS.
    pub with_tls: bool,
    /// The result of `VERSION()`.
    pub version: String,
}

impl InstanceConn {
    /// Connects and logs in.
    pub async fn connect(
        login: &InstanceLogin,
        host: &str,
        port: u16,
    ) -> Result<Self, InstanceError> {
        let tls = login.tls_ca.clone().map(|ca| {
            let options = SslOpts::default().with_root_certs(vec![ca.into()]);
            options.with_disable_built_in_roots(true)
        });
        let options = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(port)
            .user(Some(&login.user))
            .pass(Some(&login.password))
            .prefer_socket(false)
            // A row can be larger than the server's limit, which applies to each value.
            .max_allowed_packet(Some(1 << 30))
            .ssl_opts(tls);
        let mut conn = Conn::new(options).await?;
        let version: String = conn
            .query_first("SELECT VERSION()")
            .await?
            .unwrap_or_default();
        let mut server = Self {
            conn,
            mariadb: version.contains("MariaDB"),
            version,
            with_tls: login.tls_ca.is_some(),
        };
        server
            .run("SET SESSION lock_wait_timeout = 2, autocommit = 1, sql_mode = ''")
            .await?;
        Ok(server)
    }

    /// Runs a statement and discards its result.
    pub async fn run(&mut self, sql: &str) -> Result<(), InstanceError> {
        Ok(self.conn.query_drop(sql).await?)
    }

    /// Runs a query and returns its rows, with NULL as the empty string. Column names are in lower case, with
    /// `source` and `replica` for MariaDB's older words.
    pub async fn rows(&mut self, sql: &str) -> Result<Vec<NamedValues>, InstanceError> {
        self.projected_rows(sql, |_| true).await
    }

    /// Like [`Self::rows`], with only the columns whose original name `is_wanted` accepts.
    pub async fn projected_rows(
        &mut self,
        sql: &str,
        is_wanted: fn(&[u8]) -> bool,
    ) -> Result<Vec<NamedValues>, InstanceError> {
        let rows: Vec<Row> = self.conn.query(sql).await?;
        let named = |row: &Row| {
            let cell = |(n, column): (usize, &mysql_async::Column)| {
                let bytes = row.get_opt::<Option<Vec<u8>>, _>(n).and_then(|v| v.ok()?);
                let text = String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
                (normalized(&column.name_str()), text)
            };
            let columns = row.columns_ref().iter().enumerate();
            columns
                .filter(|(_, column)| is_wanted(column.name_ref()))
                .map(cell)
                .collect()
        };
        Ok(rows.iter().map(named).collect())
    }

    /// Runs SHOW VARIABLES or SHOW STATUS. Names are normalized like the columns of [`Self::rows`].
    pub async fn variables(&mut self, sql: &str) -> Result<NamedValues, InstanceError> {
        let rows: Vec<(String, Option<String>)> = self.conn.query(sql).await?;
        let named = rows
            .into_iter()
            .map(|(name, value)| (normalized(&name), value.unwrap_or_default()));
        Ok(named.collect())
    }

    /// Returns true if `read_only` is on, from which the management account may be exempt.
    pub async fn is_read_only(&mut self) -> Result<bool, InstanceError> {
        let writable = "SELECT 1 FROM DUAL WHERE CONCAT(@@global.read_only) IN ('0', 'OFF')";
        Ok(self.rows(writable).await?.is_empty())
    }

    /// Returns the quoted path of the CA file with which this server verifies another one: its own `ssl_ca`.
    /// `None` if it has none, or the shard uses no TLS.
    pub async fn quoted_ca_file(&mut self) -> Result<Option<String>, InstanceError> {
        if !self.with_tls {
            return Ok(None);
        }
        let file: Option<Option<String>> = self.conn.query_first("SELECT @@global.ssl_ca").await?;
        let file = file.flatten().filter(|file| !file.is_empty());
        Ok(file.map(|file| sql::literal::quote_string(&file)))
    }

    /// Kills a connection, if it still exists.
    pub async fn kill(&mut self, thread: u64) -> Result<(), InstanceError> {
        match self.run(&format!("KILL CONNECTION {thread}")).await {
            Err(error) if error.code() == Some(ER_NO_SUCH_THREAD) => Ok(()),
            other => other,
        }
    }

    /// Rolls back all prepared XA branches. Fails if a session still has one after 5 s.
    pub async fn roll_back_prepared(&mut self) -> Result<(), InstanceError> {
        let recover = if self.mariadb {
            "XA RECOVER FORMAT = 'SQL'"
        } else {
            "XA RECOVER CONVERT XID"
        };
        let mut last_error = String::new();
        let mut retries = Backoff::fixed(ROLLBACK_INTERVAL).attempts(ROLLBACK_ATTEMPTS_MAX);
        while retries.next_attempt().await {
            let branches: Vec<(i64, usize, usize, String)> = self.conn.query(recover).await?;
            if branches.is_empty() {
                return Ok(());
            }
            for (format, gtrid_length, _, data) in branches {
                let digits = data
                    .strip_prefix("0x")
                    .and_then(|d| d.split_at_checked(2 * gtrid_length));
                let xid = digits.map(|(gtrid, bqual)| format!("X'{gtrid}', X'{bqual}', {format}"));
                // It fails until a killed session has let go of the branch.
                if let Err(error) = self
                    .run(&format!("XA ROLLBACK {}", xid.unwrap_or(data)))
                    .await
                {
                    last_error = error.to_string();
                }
            }
        }
        Err(InstanceError::Unexpected(last_error))
    }

    /// Takes a named lock from its holder, whose connection is killed, and turns off the session's binlog.
    /// Fails with [`InstanceError::Unexpected`] if the holder has not ended after `wait_s` seconds.
    pub async fn take_lock(
        &mut self,
        purpose: &str,
        cluster: &str,
        wait_s: u32,
    ) -> Result<(), InstanceError> {
        // Clients can take named locks too, but cannot read the cluster's random name.
        let name = sql::literal::quote_string(&format!("shardwright_{purpose}_{cluster}"));
        let name = format!("LEFT(SHA2({name}, 256), 60)");
        let holder: Option<Option<u64>> = self
            .conn
            .query_first(format!("SELECT IS_USED_LOCK({name})"))
            .await?;
        if let Some(thread) = holder.flatten().filter(|t| *t != u64::from(self.conn.id())) {
            self.kill(thread).await?;
        }
        let taken: Option<Option<u8>> = self
            .conn
            .query_first(format!("SELECT GET_LOCK({name}, {wait_s})"))
            .await?;
        if taken.flatten() != Some(1) {
            return Err(InstanceError::Unexpected(
                "an earlier change of the server has not ended yet".into(),
            ));
        }
        self.run("SET SESSION sql_log_bin = 0").await
    }
}

fn normalized(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    name.replace("master", "source").replace("slave", "replica")
}
