//! Connections to PostgreSQL servers, and the objects that the proxies need there.

use crate::failure::describe;
use shard::Login;
use shard::net::enable_keepalive;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Settings on which the translation relies, whatever the server's defaults are. JIT compilation costs more
/// than it saves on short statements.
const OPTIONS: &str = "-c DateStyle=ISO,YMD -c IntervalStyle=postgres -c TimeZone=UTC -c \
    extra_float_digits=3 -c search_path=pg_catalog -c standard_conforming_strings=on -c \
    transform_null_equals=off -c array_nulls=on -c default_transaction_isolation=read\\ committed -c \
    client_min_messages=error -c jit=off -c client_connection_check_interval=1000 -c statement_timeout=0";

/// Creates the roles and functions that all proxies share. `shardwright_owner` owns the tables, and every
/// session acts as `shardwright_rows`, so that any proxy can resolve another's prepared transaction.
pub(crate) const SETUP: &str = concat!(include_str!("roles.sql"), include_str!("setup.sql"));

/// A connection to a PostgreSQL server.
pub(crate) struct Connection {
    pub client: Client,
    /// Ends when the connection is lost.
    pub driver: JoinHandle<()>,
}

/// Why no connection was opened.
#[derive(Debug)]
pub(crate) enum ConnectError {
    /// The server has no free connection.
    Full,
    /// Any other reason.
    Other(String),
}

impl std::fmt::Display for ConnectError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Full => "the server has no free connection",
            Self::Other(why) => why,
        })
    }
}

impl From<tokio_postgres::Error> for ConnectError {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.code() {
            Some(&SqlState::TOO_MANY_CONNECTIONS) => Self::Full,
            _ => Self::Other(describe(&error)),
        }
    }
}

impl From<std::io::Error> for ConnectError {
    fn from(error: std::io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A running statement would otherwise keep the connection open.
        self.driver.abort();
    }
}

impl Connection {
    /// Logs in to `database`, over TLS if the login has a CA.
    pub(crate) async fn open(
        login: &Login,
        database: &str,
        application: &str,
    ) -> Result<Self, ConnectError> {
        let tcp = TcpStream::connect((&*login.host, login.port)).await?;
        tcp.set_nodelay(true)?;
        enable_keepalive(
            &tcp,
            login.timeouts.keepalive,
            login.timeouts.unacknowledged,
        )?;
        let mut config = Config::new();
        config
            .user(&*login.user)
            .password(&*login.password)
            .dbname(database);
        config.options(OPTIONS).application_name(application);
        // The session sees the connection's error in its next request.
        let Some(tls) = &login.tls else {
            let (client, driver) = config
                .ssl_mode(SslMode::Disable)
                .connect_raw(tcp, NoTls)
                .await?;
            return Ok(Self {
                client,
                driver: tokio::spawn(async { drop(driver.await) }),
            });
        };
        let mut connector = MakeRustlsConnect::new(rustls::ClientConfig::clone(tls));
        let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut connector, &login.host);
        let tls = tls.map_err(|error| ConnectError::Other(format!("TLS: {error}")))?;
        let (client, driver) = config
            .ssl_mode(SslMode::Require)
            .connect_raw(tcp, tls)
            .await?;
        Ok(Self {
            client,
            driver: tokio::spawn(async { drop(driver.await) }),
        })
    }

    /// Runs statements without parameters, and returns the rows of all of them, with NULL as an empty string.
    pub(crate) async fn rows(&self, sql: &str) -> Result<Vec<Vec<String>>, tokio_postgres::Error> {
        let row = |message: SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => Some(
                (0..row.len())
                    .map(|n| row.get(n).unwrap_or_default().to_string())
                    .collect(),
            ),
            _ => None,
        };
        Ok(self
            .client
            .simple_query(sql)
            .await?
            .into_iter()
            .filter_map(row)
            .collect())
    }
}
