//! A session: reads the proxy's commands, and responds as a MySQL server would.

mod change_log;
mod constraints;
mod conversion;
mod definitions;
mod engine_commands;
mod explain;
mod gathered;
mod schema_change;
mod statement;
mod transaction;
mod translated;
mod write_back;

use crate::backend::Backend;
use crate::dialect::Dialect;
use crate::failure::{Failure, Outcome, unsupported};
use crate::request::{Parameters, Request};
use crate::responder::{Reply, Responder};
use crate::variables::Variables;
use catalog::{Catalog, TableName};
use chrono::NaiveDateTime;
use shard::commands::engine::COM_ENGINE;
use shard::{Condition, ConnClass, Login};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::watch;
use transaction::Transaction;
use wire::caps::*;
use wire::command::ClientCommand;
use wire::command::execute::{Execute, statement_id};
use wire::command::send_long_data::LongDataPiece;
use wire::reply::{OkPacket, put_eof};
use wire::resultset::RowFormat;

/// The flags that a response of the dialect shard passes on.
const RELAYED_STATUS: u16 = SERVER_SESSION_STATE_CHANGED;

/// A prepared statement. It is translated when it runs, because that depends on the parameters' types.
struct PreparedText {
    text: Rc<[u8]>,
    parameters: usize,
    long: Vec<(u16, Vec<u8>)>,
}

/// The state of one connection.
pub(crate) struct Session {
    login: Login,
    class: ConnClass,
    responder: Responder,
    backend: Backend,
    dialect: Dialect,
    catalog: watch::Receiver<Arc<Catalog>>,
    variables: Rc<Variables>,
    /// The number of the session's plan context; `None` if the variables may have changed.
    context: Option<u64>,
    /// The value of NOW() in UTC while SET timestamp is in effect.
    fixed_time: Option<NaiveDateTime>,
    /// True if SET timestamp has run since the variables were read.
    is_clock_changed: bool,
    transaction: Transaction,
    /// The temporary tables that the proxy has created on the dialect shard.
    temporary_tables: Vec<TableName>,
    /// The conditions of the last statement, unless the dialect shard has them.
    conditions: Option<Vec<Condition>>,
    statements: HashMap<u32, PreparedText>,
    last_statement: u32,
    allows_multiple: bool,
    /// True if another statement of the same packet follows.
    has_more: bool,
}

impl Session {
    pub(crate) fn new(
        login: Login,
        class: ConnClass,
        responder: Responder,
        backend: Backend,
        dialect: Dialect,
        catalog: watch::Receiver<Arc<Catalog>>,
    ) -> Self {
        Self {
            login,
            class,
            responder,
            backend,
            dialect,
            catalog,
            variables: Rc::default(),
            context: None,
            fixed_time: None,
            is_clock_changed: false,
            transaction: Transaction::default(),
            temporary_tables: Vec::new(),
            conditions: None,
            statements: HashMap::new(),
            last_statement: 0,
            allows_multiple: true,
            has_more: false,
        }
    }

    /// Serves commands until a connection is lost. The proxy then sees the stream close.
    pub(crate) async fn serve(mut self) {
        let ended = loop {
            let command = tokio::select! {
                biased;
                command = self.responder.command() => command,
                _ = &mut self.backend.connection.driver => return,
            };
            let done = match command {
                Ok(command) => self.command(&command).await,
                Err(_) => return,
            };
            if let Err(failure) = done.and(self.responder.flush().await) {
                break failure;
            }
        };
        tracing::debug!(shard = %self.login.shard, ?ended, "a session on PostgreSQL has ended");
    }

    /// True for the management account, whose statements may name tables that the dialect shard lacks.
    fn is_manager(&self) -> bool {
        self.login.accounts.is_none()
    }

    /// True for an account that runs schema changes, after the dialect shard has allowed them.
    fn is_privileged(&self) -> bool {
        self.is_manager() || self.login.account.is_ddl()
    }

    fn status(&self) -> u16 {
        let flags = [
            (self.dialect.is_autocommit, SERVER_STATUS_AUTOCOMMIT),
            (self.is_in_transaction(), SERVER_STATUS_IN_TRANS),
            (self.has_more, SERVER_MORE_RESULTS_EXISTS),
            (
                self.variables.settings.mode.no_backslash_escapes,
                SERVER_STATUS_NO_BACKSLASH_ESCAPES,
            ),
        ];
        flags
            .into_iter()
            .filter(|(is_set, _)| *is_set)
            .fold(0, |all, (_, flag)| all | flag)
    }

