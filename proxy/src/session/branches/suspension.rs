//! Sets a transaction aside, so that one of its reads can run on other connections.

use super::Branches;
use std::mem::swap;

impl Branches {
    /// Leaves the session without a transaction and without connections, until [`Self::resume`].
    pub(crate) fn suspend(&mut self) {
        let mut suspended = Box::<Self>::default();
        self.swap_transaction(&mut suspended);
        suspended.suspended = self.suspended.take();
        self.suspended = Some(suspended);
    }

    /// Ends the read's transaction and continues the suspended one, if there is one.
    pub(crate) async fn resume(&mut self) {
        if self.suspended.is_some() {
            self.rollback_all().await;
        }
        if let Some(mut suspended) = self.suspended.take() {
            self.swap_transaction(&mut suspended);
            self.suspended = suspended.suspended.take();
        }
    }

    /// Continues the client's own transaction after a statement that may have been cancelled midway.
    pub(crate) async fn resume_all(&mut self) {
        self.discard_intermediate_tables();
        while self.suspended.is_some() {
            self.resume().await;
            self.discard_intermediate_tables();
        }
    }

    fn swap_transaction(&mut self, other: &mut Self) {
        swap(&mut self.list, &mut other.list);
        swap(&mut self.transaction, &mut other.transaction);
        swap(&mut self.next, &mut other.next);
        swap(&mut self.transaction_size, &mut other.transaction_size);
        swap(&mut self.reads, &mut other.reads);
    }
}
