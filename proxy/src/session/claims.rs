//! Claims of a session on tables that move; `exec/moving.rs` gives them.

use super::branches::Branches;
use catalog::JobId;

impl Branches {
    pub(crate) fn has_claim(&self, job: JobId) -> bool {
        self.claims.iter().any(|(of, _)| *of == job)
    }

    /// Lets tables switch, unless a transaction or LOCK TABLES goes on. Never while a statement uses them.
    pub(crate) fn end_claims(&mut self) {
        if !self.claims.is_empty() && !self.is_begun() && self.locked().next().is_none() {
            self.claims.clear();
        }
    }
}
