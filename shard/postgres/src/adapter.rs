//! Opens the two connections of a session, and starts its task.

use crate::backend::Backend;
use crate::dialect::Dialect;
use crate::responder::Responder;
use crate::server::{ConnectError, Connection, SETUP};
use crate::session::Session;
use catalog::Catalog;
use errors::AvailabilityError;
use shard::login::{Adapted, Adapter};
use shard::{ConnClass, Login, ServerConn, ShardError, ShardLookup};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::watch;

/// The capacity of the stream in each direction.
const STREAM_BYTES: usize = 256 << 10;
/// The adapter caches no statement on the dialect shard.
const PREPARED_MAX: usize = 1;

/// Connects to a PostgreSQL shard.
#[derive(Debug, Clone)]
pub struct PostgresAdapter {
    /// The PostgreSQL database.
    pub database: String,
    /// The current catalog, which names the dialect shard.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The process's handles, among them that of the dialect shard.
    pub shards: ShardLookup,
}

impl Adapter for PostgresAdapter {
    fn connect(
        &self,
        login: Login,
        class: ConnClass,
    ) -> Pin<Box<dyn Future<Output = Result<Adapted, ShardError>>>> {
        Box::pin(self.clone().open(login, class))
    }
}

/// Prepares a new connection, and returns the process id of its backend.
async fn start(connection: &Connection, is_manager: bool) -> Result<u32, ConnectError> {
    // The function is the newest of setup.sql, so that an upgrade repeats the setup.
    let sql = "SELECT pg_backend_pid(), to_regprocedure('shardwright_sys.all_locked(bigint, bigint)') \
               IS NULL, pg_is_in_recovery(), current_setting('synchronous_commit') = 'off'";
    let sql = if is_manager {
        sql.to_string()
    } else {
        format!("SET ROLE shardwright_rows; {sql}")
    };
    let state = connection.rows(&sql).await?.pop().unwrap_or_default();
    let is = |n: usize| state.get(n).is_some_and(|value| value == "t");
    if is(2) {
        return Err(ConnectError::Other("the server is a standby".to_string()));
    }
    if is_manager && is(1) {
        connection.client.batch_execute(SETUP).await?;
    }
    if is_manager {
        connection
            .client
            .batch_execute("SET ROLE shardwright_rows")
            .await?;
    }
    if is(3) {
        connection
            .client
            .batch_execute("SET synchronous_commit = on")
            .await?;
    }
    Ok(state.first().and_then(|pid| pid.parse().ok()).unwrap_or(0))
}

impl PostgresAdapter {
    async fn open(self, login: Login, class: ConnClass) -> Result<Adapted, ShardError> {
        let catalog = self.catalog.borrow().clone();
        let handle = catalog
            .dialect_shard()
            .and_then(|shard| self.shards.get(&shard.name));
        let handle =
            handle.ok_or_else(|| login.unreachable("the dialect shard is not available yet"))?;
        let is_manager = login.accounts.is_none();
        let own = if is_manager {
            handle.privileged_login().clone()
        } else {
            handle.login.with_account(login.account)
        };
        // With the management account, the dialect shard would not check a client's privileges.
        if !is_manager && own.accounts.is_none() {
            return Err(login.unreachable("this proxy has no accounts on the dialect shard yet"));
        }
        let mut dialect = ServerConn::connect(&own, class, Rc::default(), PREPARED_MAX).await?;
        dialect.watch(handle.health.clone());
        let refused = |error: ConnectError| match error {
            ConnectError::Full => AvailabilityError::ServerFull {
                shard: login.shard.to_string(),
            }
            .into(),
            other => login.unreachable(other),
        };
        // KILL finds the session's thread on the dialect shard by this name.
        let application = format!("shardwright {}", dialect.thread_id);
        let connection = Connection::open(&login, &self.database, &application)
            .await
            .map_err(refused)?;
        let thread_id = start(&connection, is_manager).await.map_err(refused)?;
        let (stream, served) = tokio::io::duplex(STREAM_BYTES);
        let adapted = Adapted {
            stream,
            thread_id,
            version: dialect.version.to_string(),
            tracks_all_variables: dialect.tracks_all_variables(),
        };
        let responder = Responder::new(served, class.capabilities());
        let dialect = Dialect::new(dialect, catalog.lower_case_names);
        let session = Session::new(
            login,
            class,
            responder,
            Backend::new(connection),
            dialect,
            self.catalog,
        );
        tokio::task::spawn_local(Box::pin(session.serve()));
        Ok(adapted)
    }
}
