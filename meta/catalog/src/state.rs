//! The replicated state machine of the metadata service. It is deterministic: timestamps and user names are
//! part of each proposal, so that every node computes the same state.

mod audit_retention;

use crate::command::{Command, Rejected};
use crate::incarnation::is_none;
pub use crate::incarnation::{Fence, Incarnation, Registration};
use crate::job::{Effect, JobId};
use crate::job_history::{AppliedCommand, JobHistory};
use crate::model::{Catalog, TableId};
use crate::replication::CopyProgress;
use crate::reshard::ReshardProgress;
use crate::sequence::{SequenceClaim, SequenceGrant, SequenceHolders};
use crate::stream::StreamBarrier;
use crate::table_record::TableRecord;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use utoipa::ToSchema;

/// Maximum number of audit records.
pub(crate) const AUDIT_MAX: usize = 10_000;
/// Maximum number of results cached to deduplicate retried requests.
pub(crate) const REQUESTS_MAX: usize = 4_096;
/// Maximum length of the text of an audit record, in characters.
const AUDIT_CHARS_MAX: usize = 400;

/// A request to change the state; the payload of a Raft log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Unique request id. A retried request changes the state only once.
    pub request: String,
    /// The requesting user, for the audit log.
    pub who: String,
    /// Request time in Unix milliseconds, by the requester's clock. Used only for display.
    pub at_ms: u64,
    /// If set, the change is rejected unless the catalog is at this epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_epoch: Option<u64>,
    /// The requested change.
    pub change: Change,
}

/// A change to the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant)] // a proposal is moved only a few times
pub enum Change {
    /// Applies a command to the catalog.
    Catalog(Command),
    /// Registers a proxy as a user of a table's sequence, and leases AUTO_INCREMENT values to it.
    ClaimSequence(SequenceClaim),
    /// Returns the AUTO_INCREMENT values that a proxy has not used when it shuts down.
    ReturnIds {
        /// The proxy's incarnation.
        incarnation: u64,
        /// The rest of its last block of each table.
        unused: Vec<(TableId, Range<u64>)>,
    },
    /// Leases a block of AUTO_INCREMENT values to the only proxy of an embedded service.
    LeaseIds {
        /// Table id.
        table: TableId,
        /// The smallest acceptable value.
        at_least: u64,
        /// Number of values.
        count: u64,
    },
    /// Advances a table's sequence, for example after a restore.
    RaiseSequence {
        /// Table id.
        table: TableId,
        /// The next value to lease.
        next: u64,
    },
    /// Loads a complete state into an empty service. Proxies that have registered stay registered.
    Import(Box<State>),
    /// Registers a proxy under a new incarnation.
    Register(Registration),
    /// Starts or stops draining a proxy. A draining proxy accepts no new clients and disconnects idle ones.
    Drain {
        /// The proxy's incarnation.
        incarnation: u64,
        /// False stops draining.
        draining: bool,
    },
    /// Removes an incarnation that has shut down or lost its lease. Its id is never reused.
    Fence(Fence),
    /// Finishes an import job: atomically adds the table to the catalog and starts its sequence above the
    /// values in use.
    FinishImport {
        /// The import job, which has completed on every shard.
        job: JobId,
        /// The table, with id 0.
        table: Box<TableRecord>,
        /// The next AUTO_INCREMENT value, if the metadata service generates the table's values.
        next: Option<u64>,
        /// Set while the change stream is on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        barrier: Option<StreamBarrier>,
    },
    /// Records an administrator's decision on an in-doubt transaction before it is executed. Affects only the
    /// audit log.
    ResolveTransaction {
        /// Transaction id.
        transaction: String,
        /// True to keep the transaction's changes on the shards, false to undo them.
        keep: bool,
    },
    /// Records an action outside the catalog, such as a repair by the failover leader or a kill from the
    /// dashboard. Affects only the audit log.
    #[serde(rename = "RecordRepair")]
    RecordAction(String),
    /// Reports the progress of a resharding job, for display.
    ReportReshardProgress {
        /// Job id.
        job: JobId,
        /// The current progress.
        progress: ReshardProgress,
    },
    /// Reports the progress of a provisioning or backup job, for display.
    ReportProvisionProgress {
        /// Job id.
        job: JobId,
        /// The current progress.
        progress: CopyProgress,
    },
    /// Records the last error of a DDL, import or provisioning job in the history.
    ReportJobError {
        /// Job id.
        job: JobId,
        /// The error message.
        error: String,
    },
}

/// An entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// Sequence number of the change, starting at 1.
    pub number: u64,
    /// Request time in Unix milliseconds, by the requester's clock.
    pub at_ms: u64,
    /// The requesting user.
    pub who: String,
    /// Description of the change.
    pub what: String,
    /// The catalog epoch after the change.
    pub epoch: u64,
}

