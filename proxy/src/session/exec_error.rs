//! The error type of command execution, and the only place where a proxy error becomes an ERR packet.

use crate::auto_increment::IdError;
use crate::session::outcome::Outcome;
use catalog::Rejected;
use errors::*;
use meta_client::MetaError;
use shard::ShardError;
use wire::reply::ErrPacket;

/// The reason why a command ended without its normal response.
#[derive(Debug)]
pub(crate) enum ExecError {
    /// The proxy refused or aborted the command. The client gets this error and may continue.
    Error(ClientError),
    /// A shard returned this error. The client gets it and may continue.
    Server(ErrPacket),
    /// The client disconnected or the session was killed; the session closes.
    Gone,
}

/// The result of executing a statement.
pub(crate) type ExecResult = Result<Outcome, ExecError>;

pub(crate) use shard::err_packet;

/// Returns the error with which a shard has ended the statement.
pub(crate) fn shard_error(done: &ExecResult) -> Option<&ErrPacket> {
    match done {
        Ok(outcome) => outcome.error.as_deref(),
        Err(ExecError::Server(err)) => Some(err),
        Err(_) => None,
    }
}

impl ExecError {
    /// Returns the message, to report it as the cause of something else. Fails if the client is gone.
    pub(crate) fn into_message(self) -> Result<String, ExecError> {
        match self {
            Self::Error(error) => Ok(error.to_string()),
            Self::Server(err) => Ok(err.message),
            Self::Gone => Err(Self::Gone),
        }
    }
}

impl Outcome {
    /// Turns a shard's error into a failure.
    pub(crate) fn into_result(self) -> ExecResult {
        match self.error {
            Some(err) => Err(ExecError::Server(*err)),
            None => Ok(self),
        }
    }
}

/// Logs a shard's login error and removes its text, which reveals the proxy's account and address.
pub(crate) fn without_account(error: AvailabilityError) -> AvailabilityError {
    match error {
        AvailabilityError::AccountRefused { shard, why } => {
            tracing::warn!(shard, why, "a shard rejected the proxy's login");
            let why = "see the proxy's log for the server's error".to_string();
            AvailabilityError::AccountRefused { shard, why }
        }
        other => other,
    }
}

macro_rules! impl_from_errors {
    ($($error:ident),+ $(,)?) => {
        $(impl From<$error> for ExecError {
            fn from(e: $error) -> Self {
                ExecError::Error(e.into())
            }
        })+
    };
}

impl_from_errors! {
    ClientError,
    AdminError,
    AvailabilityError,
    ChangeStreamError,
    DdlError,
    InsertError,
    LoginError,
    MetadataError,
    NameError,
    PartitionError,
    PrepareError,
    ProtocolError,
    ReadError,
    PrivilegeError,
    SessionError,
    SettingError,
    SqlError,
    TrafficError,
    TransactionError,
    WriteError,
}

impl From<ShardError> for ExecError {
    fn from(e: ShardError) -> Self {
        match e {
            ShardError::Server { err, .. } => ExecError::Server(err),
            ShardError::Unusable(e) => without_account(e).into(),
        }
    }
}

impl From<MetaError> for ExecError {
    fn from(error: MetaError) -> Self {
        let e = match error {
            MetaError::Rejected(Rejected::Exists(what)) => MetadataError::ObjectExists { what },
            MetaError::Rejected(Rejected::Missing(what)) => MetadataError::ObjectMissing { what },
            MetaError::Rejected(Rejected::Busy(job, object, statement)) => {
                MetadataError::ObjectBusy {
                    job,
                    object,
                    statement,
                }
            }
            MetaError::Rejected(Rejected::Resharding(job, table, _)) => {
                MetadataError::TableMoving { job, table }
            }
            MetaError::Rejected(Rejected::Epoch { expected, now }) => {
                MetadataError::CatalogChanged { expected, now }
            }
            MetaError::Rejected(Rejected::Unfinished(job)) => MetadataError::JobUnfinished { job },
            MetaError::Rejected(Rejected::Invalid(why)) => MetadataError::InvalidChange { why },
            MetaError::Rejected(stale @ Rejected::StaleBarrier) => MetadataError::NotStored {
                why: stale.to_string(),
            },
            MetaError::Unavailable(why) => MetadataError::NotStored { why },
            MetaError::Unknown(why) => MetadataError::MetadataNoResponse { why },
            MetaError::Unauthorized => MetadataError::TokenRefused,
        };
        e.into()
    }
}

impl From<IdError> for InsertError {
    fn from(error: IdError) -> Self {
        match error {
            IdError::Full(max) => InsertError::IdsExhausted { max },
            IdError::Unavailable(why) => InsertError::IdsUnavailable { why },
        }
    }
}

impl From<IdError> for ExecError {
    fn from(error: IdError) -> Self {
        InsertError::from(error).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exec_error_is_small_and_its_result_is_no_larger() {
        assert!(size_of::<ExecError>() <= 40, "{}", size_of::<ExecError>());
        assert_eq!(size_of::<Result<(), ExecError>>(), size_of::<ExecError>());
    }

    #[test]
    fn clients_do_not_see_the_account_that_a_shard_refuses() {
        let why = "Access denied for user 'sw'@'10.0.0.5' (using password: YES) (1045)";
        let refused = AvailabilityError::AccountRefused {
            shard: "s1".to_string(),
            why: why.to_string(),
        };
        let ExecError::Error(error) = ExecError::from(ShardError::from(refused)) else {
            panic!("not an error of the catalogue");
        };
        let text = error.to_string();
        assert!(text.contains("s1") && !text.contains("sw'"), "{text}");
    }

    #[test]
    fn the_packet_has_what_the_catalogue_says() {
        let packet = err_packet(&ClientError::no_such_table("shop", "orders"));
        assert_eq!((packet.code, &packet.sqlstate), (1146, b"42S02"));
        assert_eq!(packet.message, "Table 'shop.orders' doesn't exist");
    }
}
