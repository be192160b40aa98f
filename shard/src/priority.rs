//! The priority of a request, for a pooled connection or for the confirmation of a commit.

/// Whether a delay of a request also delays other transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Priority {
    /// Only the request's own session waits.
    #[default]
    Normal,
    /// The request's transaction holds row locks meanwhile.
    LockHolder,
}
