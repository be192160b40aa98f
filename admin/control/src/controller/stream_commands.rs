//! The commands and queries of the change stream.

use super::{Controller, Submission, unavailable, unknown};
use crate::Cluster;
use crate::change_stream::status;
use crate::change_stream::switch::StreamSwitch;
use admin_types::command::AdminCommand;
use admin_types::stream::StreamView;
use catalog::ChangeResult;
use meta_client::{BoxFuture, MetaError};

impl Controller {
    /// Reads the status of the change stream; `None` if it is off.
    pub fn stream(&self) -> BoxFuture<Result<Option<StreamView>, MetaError>> {
        let work = async |cluster: &Cluster| Ok(status::detailed(cluster).await);
        self.tasks.spawn(work, unavailable)
    }

    /// Returns that status as of a few seconds ago.
    pub fn recent_stream(&self) -> Option<StreamView> {
        self.cluster.stream_status.borrow().clone()
    }

    pub(super) fn switch_stream(
        &self,
        submission: Submission<'_>,
        command: AdminCommand,
    ) -> BoxFuture<Result<(ChangeResult, Vec<String>), MetaError>> {
        let switch = StreamSwitch {
            who: submission.who.to_string(),
            dry_run: submission.dry_run,
            expected_epoch: submission.expected_epoch,
        };
        let work = async move |cluster: &Cluster| match command {
            AdminCommand::EnableStream(options) => switch.enable(cluster, options).await,
            _ => switch.disable(cluster).await,
        };
        self.tasks.spawn(work, unknown)
    }
}
