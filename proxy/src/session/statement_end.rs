//! The one place where a statement ends.

use super::Session;
use super::outcome::{Outcome, Path};
use super::stop::{Stop, err_packet};
use crate::metrics::count;
use errors::ErrorClass;

/// What comes after a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// The next one of the same packet.
    Statement,
    /// The next command: this one failed, and the client has the error.
    Command,
}

impl Session {
    /// The one place where a statement ends: what it left is noted and counted, connections that nothing
    /// keeps are given back, and an error becomes an ERR packet.
    pub(crate) async fn end_statement(
        &mut self,
        mut done: Result<Outcome, Stop>,
    ) -> Result<Next, Stop> {
        if let Some(gid) = self.branches.transaction.gid() {
            self.client.transactions.last_gid = Some(gid);
        }
        if super::guarded::has_stopped(&mut done) {
            self.branches.rollback_all().await;
            self.worker.shared.recovery.finished.sweep_soon();
        }
        let done = self.branches.settle(done).await;
        self.client.release |= self.branches.lost_locks;
        self.client.statement_time.take();
        // A statement that was cut off has left it.
        self.branches.move_watch = None;
        self.branches.end_claims();
        self.publish();
        self.record(&done);
        match done {
            Ok(mut outcome) => {
                self.count(&outcome);
                if let Some(rows @ 1..) = outcome.row_count {
                    self.branches.count_changed(rows.unsigned_abs());
                }
                self.client.release |= outcome.release;
                self.client.last.note(&mut outcome);
                match outcome.error {
                    None => Ok(Next::Statement),
                    Some(_) => Ok(Next::Command),
                }
            }
            Err(stop) => {
                let err = match stop {
                    Stop::Error(error) => {
                        if error.class() == ErrorClass::Internal {
                            tracing::error!(%error, "a statement met a fault");
                        }
                        count(self.worker.shared.metrics.refused(error.class()));
                        err_packet(&error)
                    }
                    Stop::Server(mut err) => {
                        shard::account::show_client(&mut err, &self.client.user.name);
                        err
                    }
                    Stop::Gone => return Err(Stop::Gone),
                };
                self.client.last.failed(&err);
                self.io.put_err(&err);
                Ok(Next::Command)
            }
        }
    }

    fn count(&self, outcome: &Outcome) {
        let m = &self.worker.shared.metrics;
        count(match outcome.path {
            Path::Local => &m.statements_local,
            Path::Pipelined => &m.statements_pipelined,
            Path::Exclusive => &m.statements_exclusive,
            Path::Several => &m.statements_several,
        });
    }
}
