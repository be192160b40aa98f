//! Dumps and restores a shard's database with PostgreSQL's own client programs.

use catalog::TableName;
use postgres_sql::names::{literal, quote, quote_table};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use tokio::process::{Child, Command};

/// The schemas of the proxies themselves.
const INTERNAL_SCHEMAS: [&str; 2] = ["shardwright_sys", "shardwright_move"];

/// A database, and the management account on it.
#[derive(Clone)]
pub struct PostgresDatabase {
    /// The server's host and port.
    pub address: (String, u16),
    /// The database's name.
    pub name: String,
    /// The management account.
    pub user: String,
    /// Its password, which the programs get through their environment.
    pub password: String,
    /// The CA certificate; with it, TLS is required.
    pub tls_ca: Option<PathBuf>,
}

/// Why a dump or a restore has failed.
#[derive(Debug, thiserror::Error)]
pub enum PgDumpError {
    /// The program with this name could not be started.
    #[error("cannot run {0}: {1}; install postgresql-client of the server's version")]
    Spawn(String, std::io::Error),
    /// A program's output could not be read.
    #[error(transparent)]
    Output(std::io::Error),
    /// A program has failed, with this message and status.
    #[error("{0} ({1})")]
    Exit(String, ExitStatus),
    /// A restore would overwrite data.
    #[error("the database {database} is not empty: it has the schema {schema}; use a new one")]
    NotEmpty {
        /// The target database.
        database: String,
        /// One of its schemas.
        schema: String,
    },
}

/// Waits for a program of [`PostgresDatabase`], and returns its output.
///
/// # Errors
/// The program has failed; the text is its own.
pub async fn finish(child: Child) -> Result<String, PgDumpError> {
    let output = child
        .wait_with_output()
        .await
        .map_err(PgDumpError::Output)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_string();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(PgDumpError::Exit(text(&output.stderr), output.status))
    }
}

impl PostgresDatabase {
    fn spawn(&self, program: &str, arguments: &[String]) -> Result<Child, PgDumpError> {
        let mut command = Command::new(program);
        command
            .env("PGHOST", &self.address.0)
            .env("PGPORT", self.address.1.to_string())
            .env("PGDATABASE", &self.name);
        command
            .env("PGUSER", &self.user)
            .env("PGPASSWORD", &self.password)
            .env("PGCONNECT_TIMEOUT", "10");
        command.env(
            "PGOPTIONS",
            "-c statement_timeout=0 -c client_min_messages=error",
        );
        if let Some(ca) = &self.tls_ca {
            command
                .env("PGSSLMODE", "verify-full")
                .env("PGSSLROOTCERT", ca);
        }
        command
            .arg("--no-password")
            .args(arguments)
            .kill_on_drop(true);
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        child.map_err(|error| PgDumpError::Spawn(program.to_string(), error))
    }

    /// Runs statements in one transaction, and returns the values of the last one.
    async fn run(&self, sql: &str) -> Result<String, PgDumpError> {
        finish(self.spawn("psql", &["-XqAt".to_string(), format!("--command={sql}")])?).await
    }

    /// Starts pg_dump on an exported snapshot. It has locked all tables before it writes its first byte.
    pub fn dump<'d>(
        &self,
        snapshot: &str,
        databases: impl Iterator<Item = &'d str>,
    ) -> Result<Child, PgDumpError> {
        let fixed = [
            "--format=custom",
            "--compress=0",
            "--role=shardwright_owner",
            "--lock-wait-timeout=30s",
        ]
        .map(String::from);
        let schemas = databases
            .chain(INTERNAL_SCHEMAS)
            .map(|name| format!("--schema={}", quote(name)));
        self.spawn(
            "pg_dump",
            &Vec::from_iter(
                fixed
                    .into_iter()
                    .chain([format!("--snapshot={snapshot}")])
                    .chain(schemas),
            ),
        )
    }

    /// Checks that a restore would overwrite nothing but an unfinished restore.
    pub async fn check_empty(&self) -> Result<(), PgDumpError> {
        let sql = "SELECT nspname FROM pg_namespace WHERE nspname NOT IN ('public', 'information_schema') \
                   AND nspname !~ '^pg_' AND to_regnamespace('shardwright_restore') IS NULL LIMIT 1";
        match &*self.run(sql).await? {
            "" => Ok(()),
            schema => Err(PgDumpError::NotEmpty {
                database: self.name.clone(),
                schema: schema.to_string(),
            }),
        }
    }

    /// Starts pg_restore, which reads a dump of these databases from its standard input.
    pub async fn begin_restore<'d>(
        &self,
        databases: impl Iterator<Item = &'d str>,
    ) -> Result<Child, PgDumpError> {
        let schemas = Vec::from_iter(databases.chain(INTERNAL_SCHEMAS).map(quote)).join(", ");
        let clear = format!(
            "SET LOCAL ROLE shardwright_owner; CREATE SCHEMA IF NOT EXISTS shardwright_restore; DROP SCHEMA \
             IF EXISTS {schemas} CASCADE"
        );
        self.run(&format!("{}{clear}", include_str!("roles.sql")))
            .await?;
        self.spawn(
            "pg_restore",
            &[
                "--dbname=",
                "--single-transaction",
                "--role=shardwright_owner",
            ]
            .map(String::from),
        )
    }

    /// Returns the largest value of an integer column; 0 if the database lacks the table or its rows.
    pub async fn largest_id(&self, table: &TableName, column: &str) -> u64 {
        let sql = format!(
            "SET ROLE shardwright_rows; SELECT max({}) FROM {}",
            quote(column),
            quote_table(table)
        );
        self.run(&sql)
            .await
            .ok()
            .and_then(|largest| largest.parse().ok())
            .unwrap_or(0)
    }

    /// Gives a restored database to the cluster with this name, and protects it from further restores.
    pub async fn end_restore(&self, cluster: &str) -> Result<(), PgDumpError> {
        let sql = format!(
            "SET LOCAL ROLE shardwright_owner; DROP SCHEMA IF EXISTS shardwright_move CASCADE; \
             DELETE FROM shardwright_sys.reshard; UPDATE shardwright_sys.owner SET cluster = {}; \
             DROP SCHEMA shardwright_restore",
            literal(cluster)
        );
        self.run(&sql).await.map(drop)
    }
}
