//! Chooses where a copy comes from: a healthy replica, else the latest backup, and the primary last.

use super::attempt::Attempt;
use super::stored_dump::{self, StoredDump, StoredDumpFinder};
use crate::topology::Topology;
use catalog::{Instance, InstanceId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica that is further behind is not copied.
const LAG_MAX: Duration = Duration::from_secs(30);
/// Attempts with one replica or with a backup, before the next donor is tried.
const ATTEMPTS_MAX: u32 = 2;

pub(super) enum Donor<'c> {
    Replica(&'c Instance),
    Backup(Box<StoredDump>),
    Primary,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DonorId {
    Replica(InstanceId),
    Backup,
    Primary,
}

/// How often each donor has been tried.
#[derive(Default)]
pub(super) struct DonorFailures(RefCell<BTreeMap<DonorId, u32>>);

impl DonorFailures {
    pub(super) fn record(&self, donor: &Donor<'_>) {
        let id = match donor {
            Donor::Replica(replica) => DonorId::Replica(replica.id),
            Donor::Backup(_) => DonorId::Backup,
            Donor::Primary => DonorId::Primary,
        };
        *self.0.borrow_mut().entry(id).or_default() += 1;
    }

    fn allows(&self, id: DonorId) -> bool {
        self.0
            .borrow()
            .get(&id)
            .is_none_or(|attempts| *attempts < ATTEMPTS_MAX)
    }
}

impl<'c> Donor<'c> {
    /// `backups` is `None` for a server that cannot start from one.
    pub(super) async fn choose(
        attempt: &Attempt<'c>,
        topology: &Topology,
        backups: Option<StoredDumpFinder>,
        failures: &DonorFailures,
    ) -> Self {
        let job = attempt.catalog.provisioning_job(attempt.lease.id);
        if job.is_none_or(|job| job.needs_primary()) {
            return Self::Primary;
        }
        topology.refresh().await;
        let report = topology.report(attempt.shard.id).unwrap_or_default();
        let healthy = attempt.shard.replicas().iter().filter(|replica| {
            // Only a trusted replica without errant transactions has a lag.
            let lag = report.instances.get(&replica.id).and_then(|seen| seen.lag);
            replica.is_active()
                && lag.is_some_and(|lag| lag < LAG_MAX)
                && failures.allows(DonorId::Replica(replica.id))
        });
        // Commits do not wait for a replica that does not acknowledge them.
        let cost =
            |replica: &&Instance| (replica.acknowledges, replica.zone != attempt.target.zone);
        if let Some(replica) = healthy.min_by_key(cost) {
            return Self::Replica(replica);
        }
        let Some(backups) = backups.filter(|_| failures.allows(DonorId::Backup)) else {
            return Self::Primary;
        };
        match stored_dump::find(attempt, backups).await {
            Ok(dump) => Self::Backup(Box::new(dump)),
            Err(why) => {
                tracing::info!(
                    instance = attempt.target.name,
                    why,
                    "copying the primary, not a backup"
                );
                Self::Primary
            }
        }
    }

    pub(super) fn replica(&self) -> Option<&'c Instance> {
        match self {
            Self::Replica(replica) => Some(replica),
            Self::Backup(_) | Self::Primary => None,
        }
    }
}