/// The result of applying a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ChangeResult {
    /// The change was applied.
    Done {
        /// The catalog epoch after the change.
        epoch: u64,
    },
    /// The leased AUTO_INCREMENT values.
    #[schema(value_type = Object)]
    Ids(Range<u64>),
    /// The result of claiming a sequence.
    #[schema(value_type = Object)]
    Sequence(Box<SequenceGrant>),
    /// A proxy without a peer port was registered under this incarnation. It has no proxy number.
    Incarnation(u64),
    /// A proxy with a peer port was registered.
    Registered {
        /// The new incarnation.
        incarnation: u64,
        /// The proxy number, which prefixes its session ids.
        number: u16,
        /// The catalog epoch at registration. The proxy must not plan against an older one, because earlier
        /// epoch barriers did not wait for it.
        epoch: u64,
    },
    /// The change was rejected, and the state is unchanged.
    #[schema(value_type = Object)]
    Rejected(Rejected),
}

impl ChangeResult {
    /// Returns the new incarnation if this is the result of a registration.
    pub fn incarnation(&self) -> Option<u64> {
        match self {
            ChangeResult::Incarnation(n) | ChangeResult::Registered { incarnation: n, .. } => {
                Some(*n)
            }
            _ => None,
        }
    }
}

/// The complete replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The current catalog.
    pub catalog: Catalog,
    /// The next AUTO_INCREMENT value by table id.
    pub sequences: BTreeMap<u64, u64>,
    /// The proxies that hold and use the sequences.
    #[serde(default, skip_serializing_if = "SequenceHolders::is_empty")]
    pub holders: SequenceHolders,
    /// The last incarnation that was assigned.
    pub last_incarnation: u64,
    /// The incarnations that have not been fenced.
    pub incarnations: BTreeMap<u64, Incarnation>,
    /// The last proxy number that was assigned round-robin.
    #[serde(default, skip_serializing_if = "is_none")]
    pub last_number: u16,
    /// Proxy numbers released by a clean shutdown.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub released_numbers: BTreeSet<u16>,
    /// The progress of running resharding jobs, for display.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reshards: BTreeMap<JobId, ReshardProgress>,
    /// The progress of unfinished provisioning and backup jobs, for display.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub provisioning: BTreeMap<JobId, CopyProgress>,
    /// The last error of the change stream's producer, for display.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stream_error: String,
    /// Recent jobs, including unfinished ones.
    pub job_history: JobHistory,
    /// Number of changes applied so far.
    pub changes: u64,
    /// The audit log, oldest first.
    pub audit: VecDeque<AuditRecord>,
    /// The results of recent requests by request id, oldest first.
    pub requests: VecDeque<(String, ChangeResult)>,
}

impl State {
    /// Applies a proposal, or returns the cached result if it was already applied. A rejected proposal
    /// changes nothing and is not cached.
    pub fn apply(&mut self, proposal: &Proposal) -> ChangeResult {
        if let Some((_, known)) = self
            .requests
            .iter()
            .rev()
            .find(|(r, _)| *r == proposal.request)
        {
            return known.clone();
        }
        let now = self.catalog.epoch;
        if let Some(expected) = proposal.expected_epoch.filter(|e| *e != now) {
            return ChangeResult::Rejected(Rejected::Epoch { expected, now });
        }
        let result = match self.change(&proposal.change, &proposal.who, proposal.at_ms) {
            Ok(result) => result,
            Err(why) => return ChangeResult::Rejected(why),
        };
        debug_assert!(self.catalog.epoch >= now, "the epoch never decreases");
        self.changes += 1;
        if let Some(what) = proposal.change.audit_text(self) {
            self.audit.push_back(AuditRecord {
                number: self.changes,
                at_ms: proposal.at_ms,
                who: proposal.who.clone(),
                what,
                epoch: self.catalog.epoch,
            });
            if self.audit.len() > AUDIT_MAX {
                audit_retention::drop_one(&mut self.audit);
            }
        }
        self.requests
            .push_back((proposal.request.clone(), result.clone()));
        if self.requests.len() > REQUESTS_MAX {
            self.requests.pop_front();
        }
        result
    }

