//! A connection that one statement has beside those of its session.

use crate::session::waiting::end_unawaited;
use shard::Lease;
use std::ops::{Deref, DerefMut};

/// A lease for reads. One that is still running when this is dropped is ended.
pub(super) struct SideLease(pub(super) Lease);

impl Deref for SideLease {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.0
    }
}

impl DerefMut for SideLease {
    fn deref_mut(&mut self) -> &mut Lease {
        &mut self.0
    }
}

impl Drop for SideLease {
    fn drop(&mut self) {
        end_unawaited(&mut self.0);
    }
}
