//! What a schema change tells its client, besides success or failure.

use crate::job::ddl_lock::DdlConflict;
use catalog::TableName;
use errors::ClientError;
use errors::number::ER_UNKNOWN_ERROR;
use shard::ServerConn;
use shard::commands::warnings::Condition;
use wire::reply::OkPacket;

/// The results of one statement.
#[derive(Default)]
pub struct DdlReport {
    /// The OK packets whose counts add up to the client's.
    pub oks: Vec<OkPacket>,
    /// Notes and warnings.
    pub conditions: Vec<Condition>,
    /// The objects that the statement has changed. Once there are any, it cannot restart.
    pub changed: Vec<TableName>,
    /// The objects whose undo logs the statement has dropped or outdated, even if it has then failed.
    pub outdated_undo_logs: Vec<TableName>,
    /// Why the statement, which has failed, should be planned and run again.
    pub conflict: Option<DdlConflict>,
    /// The connection on which a CREATE TABLE ... SELECT may have assigned user variables.
    pub query_connection: Option<ServerConn>,
    /// The plans of a dry run, as properties and their values.
    pub explanation: Vec<(String, String)>,
}

impl DdlReport {
    /// Adds an error as a note, as for IF EXISTS.
    pub(crate) fn note(&mut self, error: impl Into<ClientError>) {
        let error = error.into();
        self.add("Note", error.code().number, error.to_string());
    }

    /// Adds a warning that has no server equivalent.
    pub(crate) fn warn(&mut self, text: impl ToString) {
        self.add("Warning", ER_UNKNOWN_ERROR, text.to_string());
    }

    pub(crate) fn explain(&mut self, property: &str, value: impl ToString) {
        self.explanation
            .push((property.to_string(), value.to_string()));
    }

    fn add(&mut self, level: &str, code: u16, message: String) {
        self.conditions.push(Condition {
            level: level.to_string(),
            code: code.to_string(),
            message,
        });
    }
}
