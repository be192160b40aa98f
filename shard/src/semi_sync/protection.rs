//! Tells semi-sync that someone has turned off from semi-sync that the cluster has not turned on.
//!
//! The cluster turns it off only after the catalog has stopped listing acknowledging replicas.

/// Whether a failover would rely on the replicas having every commit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Protection {
    /// The catalog lists no acknowledging replica, so there is no automatic failover.
    #[default]
    None,
    /// The catalog lists one, and the failover leader has yet to turn semi-sync on.
    Expected,
    /// Semi-sync has been on since the catalog listed one.
    Established,
}

impl Protection {
    pub(super) fn follow_catalog(&mut self, has_acknowledgers: bool) {
        *self = match (*self, has_acknowledgers) {
            (_, false) => Self::None,
            (Self::None, true) => Self::Expected,
            (known, true) => known,
        };
    }

    /// Records a check. Returns true if semi-sync is off although a failover would rely on it.
    pub(super) fn has_lapsed(&mut self, is_on: bool) -> bool {
        if is_on && *self == Self::Expected {
            *self = Self::Established;
        }
        !is_on && *self == Self::Established
    }
}