    /// Ends a statement and its response. Returns false if the response is an error.
    async fn respond(&mut self, outcome: Outcome<Reply>, format: RowFormat) -> Outcome<bool> {
        let ended = match outcome {
            Ok(reply) => self.backend.finish_statement().await.map(|()| reply),
            Err(failure) => self
                .backend
                .undo_statement(&failure)
                .await
                .and(Err(failure)),
        };
        self.dialect.clean_up(&self.variables.restore).await?;
        let status = self.status();
        match ended {
            Ok(Reply::Ok(ok)) => self.responder.ok(&OkPacket {
                status: status | ok.status & RELAYED_STATUS,
                ..ok
            }),
            Ok(Reply::Rows(writer, mut end)) => {
                end.status = status | end.status & RELAYED_STATUS;
                self.responder.end_rows(writer, end);
            }
            Ok(Reply::Table(set)) => self.responder.result_set(&set, format, status),
            Err(failure) => {
                let err = failure
                    .into_packet(&self.login.shard)
                    .map_err(Failure::Lost)?;
                self.responder.error(&err);
                let condition = Condition {
                    level: "Error".to_string(),
                    code: err.code.to_string(),
                    message: err.message,
                };
                self.conditions = Some(vec![condition]);
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn command(&mut self, command: &[u8]) -> Outcome {
        let (code, body) = command.split_first().ok_or(wire::Malformed("command"))?;
        self.has_more = false;
        let outcome = match ClientCommand::from_byte(*code) {
            _ if *code == COM_ENGINE => self.engine_command(body).await,
            Some(ClientCommand::Query) => return self.query(body).await,
            Some(ClientCommand::StmtExecute) => return self.execute(body).await,
            Some(ClientCommand::StmtPrepare) => return self.prepare(body).await,
            Some(ClientCommand::StmtClose) => {
                self.statements.remove(&statement_id(body)?);
                return Ok(());
            }
            Some(ClientCommand::StmtSendLongData) => {
                let piece = LongDataPiece::decode(body)?;
                let statement = self
                    .statements
                    .get_mut(&piece.id)
                    .ok_or(wire::Malformed("statement id"))?;
                statement.long.push((piece.parameter, piece.bytes.to_vec()));
                return Ok(());
            }
            // Only completion in the command-line client asks for a field list, which may be empty.
            Some(ClientCommand::FieldList) => {
                let status = self.status();
                self.responder.packet(|out| put_eof(out, 0, status));
                return Ok(());
            }
            Some(ClientCommand::SetOption) => {
                self.allows_multiple = body.first() == Some(&0);
                Ok(Reply::done())
            }
            Some(ClientCommand::Ping) => self.ping().await,
            Some(ClientCommand::Quit) => {
                return Err(Failure::Lost("the proxy has quit".to_string()));
            }
            _ => Err(unsupported("this protocol command")),
        };
        self.respond(outcome, RowFormat::Text).await.map(drop)
    }

    async fn ping(&mut self) -> Outcome<Reply> {
        self.dialect.check()?;
        self.backend.run("").await.map(|_| Reply::done())
    }

    async fn query(&mut self, text: &[u8]) -> Outcome {
        // The proxy allows several statements only in a packet where every semicolon separates two.
        let allows_multiple = self.allows_multiple;
        let parts = text.split(|b| *b == b';' && allows_multiple);
        let mut parts = parts
            .filter(|part| !part.trim_ascii().is_empty())
            .peekable();
        if parts.peek().is_none() {
            return self
                .respond(Err(unsupported("an empty statement")), RowFormat::Text)
                .await
                .map(drop);
        }
        while let Some(text) = parts.next() {
            self.has_more = parts.peek().is_some();
            let outcome = self
                .statement(&Request {
                    text,
                    parameters: None,
                })
                .await;
            if !self.respond(outcome, RowFormat::Text).await? {
                break;
            }
        }
        Ok(())
    }

    async fn prepare(&mut self, text: &[u8]) -> Outcome {
        let prepared = match self.describe_text(text).await {
            Ok(prepared) => prepared,
            Err(failure) => return self.respond(Err(failure), RowFormat::Text).await.map(drop),
        };
        self.backend.finish_statement().await?;
        self.dialect.clean_up(&self.variables.restore).await?;
        self.last_statement = self.last_statement.wrapping_add(1);
        let statement = PreparedText {
            text: text.into(),
            parameters: prepared.params.len(),
            long: Vec::new(),
        };
        self.statements.insert(self.last_statement, statement);
        let status = self.status();
        let deprecates_eof = self.responder.deprecates_eof();
        let to = &mut self.responder;
        prepared.encode(
            &mut to.out,
            &mut to.seq,
            self.last_statement,
            deprecates_eof,
            status,
        );
        Ok(())
    }

    async fn execute(&mut self, body: &[u8]) -> Outcome {
        let statement = self
            .statements
            .get_mut(&statement_id(body)?)
            .ok_or(wire::Malformed("statement id"))?;
        let text = statement.text.clone();
        let long = std::mem::take(&mut statement.long);
        let command = Execute::decode(body, statement.parameters)?;
        let request = Request {
            text: &text,
            parameters: Some(Parameters {
                command,
                long: &long,
            }),
        };
        let outcome = self.statement(&request).await;
        self.respond(outcome, RowFormat::Binary).await.map(drop)
    }
}
