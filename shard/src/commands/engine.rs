//! Internal requests to the adapter of a PostgreSQL shard, for which there is no MySQL statement.

use crate::conn::{Effect, Section, ServerConn, ServerResponse};
use crate::error::ShardError;
use catalog::Capability;
use wire::packet::put_packet;

/// The command byte of an [`EngineCommand`]. No client's command is forwarded with it.
pub const COM_ENGINE: u8 = 0xf0;

/// An internal request to an adapter. Its arguments are strings, and its response is a result set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EngineCommand {
    /// Returns whether the server is writable, its connection limit, whether commits wait for a standby, and
    /// its version.
    Status,
    /// Returns the pairs of a waiting request and a blocker.
    LockWaits,
    /// Returns the process list rows of the threads in the arguments.
    Activity,
    /// Returns the sizes of all tables, of a database's, or of the table with that database and name.
    TableSizes,
    /// Returns the next AUTO_INCREMENT value of a table.
    NextId,
    /// Returns the names of a table's foreign keys.
    ForeignKeys,
    /// Acquires a named lock within some seconds, and returns 1 or 0.
    Lock,
    /// Releases a named lock.
    Unlock,
    /// Returns the threads that hold the named locks.
    LockHolders,
    /// Returns the names of all proxies' accounts.
    Accounts,
    /// Creates an account with a password, or resets it.
    CreateAccount,
    /// Keeps an account from logging in.
    LockAccount,
    /// Drops an account.
    DropAccount,
    /// Returns the threads of these accounts.
    AccountThreads,
    /// Logs the keys of a table's changed rows in the change log of the third argument.
    StartCapture,
    /// Drops a change log and its triggers.
    StopCapture,
    /// Returns a number that is larger at every call.
    ChangePosition,
    /// Returns at most some entries of a table's change log: an id, and the values of the primary key.
    ReadChanges,
    /// Deletes the entries with these ids from a change log.
    ForgetChanges,
    /// Starts a read-only transaction, and returns the name under which others can use its snapshot.
    ExportSnapshot,
    /// Gives a table a new definition as an ALTER TABLE statement would, and rolls that back.
    TryAlter,
    /// Waits for the transactions that have changed a table so far.
    AwaitWriters,
}

impl EngineCommand {
    /// Decodes the body of a command: its number, and the arguments, each after a NUL.
    pub fn decode(body: &[u8]) -> Option<(Self, Vec<&str>)> {
        use EngineCommand::*;
        const ALL: [EngineCommand; 22] = [
            Status,
            LockWaits,
            Activity,
            TableSizes,
            NextId,
            ForeignKeys,
            Lock,
            Unlock,
            LockHolders,
            Accounts,
            CreateAccount,
            LockAccount,
            DropAccount,
            AccountThreads,
            StartCapture,
            StopCapture,
            ChangePosition,
            ReadChanges,
            ForgetChanges,
            ExportSnapshot,
            TryAlter,
            AwaitWriters,
        ];
        let (number, arguments) = body.split_first()?;
        let command = ALL.into_iter().find(|command| *command as u8 == *number)?;
        Some((
            command,
            std::str::from_utf8(arguments)
                .ok()?
                .split('\0')
                .skip(1)
                .collect(),
        ))
    }
}

/// Whether an adapter translates a statement.
#[derive(Debug)]
pub enum TranslationOutcome {
    /// The statement runs as this SQL.
    Translated(String),
    /// The statement is not translated, for this reason.
    Declined(String),
}

impl ServerConn {
    /// Runs `sql` if the server has MySQL's system tables, and otherwise the adapter's equivalent `command`.
    pub(crate) async fn run_system(
        &mut self,
        sql: &str,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<ServerResponse, ShardError> {
        if self.has(Capability::SystemTables) {
            self.run(sql).await
        } else {
            self.engine_response(command, arguments).await
        }
    }

    /// Returns the rows of a query on MySQL's system tables, or of the adapter's equivalent `command`.
    pub async fn system_rows(
        &mut self,
        sql: &str,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<Vec<Vec<String>>, ShardError> {
        let response = self.run_system(sql, command, arguments).await?;
        response.text_rows().map_err(|e| self.broken(e))
    }

    /// Sends a command to the connection's adapter, and returns the rows of its response.
    pub async fn ask_engine(
        &mut self,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<Vec<Vec<String>>, ShardError> {
        let response = self.engine_response(command, arguments).await?;
        response.text_rows().map_err(|e| self.broken(e))
    }

    async fn engine_response(
        &mut self,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<ServerResponse, ShardError> {
        self.confirm().await?;
        let mut payload = vec![COM_ENGINE, command as u8];
        let mut packet = Vec::new();
        for argument in arguments {
            payload.push(0);
            payload.extend(argument.as_ref().as_bytes());
        }
        put_packet(&mut packet, &mut 0, &payload);
        self.queue_raw(&packet);
        self.read_result().await
    }

    /// Like [`Self::ask_engine`], for a response with one column.
    pub async fn engine_values(
        &mut self,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<Vec<String>, ShardError> {
        Ok(self.ask_engine(command, arguments).await?.concat())
    }

    /// Like [`Self::ask_engine`], for a response with one number; 0 if there is none.
    pub async fn engine_number(
        &mut self,
        command: EngineCommand,
        arguments: &[impl AsRef<str>],
    ) -> Result<u64, ShardError> {
        let values = self.engine_values(command, arguments).await?;
        Ok(values.first().and_then(|n| n.parse().ok()).unwrap_or(0))
    }

    /// Returns the state of an adapter's server.
    pub async fn engine_status(&mut self) -> Result<EngineStatus, ShardError> {
        match &self
            .engine_values(EngineCommand::Status, NO_ARGUMENTS)
            .await?[..]
        {
            [writable, connections, synchronous, version] => Ok(EngineStatus {
                is_writable: writable == "true",
                max_connections: connections.parse().unwrap_or(0),
                is_synchronous: synchronous == "true",
                version: version.clone(),
            }),
            _ => Err(self.broken("the status of the server is incomplete")),
        }
    }

    /// Returns the SQL into which an adapter translates a statement, or why it does not.
    pub async fn explain_translation(
        &mut self,
        statement: &str,
    ) -> Result<TranslationOutcome, ShardError> {
        let mut row = self
            .rows_of(&format!("EXPLAIN {statement}"))
            .await?
            .pop()
            .unwrap_or_default();
        let text = row.pop().unwrap_or_default();
        Ok(if row.get(1).is_some_and(|kind| kind == "TRANSLATED") {
            TranslationOutcome::Translated(text)
        } else {
            TranslationOutcome::Declined(text)
        })
    }

    /// Plans a statement without a result set before the next request.
    pub fn plan_statement(&mut self, sql: &str) {
        self.plan(Section::Request, sql, Effect::Done);
    }
}

/// For a command without arguments.
pub const NO_ARGUMENTS: &[&str] = &[];

/// The response to [`EngineCommand::Status`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineStatus {
    /// False for a standby.
    pub is_writable: bool,
    /// The connections that the proxies' accounts can open.
    pub max_connections: usize,
    /// True if every commit waits for a standby.
    pub is_synchronous: bool,
    /// The server's name and version.
    pub version: String,
}