    fn change(&mut self, change: &Change, who: &str, at_ms: u64) -> Result<ChangeResult, Rejected> {
        match change {
            Change::Catalog(command) => self.change_catalog(command, who, at_ms)?,
            Change::LeaseIds {
                table,
                at_least,
                count,
            } => {
                return Ok(ChangeResult::Ids(self.lease_ids(*table, *at_least, *count)));
            }
            Change::ClaimSequence(claim) => {
                return Ok(ChangeResult::Sequence(self.claim_sequence(claim)?.into()));
            }
            Change::ReturnIds {
                incarnation,
                unused,
            } => self.return_ids(*incarnation, unused)?,
            Change::RaiseSequence { table, next } => self.raise_sequence(*table, *next)?,
            Change::Import(state) => self.import(state)?,
            Change::Register(r) => return self.register(r, at_ms),
            Change::Drain {
                incarnation,
                draining,
            } => self.drain(*incarnation, *draining)?,
            Change::Fence(f) => self.fence(f)?,
            Change::FinishImport {
                job,
                table,
                next,
                barrier,
            } => {
                let name = table.name.clone();
                let job = *job;
                let effect = Effect::PutTable(table.clone());
                let finish = Command::FinishJob { job, effect }.with_barrier(barrier.clone());
                self.change_catalog(&finish, who, at_ms)?;
                if let (Some(next), Some(imported)) = (next, self.catalog.tables.get(&name)) {
                    self.sequences.insert(imported.id.0, *next);
                }
            }
            Change::ResolveTransaction { .. } | Change::RecordAction(_) => {}
            Change::ReportJobError { job, error } => match self.catalog.active_stream() {
                Some(stream) if stream.job == *job => {
                    self.stream_error = error.chars().take(AUDIT_CHARS_MAX).collect()
                }
                _ => self.job_history.record_error(*job, error),
            },
            Change::ReportReshardProgress { job, progress } => {
                let running = &self.catalog.reshards;
                self.reshards.retain(|id, _| running.contains_key(id));
                if running.contains_key(job) {
                    self.reshards.insert(*job, progress.clone());
                }
            }
            Change::ReportProvisionProgress { job, progress } => {
                if self.catalog.has_copy_job(*job) {
                    self.provisioning.insert(*job, progress.clone());
                }
            }
        }
        Ok(ChangeResult::Done {
            epoch: self.catalog.epoch,
        })
    }

    fn change_catalog(&mut self, command: &Command, who: &str, at_ms: u64) -> Result<(), Rejected> {
        if let Some(owner) = command.replaced_owner()
            && self.incarnations.contains_key(&owner)
        {
            let why = format!("the job's owner, incarnation {owner}, is still registered");
            return Err(Rejected::Invalid(why));
        }
        let next = self.catalog.apply(command)?;
        let history = &mut self.job_history;
        let change = AppliedCommand {
            command,
            before: &self.catalog,
            now: &next,
            who,
            at_ms,
        };
        history.record_jobs(&change);
        history.record_reshards(&change, &self.reshards);
        history.record_provisioning(&change);
        history.record_backups(&change);
        history.record_verifications(&change);
        self.provisioning.retain(|job, _| next.has_copy_job(*job));
        if next.stream.is_none() {
            self.stream_error.clear();
        }
        self.forget_dropped_sequences(&next);
        self.catalog = next;
        Ok(())
    }

    fn import(&mut self, state: &State) -> Result<(), Rejected> {
        if self.catalog.epoch > 0 || !self.sequences.is_empty() {
            let why = "a catalog already exists; a state can only be imported into an empty metadata service";
            return Err(Rejected::Invalid(why.to_string()));
        }
        let empty = std::mem::replace(self, state.clone());
        if let Some(stream) = &mut self.catalog.stream {
            stream.stop("the metadata was imported, and may lack later schema changes");
        }
        if empty.last_incarnation > 0 {
            self.incarnations = empty.incarnations;
            self.requests = empty.requests;
            self.last_incarnation = empty.last_incarnation;
            self.last_number = empty.last_number;
        }
        Ok(())
    }

    fn raise_sequence(&mut self, table: TableId, next: u64) -> Result<(), Rejected> {
        if !self.catalog.tables.values().any(|t| t.id == table) {
            return Err(Rejected::Missing(format!("table with id {}", table.0)));
        }
        let now = self.sequences.get(&table.0).copied().unwrap_or(1);
        if next < now {
            return Err(Rejected::Invalid(format!(
                "the next id is already {now}; a sequence cannot be lowered, because ids would be reused"
            )));
        }
        self.sequences.insert(table.0, next);
        self.holders.raise(table, next);
        Ok(())
    }

    /// Returns the value of a setting or its default; `None` if there is no such setting.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.catalog.setting(name)
    }
}

