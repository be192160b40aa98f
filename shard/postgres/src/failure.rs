//! Why a statement has failed, and the MySQL error that the client gets for it.

use errors::{ClientError, PostgresError};
use postgres_sql::Obstacle;
use shard::{ShardError, err_packet};
use tokio_postgres::error::{DbError, Severity, SqlState};
use wire::reply::ErrPacket;

/// The failure of a statement.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error for the client.
    Client(ErrPacket),
    /// An error of PostgreSQL.
    Server(Box<DbError>),
    /// The translation does not apply to this execution.
    Declined(Obstacle),
    /// A connection is lost, so the session ends.
    Lost(String),
}

pub(crate) type Outcome<T = ()> = Result<T, Failure>;

/// Returns the failure for something that a PostgreSQL shard cannot do.
pub(crate) fn unsupported(what: impl ToString) -> Failure {
    PostgresError::NotOnPostgres {
        what: what.to_string(),
    }
    .into()
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Client(err_packet(&error))
    }
}

impl From<PostgresError> for Failure {
    fn from(error: PostgresError) -> Self {
        ClientError::from(error).into()
    }
}

impl From<ShardError> for Failure {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Server { err, .. } => Self::Client(err),
            lost => Self::Lost(lost.to_string()),
        }
    }
}

impl From<wire::Malformed> for Failure {
    fn from(error: wire::Malformed) -> Self {
        Self::Lost(error.to_string())
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(error) if error.parsed_severity() == Some(Severity::Error) => {
                Self::Server(Box::new(error.clone()))
            }
            _ => Self::Lost(describe(&error)),
        }
    }
}

/// Returns the message of an error with that of its cause.
pub(crate) fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(error), _) => error.message().to_string(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

impl Failure {
    pub(crate) fn is(&self, state: &SqlState) -> bool {
        matches!(self, Self::Server(error) if error.code() == state)
    }

    /// True if rows that the statement was to lock have changed meanwhile; see `all_locked` in setup.sql.
    pub(crate) fn has_missed_rows(&self) -> bool {
        matches!(self, Self::Server(error) if error.code().code() == "22SW1")
    }

    /// True if a table is no longer as it was when the statement was translated.
    pub(crate) fn is_outdated(&self) -> bool {
        let names_version = |error: &DbError| error.message().contains("shardwright_sys.version_");
        let is_version = matches!(self, Self::Server(error) if names_version(error));
        let states = [
            SqlState::UNDEFINED_TABLE,
            SqlState::UNDEFINED_COLUMN,
            SqlState::INVALID_SCHEMA_NAME,
        ];
        is_version || states.iter().any(|state| self.is(state))
    }

    /// True if the dialect shard may have a result, a warning or another error for the statement.
    pub(crate) fn needs_dialect(&self) -> bool {
        match self {
            Self::Server(error) if *error.code() == SqlState::FOREIGN_KEY_VIOLATION => false,
            Self::Server(error) => {
                ["0A", "21", "22", "23", "42", "54"].contains(&&error.code().code()[..2])
            }
            Self::Declined(_) => true,
            Self::Client(_) | Self::Lost(_) => false,
        }
    }

    /// True if a MySQL server would have rolled the transaction back.
    pub(crate) fn ends_transaction(&self) -> bool {
        self.is(&SqlState::T_R_DEADLOCK_DETECTED) || self.is(&SqlState::T_R_SERIALIZATION_FAILURE)
    }

    /// Returns the client's error, or why the session must end.
    pub(crate) fn into_packet(self, shard: &str) -> Result<ErrPacket, String> {
        let shard = shard.to_string();
        let is_outdated = self.is_outdated();
        let is_deadlock = self.ends_transaction();
        let error = match self {
            Self::Client(err) => return Ok(err),
            Self::Lost(why) => return Err(why),
            Self::Declined(Obstacle(what)) => PostgresError::NotOnPostgres { what },
            Self::Server(_) if is_outdated => PostgresError::PostgresTableChanged { shard },
            Self::Server(_) if is_deadlock => PostgresError::PostgresDeadlock { shard },
            Self::Server(error) => equivalent(&error, shard),
        };
        Ok(err_packet(&error.into()))
    }
}

/// Returns the MySQL error for one of PostgreSQL. Messages omit its details, which show values that the user
/// may not be allowed to read.
fn equivalent(error: &DbError, shard: String) -> PostgresError {
    let table = format!(
        "`{}`.`{}`",
        error.schema().unwrap_or_default(),
        error.table().unwrap_or_default()
    );
    let key = format!(
        "{table}, CONSTRAINT `{}`",
        error.constraint().unwrap_or_default()
    );
    match error.code().code() {
        "23503" if error.message().to_lowercase().starts_with("insert") => {
            PostgresError::PostgresParentMissing { key }
        }
        "23503" | "2BP01" => PostgresError::PostgresRowReferenced { key },
        "23505" => PostgresError::PostgresDuplicate { table },
        "23502" => PostgresError::PostgresNullValue,
        "25006" => PostgresError::PostgresReadOnly { shard },
        "42830" => PostgresError::NotOnPostgres {
            what: "a foreign key to columns without a unique key".to_string(),
        },
        "54000" | "54011" | "42804" => PostgresError::NotOnPostgres {
            what: format!("this definition or value ({})", error.message()),
        },
        "55P03" => PostgresError::PostgresLockTimeout { shard },
        "57014" if error.message().contains("timeout") => PostgresError::PostgresTimeout { shard },
        "57014" => PostgresError::PostgresCancelled { shard },
        code => PostgresError::PostgresFailed {
            shard,
            why: format!("{} ({code})", error.message()),
        },
    }
}
