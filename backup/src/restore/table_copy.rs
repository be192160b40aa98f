//! Copies a restored table into the running cluster, through a proxy. It gets its name only once it is
//! complete.

use super::target::{log_in, value};
use crate::error::{BackupError, failed, refused};
use catalog::{Table, TableName};
use dump::{SnapshotError, StatementSink, TableCopy};
use instance::{InstanceConn, InstanceLogin};
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use sql::ident::{quote_name, quote_names};
use sql::literal::quote_string;

/// The smallest default of `max_allowed_packet`.
const PACKET_BYTES: usize = 16 << 20;
/// The part of [`dump::WRITER_SETTINGS`] that rows need. A client of a proxy may not set the rest.
const SESSION: &str = "SET NAMES utf8mb4, time_zone = '+00:00', explicit_defaults_for_timestamp = 1, \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION' \
    /*M! , check_constraint_checks = 0, max_statement_time = 0 */ /*!80017 , max_execution_time = 0 */";

/// How to reach the SQL port of a proxy.
#[derive(Clone)]
pub struct ProxyLogin {
    /// The host and the port.
    pub address: (String, u16),
    /// An account that may create, fill, rename and drop tables in the destination's database.
    pub login: InstanceLogin,
}

impl ProxyLogin {
    /// Opens a connection. One is not kept, because it would be idle while a shard is restored.
    async fn connect(&self) -> Result<InstanceConn, BackupError> {
        let (host, port) = &self.address;
        let mut conn = log_in(&self.login, host, *port).await?;
        conn.run(SESSION).await?;
        Ok(conn)
    }
}

struct ProxySink(InstanceConn);

impl StatementSink for ProxySink {
    async fn write(&mut self, _: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        Ok(self.0.conn.query_drop(statement).await?)
    }
}

/// A table on its way into the cluster.
pub(super) struct IncomingTable<'t> {
    /// The table as of the restore point.
    pub source: &'t Table,
    pub destination: &'t TableName,
    pub proxy: &'t ProxyLogin,
    /// The rows copied so far; `None` before the table is created.
    pub rows: Option<u64>,
    /// The lowest AUTO_INCREMENT value that the table had not used, as far as is known.
    pub next_id: u64,
}

impl IncomingTable<'_> {
    /// The name until the table is complete. A repeated restore finds and drops an unfinished one.
    fn staging_name(&self) -> TableName {
        let tag = crc32fast::hash(self.destination.table.as_bytes());
        TableName::new(&self.destination.database, format!("_restoring_{tag:08x}"))
    }

    /// Checks that the address is a proxy's, and that the destination is free.
    pub(super) async fn check(&self) -> Result<(), BackupError> {
        let destination = self.destination;
        let (host, port) = &self.proxy.address;
        let connected = self.proxy.connect().await;
        let mut conn =
            connected.map_err(|error| error.on(&format!("the proxy at {host}:{port}")))?;
        if conn.run("EXPLAIN SHARD SELECT 1").await.is_err() {
            return refused(format!("{host}:{port} is not the SQL port of a proxy"));
        }
        if let Err(error) = conn
            .run(&format!("USE {}", quote_name(&destination.database)))
            .await
        {
            return refused(format!(
                "{destination} needs its database, so create that first: {error}"
            ));
        }
        let exists = format!("SELECT COUNT(*) FROM {} WHERE FALSE", destination.quoted());
        match value::<u64>(&mut conn, &exists).await? {
            Some(_) => refused(format!(
                "{destination} exists: choose another name with --as"
            )),
            None => Ok(()),
        }
    }

    /// Creates the table without foreign keys and triggers, sharded by the same columns if it was sharded.
    /// Its former rule may name shards that are gone, or expire old rows.
    async fn create(
        &self,
        scratch: &mut InstanceConn,
        proxy: &mut InstanceConn,
    ) -> Result<(), BackupError> {
        let name = &self.source.name;
        scratch
            .run("SET SESSION sql_mode = '', sql_quote_show_create = 1, time_zone = '+00:00'")
            .await?;
        let shown: Option<Row> = scratch
            .conn
            .query_first(format!("SHOW CREATE TABLE {}", name.quoted()))
            .await?;
        let create: Option<Vec<u8>> = shown.and_then(|row| row.get_opt(1)?.ok());
        let create = String::from_utf8_lossy(create.as_deref().unwrap_or_default()).into_owned();
        let body = schema::show_create::like(&create, &name.table, scratch.mariadb);
        let body = body.ok_or_else(|| failed(format!("cannot read the definition of {name}")))?;
        let staging = self.staging_name().quoted();
        proxy
            .run(&format!("DROP TABLE IF EXISTS {staging}"))
            .await?;
        let rule = match self.source.sharding() {
            Some(sharding) => format!(
                "HASH ({})",
                quote_names(sharding.key.iter().map(|key| &key.name))
            ),
            None => "SINGLE".to_string(),
        };
        Ok(proxy
            .run(&format!("CREATE TABLE {staging} {body} SHARD BY {rule}"))
            .await?)
    }

    /// Adds the rows that a restored shard has.
    pub(super) async fn copy_from(&mut self, mut scratch: InstanceConn) -> Result<(), BackupError> {
        let mut proxy = self.proxy.connect().await?;
        if self.rows.is_none() {
            self.create(&mut scratch, &mut proxy).await?;
        }
        let source = &self.source.name;
        let count = value::<u64>(
            &mut scratch,
            &format!("SELECT COUNT(*) FROM {}", source.quoted()),
        )
        .await?;
        let count =
            count.ok_or_else(|| failed(format!("the restored shard has no table {source}")))?;
        *self.rows.get_or_insert(0) += count;
        let [database, table] = [&source.database, &source.table].map(|name| quote_string(name));
        let counter = format!(
            "SELECT AUTO_INCREMENT FROM information_schema.TABLES \
             WHERE TABLE_SCHEMA = {database} AND TABLE_NAME = {table}"
        );
        self.next_id = self
            .next_id
            .max(value(&mut scratch, &counter).await?.unwrap_or(1));
        let copy = TableCopy {
            source,
            destination: &self.staging_name(),
            columns: &self.source.definition.columns,
        };
        Ok(copy
            .dump(&mut scratch, PACKET_BYTES, &mut ProxySink(proxy))
            .await?)
    }

    /// Gives the table its name, and returns its number of rows.
    pub(super) async fn finish(&self) -> Result<u64, BackupError> {
        let mut proxy = self.proxy.connect().await?;
        let staging = self.staging_name().quoted();
        let count = value::<u64>(&mut proxy, &format!("SELECT COUNT(*) FROM {staging}")).await?;
        let Some(count) = count.filter(|_| count == self.rows) else {
            return refused(format!(
                "{staging} was changed during the restore: repeat the command"
            ));
        };
        if self.next_id > 1 {
            proxy
                .run(&format!(
                    "ALTER TABLE {staging} AUTO_INCREMENT = {}",
                    self.next_id
                ))
                .await?;
        }
        proxy
            .run(&format!(
                "RENAME TABLE {staging} TO {}",
                self.destination.quoted()
            ))
            .await?;
        Ok(count)
    }
}
