//! The connections of a schema change to the shards, and their accounts.

use super::DdlContext;
use crate::SHORT_WAIT;
use crate::failure::DdlResult;
use crate::plan::shard_statement::DdlAccount;
use catalog::{ShardId, TableDefinition, TableName};
use errors::ClientError;
use errors::number::ER_BAD_DB_ERROR;
use shard::{ConnClass, Login, ServerConn, ShardError};
use std::rc::Rc;

/// A connection, with the login that can kill its statements.
pub(crate) struct ShardConn {
    pub shard: ShardId,
    pub login: Login,
    pub conn: ServerConn,
}

impl DdlContext<'_> {
    /// Returns the login of a shard's management account, if it has one.
    pub(crate) fn management_login(&self, shard: ShardId) -> Option<Login> {
        let catalog = self.catalog();
        let shards = self.host.directory().all();
        shards.get(catalog.shard_name(shard))?.manager.clone()
    }

    /// Returns the login of an account. A shard without a management account has one for everything.
    pub(crate) fn login(&self, shard: ShardId, account: DdlAccount) -> Result<Login, ShardError> {
        let own = self.requester.class.account;
        Ok(match (self.management_login(shard), account) {
            (None, _) => self.host.login(shard)?,
            (Some(manager), DdlAccount::Management) => manager,
            (_, DdlAccount::User) => self.host.login(shard)?.with_account(own.ddl()),
            (_, DdlAccount::Definitions) => self.host.login(shard)?.with_account(own.definitions()),
        })
    }

    async fn connect(&self, login: &Login, class: ConnClass) -> Result<ServerConn, ShardError> {
        let mut conn = ServerConn::connect(login, class, Rc::default(), 1).await?;
        conn.assign_to(login, self.requester.id);
        Ok(conn)
    }

    /// Opens a connection with the session's settings and current database.
    pub(crate) async fn connect_as(
        &self,
        shard: ShardId,
        account: DdlAccount,
    ) -> Result<ShardConn, ShardError> {
        let requester = &self.requester;
        let login = self.login(shard, account)?;
        let mut conn = self.connect(&login, requester.class).await?;
        let database = requester.database_on_servers.as_ref();
        match conn.use_session(&requester.settings, database).await {
            // The current database is the one being created.
            Err(ShardError::Server { err, .. }) if err.code == ER_BAD_DB_ERROR => {}
            done => done?,
        }
        Ok(ShardConn { shard, login, conn })
    }

    /// Connects with the management account and default settings.
    ///
    /// # Errors
    /// Fails if the shard is unavailable.
    pub async fn connect_privileged(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = self.login(shard, DdlAccount::Management)?;
        self.connect(&login, self.requester.class).await
    }

    /// Connects with the management account, to read and copy definitions exactly.
    pub(crate) async fn connect_for_definitions(
        &self,
        shard: ShardId,
    ) -> Result<ServerConn, ShardError> {
        let login = self.login(shard, DdlAccount::Management)?;
        let mut conn = self.connect(&login, ConnClass::default()).await?;
        let wait_s = u32::try_from(self.lock_wait_timeout().as_secs()).unwrap_or(u32::MAX);
        schema::exact_definition::configure_connection(&mut conn, wait_s).await?;
        Ok(conn)
    }

    /// Runs queries on a connection of [`Self::connect_privileged`] that later schema changes can reuse.
    pub(crate) async fn read_metadata<T>(
        &self,
        shard: ShardId,
        read: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Result<T, ShardError> {
        let mut conn = self.take_reader(shard).await?;
        let found = read(&mut conn).await?;
        self.put_reader(shard, conn);
        Ok(found)
    }

    /// Returns the connection of [`Self::read_metadata`].
    async fn take_reader(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = self.management_login(shard);
        let idle = login.as_ref().and_then(|login| self.host.take_idle(login));
        let conn = match idle.filter(|conn| conn.class == self.requester.class) {
            Some(conn) => conn,
            None => self.connect_privileged(shard).await?,
        };
        conn.set_owner(self.requester.id);
        Ok(conn)
    }

    /// Keeps a connection of [`Self::take_reader`] for later schema changes.
    fn put_reader(&self, shard: ShardId, conn: ServerConn) {
        if let Some(login) = self.management_login(shard) {
            conn.set_owner(0);
            self.host.put_idle(&login, conn);
        }
    }

    /// Reads the definition of a table or view from a shard.
    pub(crate) async fn read_definition(
        &self,
        shard: ShardId,
        name: &TableName,
    ) -> DdlResult<TableDefinition> {
        let read = async |conn: &mut ServerConn| schema::read::table(conn, name).await;
        let found = self.read_metadata(shard, read).await?;
        let missing = || ClientError::no_such_table(&name.database, &name.table);
        Ok(found.ok_or_else(missing)?.definition)
    }

    /// Reads a table's SHOW CREATE TABLE from a shard.
    pub(crate) async fn show_create(
        &self,
        shard: ShardId,
        name: &TableName,
    ) -> Result<String, ShardError> {
        let read = async |conn: &mut ServerConn| {
            let shown = schema::exact_definition::rounded_definition(conn, name);
            let shown = tokio::time::timeout(SHORT_WAIT, shown).await;
            shown.unwrap_or_else(|_| Err(conn.broken(format!("{name} was not shown in time"))))
        };
        self.read_metadata(shard, read).await
    }
}