impl Change {
    /// Describes the change for the audit log. Returns `None` for routine changes such as id leases and job
    /// steps. `state` already includes the change.
    fn audit_text(&self, state: &State) -> Option<String> {
        let text = match self {
            Change::Catalog(c) => c.audit_text()?,
            Change::LeaseIds { .. } | Change::ClaimSequence(_) | Change::ReturnIds { .. } => {
                return None;
            }
            Change::RaiseSequence { table, next } => {
                format!("set the next id of table {} to {next}", table.0)
            }
            Change::Import(s) => format!("imported a state at epoch {}", s.catalog.epoch),
            Change::Register(r) => format!("proxy {} at {} started", r.name, r.address),
            Change::Drain {
                incarnation,
                draining,
            } => {
                let verb = if *draining { "started" } else { "stopped" };
                let name = &state.incarnations.get(incarnation)?.name;
                format!("{verb} draining proxy {name} (incarnation {incarnation})")
            }
            Change::Fence(f) if f.has_ended => {
                format!("incarnation {} shut down: {}", f.incarnation, f.why)
            }
            Change::Fence(f) => format!("fenced incarnation {}: {}", f.incarnation, f.why),
            Change::FinishImport { table, .. } => {
                format!(
                    "imported table {} as {}",
                    table.name,
                    table.placement.kind()
                )
            }
            Change::ResolveTransaction { transaction, keep } => {
                let how = if *keep { "kept" } else { "undone" };
                format!("resolved transaction {transaction} manually: {how}")
            }
            Change::RecordAction(what) => what.clone(),
            Change::ReportReshardProgress { .. }
            | Change::ReportProvisionProgress { .. }
            | Change::ReportJobError { .. } => return None,
        };
        match text.char_indices().nth(AUDIT_CHARS_MAX) {
            Some((end, _)) => Some(format!("{}...", &text[..end])),
            None => Some(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(request: &str, change: Change) -> Proposal {
        Proposal {
            request: request.into(),
            who: "dba".into(),
            at_ms: 5,
            expected_epoch: None,
            change,
        }
    }

    fn put(name: &str) -> Change {
        Change::Catalog(Command::PutShard {
            name: name.into(),
            host: "127.0.0.1".into(),
            port: 3306,
        })
    }

    #[test]
    fn a_retried_request_changes_nothing() {
        let mut s = State::default();
        let lease = Change::LeaseIds {
            table: TableId(1),
            at_least: 0,
            count: 10,
        };
        let first = s.apply(&proposal("a", lease.clone()));
        assert_eq!(first, ChangeResult::Ids(1..11));
        assert_eq!(s.apply(&proposal("a", lease.clone())), first);
        assert_eq!(s.apply(&proposal("b", lease)), ChangeResult::Ids(11..21));
    }

    #[test]
    fn the_expected_epoch_detects_concurrent_changes() {
        let mut s = State::default();
        let mut p = proposal("a", put("s1"));
        p.expected_epoch = Some(0);
        assert_eq!(s.apply(&p), ChangeResult::Done { epoch: 1 });
        p.request = "b".into();
        let refused = Rejected::Epoch {
            expected: 0,
            now: 1,
        };
        assert_eq!(s.apply(&p), ChangeResult::Rejected(refused));
        assert_eq!((s.catalog.epoch, s.audit.len(), s.changes), (1, 1, 1));
    }

    #[test]
    fn incarnations_are_never_reused() {
        let mut s = State::default();
        let register = |n: u64| {
            let change = Change::Register(Registration {
                name: "p".into(),
                address: "a".into(),
                version: "1".into(),
                peer: None,
                number: 0,
                resharding_worker: false,
                format: crate::format::LATEST_FORMAT,
            });
            proposal(&n.to_string(), change)
        };
        assert_eq!(s.apply(&register(1)), ChangeResult::Incarnation(1));
        let drain = Change::Drain {
            incarnation: 1,
            draining: true,
        };
        s.apply(&proposal("d", drain));
        let what = &s.audit.back().unwrap().what;
        assert_eq!(what, "started draining proxy p (incarnation 1)");
        let fence = Change::Fence(Fence::new(1, "test"));
        assert_eq!(
            s.apply(&proposal("f", fence.clone())),
            ChangeResult::Done { epoch: 0 }
        );
        assert!(matches!(
            s.apply(&proposal("g", fence)),
            ChangeResult::Rejected(_)
        ));
        assert_eq!(s.apply(&register(2)), ChangeResult::Incarnation(2));
    }

    #[test]
    fn audit_log_and_result_cache_are_bounded() {
        let mut s = State::default();
        for n in 0..AUDIT_MAX + 10 {
            let value = Some((n % 1000 + 1000).to_string());
            let set = Change::Catalog(Command::Set {
                name: "lease_ms".into(),
                value,
            });
            s.apply(&proposal(&n.to_string(), set));
        }
        assert_eq!((s.audit.len(), s.requests.len()), (AUDIT_MAX, REQUESTS_MAX));
        assert_eq!(
            s.audit.back().map(|a| a.number),
            Some(AUDIT_MAX as u64 + 10)
        );
    }
}
