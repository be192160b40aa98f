//! The error catalogue: every error that the proxy itself can return to a client in an ERR packet.
//!
//! No I/O. Errors from a shard's server are forwarded unchanged and are not listed here. Each error
//! is an enum variant in the file of its area, declared with its code, SQLSTATE, class, retry advice, message
//! and explanation. `docs/reference/errors.md` is generated from these declarations.
//!
//! To add an error, add a variant to its area and run `UPDATE_DOCS=1 cargo test -p shardwright-errors`. ERR
//! packets are built in one place, `proxy/src/session/exec_error.rs`.

#[macro_use]
mod area;
mod class;
mod code;
pub mod docs;
mod name_list;
mod obstacle;
pub mod redaction;

mod admin;
mod availability;
mod change_stream;
mod ddl;
mod insert;
mod login;
mod metadata;
mod names;
mod partition;
mod postgres;
mod prepare;
mod privileges;
mod protocol;
mod read;
mod session;
mod settings;
mod sql;
mod sqlstate;
mod traffic;
mod transaction;
mod write;

pub use admin::AdminError;
pub use area::Entry;
pub use availability::AvailabilityError;
pub use change_stream::ChangeStreamError;
pub use class::{ErrorClass, Retry};
pub use code::{Code, number};
pub use ddl::DdlError;
pub use insert::InsertError;
pub use login::LoginError;
pub use metadata::MetadataError;
pub use name_list::NameList;
pub use names::NameError;
pub use obstacle::{Obstacle, RuleObstacle};
pub use partition::PartitionError;
pub use postgres::PostgresError;
pub use prepare::PrepareError;
pub use privileges::PrivilegeError;
pub use protocol::ProtocolError;
pub use read::ReadError;
pub use session::SessionError;
pub use settings::SettingError;
pub use sql::SqlError;
pub use sqlstate::sqlstate_of;
pub use traffic::TrafficError;
pub use transaction::TransactionError;
pub use write::WriteError;

use std::fmt;

areas! {
    Sql(SqlError),
    Names(NameError),
    Read(ReadError),
    Write(WriteError),
    Insert(InsertError),
    Ddl(DdlError),
    Partition(PartitionError),
    Transaction(TransactionError),
    Prepare(PrepareError),
    Setting(SettingError),
    Admin(AdminError),
    ChangeStream(ChangeStreamError),
    Login(LoginError),
    Privilege(PrivilegeError),
    Session(SessionError),
    Traffic(TrafficError),
    Protocol(ProtocolError),
    Availability(AvailabilityError),
    Metadata(MetadataError),
    Postgres(PostgresError),
}

/// An error that the proxy returns to a client. Boxed to one pointer, which keeps `Result`s small.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientError(Box<Cause>);

impl ClientError {
    /// Returns the specific error and its fields.
    pub fn cause(&self) -> &Cause {
        &self.0
    }

    /// Returns the error's catalogue entry.
    pub fn entry(&self) -> &'static Entry {
        self.0.entry()
    }

    /// Returns the MySQL error number and SQLSTATE.
    pub fn code(&self) -> Code {
        self.entry().code
    }

    /// Returns the error class.
    pub fn class(&self) -> ErrorClass {
        self.entry().class
    }

    /// Returns whether and how the client can retry.
    pub fn retry(&self) -> Retry {
        self.entry().retry
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for ClientError {}

/// Constructors for errors that are raised in many places.
impl ClientError {
    /// Error 1146: the table is not in the catalog.
    pub fn no_such_table(database: &str, table: &str) -> Self {
        let database = database.to_string();
        let table = table.to_string();
        NameError::NoSuchTable { database, table }.into()
    }

    /// Error 1049: the database is not in the catalog.
    pub fn unknown_database(database: &str) -> Self {
        let database = database.to_string();
        NameError::UnknownDatabase { database }.into()
    }

    /// Error 1046: a name is unqualified and the session has no current database.
    pub fn no_database() -> Self {
        NameError::NoDatabase.into()
    }

    /// Error 1064: a syntax error. `detail` gives its position and cause.
    pub fn syntax(detail: impl fmt::Display) -> Self {
        let detail = detail.to_string();
        SqlError::Syntax { detail }.into()
    }
}

#[cfg(test)]
mod tests;
