//! What can go wrong between the proxy and a shard.

use errors::AvailabilityError;
use wire::reply::ErrPacket;

/// An error of a shard connection.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ShardError {
    /// There is no connection, or no longer one that can be trusted.
    #[error(transparent)]
    Unusable(#[from] AvailabilityError),
    /// An ERR packet where the proxy's own statement should have worked.
    #[error("shard {shard} answered error {}: {}", err.code, err.message)]
    Server {
        /// The shard's name.
        shard: String,
        /// The packet.
        err: ErrPacket,
    },
}

impl ShardError {
    /// True if no connection was free. Nothing was sent, and the shard is healthy.
    pub fn is_exhaustion(&self) -> bool {
        use AvailabilityError::{PoolExhausted, ServerFull, UserShareExhausted};
        matches!(
            self,
            Self::Unusable(PoolExhausted { .. } | ServerFull { .. } | UserShareExhausted { .. })
        )
    }
}
