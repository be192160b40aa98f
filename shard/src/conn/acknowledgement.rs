//! Holds back the success of a commit that a replica may not have; see [`crate::semi_sync`].

use super::liveness::{WaitAborted, wait_while_live};
use super::{ServerConn, ServerResponse};
use crate::error::ShardError;
use crate::priority::Priority;
use errors::AvailabilityError;
use std::time::Instant;
use wire::framer::Expect;

impl ServerConn {
    /// Keeps the next [`Self::confirm_commit`] from waiting for other commits to share its check.
    pub fn expedite_confirmation(&mut self) {
        self.confirmation_priority = Priority::LockHolder;
    }

    /// Must follow a successful response that may report a commit, before anyone relies on it. Returns at
    /// once unless there is a reason for doubt. After an error, the outcome is unknown.
    pub async fn confirm_commit(&mut self) -> Result<(), ShardError> {
        let priority = std::mem::take(&mut self.confirmation_priority);
        if !self.term.is_marked() || !self.has_doubt() {
            return Ok(());
        }
        // Boxed, because this future is embedded in that of every statement.
        Box::pin(self.resolve_doubt(priority)).await
    }

    fn has_doubt(&self) -> bool {
        self.term.semi_sync().doubts(self.requested_at) || self.lacks_gtid()
    }

    async fn resolve_doubt(&mut self, priority: Priority) -> Result<(), ShardError> {
        let may_lack_acknowledgement = self.term.semi_sync().doubts(self.requested_at);
        if let Err(error) = self.fetch_binlog_evidence().await {
            return Err(self.unconfirmed(error.to_string()));
        }
        if may_lack_acknowledgement || self.lacks_gtid() {
            self.wait_for_check(priority).await?;
        }
        Ok(())
    }

    /// Like [`Self::confirm_commit`], for commits of others that this connection has just seen, and that may
    /// have waited for a replica `since` then.
    pub async fn confirm_visible_commits(&mut self, since: Instant) -> Result<(), ShardError> {
        self.requested_at = since;
        self.confirm_commit().await
    }

    /// Fails unless the server logs its commits and a replica has those so far. It must precede any reliance
    /// on a change whose own response was lost.
    pub async fn confirm_earlier_commits(&mut self) -> Result<(), ShardError> {
        if self.has(catalog::Capability::Binlog) {
            self.run_internal_write("DO 0").await?;
        }
        Ok(())
    }

    /// Like [`Self::run`], but never holds back the OK, which therefore proves no commit.
    pub async fn run_unconfirmed(&mut self, text: &str) -> Result<ServerResponse, ShardError> {
        self.put_query(text.as_bytes()).await?;
        let response = self.read_response_within(Expect::Result, None).await?;
        self.check_response(response)
    }

    /// Like [`Self::run_internal`], for a write. It is confirmed even without a reason for doubt.
    pub(crate) async fn run_internal_write(
        &mut self,
        text: &str,
    ) -> Result<ServerResponse, ShardError> {
        let response = self.run_internal(text).await?;
        self.note_commit_of_changes();
        self.wait_for_check(Priority::Normal).await?;
        Ok(response)
    }

    async fn wait_for_check(&mut self, priority: Priority) -> Result<(), ShardError> {
        let term = self.term.clone();
        if !term.is_marked() || !term.semi_sync().is_checked() {
            return Ok(());
        }
        // A caller that is cancelled here has not processed the response.
        let was_dirty = std::mem::replace(&mut self.dirty, true);
        let limit = Some(self.timeouts.commit());
        let _question = self
            .lacks_gtid()
            .then(|| term.semi_sync().question_binlog());
        let verdict = term.semi_sync().next_verdict(self.requested_at, priority);
        let why = match wait_while_live(self.liveness(), limit, verdict).await {
            Ok(Ok(())) => {
                self.dirty = was_dirty;
                return Ok(());
            }
            Ok(Err(why)) => why.to_string(),
            Err(WaitAborted::Down(why)) => why,
            Err(timeout) => self.aborted(timeout).to_string(),
        };
        Err(self.unconfirmed(why))
    }

    fn unconfirmed(&self, why: String) -> ShardError {
        let shard = self.shard.to_string();
        AvailabilityError::CommitUnconfirmed { shard, why }.into()
    }
}
