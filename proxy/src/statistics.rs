//! Process-wide statement statistics: totals, recent load history and slow statements. Digest statistics stay
//! with the workers and are requested from them.

mod audit_log;
pub(crate) mod durations;
pub(crate) mod recorder;
mod slow_log_file;
mod traces;

pub use traces::Traces;

use self::audit_log::AuditLog;
use self::slow_log_file::LogFile;
use crate::registry::{Registry, SessionInfo};
use crate::start_error::StartError;
use meta_client::clock;
use stats::audit::{AuditEntry, AuditEvent, DmlDetail};
use stats::config::{AuditConfig, SlowLogConfig, StatisticsConfig};
use stats::{
    DigestId, LoadHistory, LoadSecond, LoadTotals, SlowRing, SlowStatement, UtcTimestamp,
    WorkerTotals,
};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Sampling interval of the load history.
const SECOND: Duration = Duration::from_secs(1);

/// Statement statistics shared by all workers.
#[derive(Debug)]
pub struct Statistics {
    /// The `[statistics]` settings.
    pub config: StatisticsConfig,
    /// The `[slow_log]` settings.
    pub slow: SlowLogConfig,
    totals: Vec<WorkerTotals>,
    history: Mutex<LoadHistory>,
    ring: Mutex<SlowRing>,
    file: Option<LogFile>,
    pub(crate) traces: Option<Traces>,
    audit: Option<AuditLog>,
    /// Slow statements that were counted but not logged, because of the rate limit or a write failure.
    dropped: Arc<AtomicU64>,
    /// Unix time of the registry's start, in milliseconds.
    start_ms: AtomicU64,
}

fn lock<T>(m: &Mutex<T>) -> MutexGuard<'_, T> {
    m.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The text and error code of an audit event.
type AuditDetail = (String, Option<u16>);

/// Returns an entry for an event that happens now. The writer links it into the hash chain.
fn audit_entry(event: AuditEvent, user: &str, host: String, text: String) -> AuditEntry {
    AuditEntry {
        number: 0,
        at: UtcTimestamp(clock::now_ms()).to_string(),
        event,
        user: user.to_string(),
        host,
        session: 0,
        text,
        error: None,
        dml: None,
        previous: String::new(),
    }
}

/// Settings for statistics, the slow log, traces and the audit log.
#[derive(Debug)]
pub struct ObservabilityOptions {
    /// The `[statistics]` settings.
    pub statistics: StatisticsConfig,
    /// The slow log's thresholds and file.
    pub slow_log: SlowLogConfig,
    /// The destination of traced statements, if tracing is enabled.
    pub traces: Option<Traces>,
    /// The audit log settings.
    pub audit: AuditConfig,
}

impl Statistics {
    /// Creates the statistics for `workers` workers. Fails if the slow log or audit log cannot be opened.
    pub(crate) fn new(options: ObservabilityOptions, workers: usize) -> Result<Self, StartError> {
        let ObservabilityOptions {
            statistics: config,
            slow_log: slow,
            traces,
            audit,
        } = options;
        let cannot_write = |setting, path: &Path, error| StartError::LogFile {
            setting,
            path: path.to_path_buf(),
            error,
        };
        let audit = match &audit.file {
            None => None,
            Some(path) => {
                let opened = AuditLog::open(path);
                Some(opened.map_err(|e| cannot_write("audit.file", path, e))?)
            }
        };
        let dropped = Arc::new(AtomicU64::new(0));
        let file = match &slow.file {
            None => None,
            Some(path) => {
                let opened = LogFile::open(path, slow.format, slow.file_bytes_max, dropped.clone());
                Some(opened.map_err(|e| cannot_write("slow_log.file", path, e))?)
            }
        };
        Ok(Self {
            totals: (0..workers).map(|_| WorkerTotals::default()).collect(),
            history: Mutex::default(),
            ring: Mutex::new(SlowRing::new(slow.entries_max)),
            file,
            traces,
            audit,
            dropped,
            start_ms: AtomicU64::new(clock::now_ms()),
            config,
            slow,
        })
    }

    /// Returns the memory limit for one worker's digests.
    fn digests_bytes(&self) -> usize {
        self.config.digests_bytes / self.totals.len().max(1)
    }

    /// Returns the statement totals since startup.
    pub(crate) fn totals(&self) -> LoadTotals {
        let mut sum = LoadTotals::default();
        self.totals.iter().for_each(|t| sum.merge(&t.load()));
        sum
    }

    /// Returns the number of slow statements that were not logged.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Stores a slow statement and queues it for the log file, without blocking.
    pub(crate) fn log_slow(&self, statement: SlowStatement) {
        let stored = lock(&self.ring).add(statement);
        if self.file.as_ref().is_some_and(|f| !f.put(stored)) {
            self.count_dropped();
        }
    }

    pub(crate) fn count_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    /// Writes an event to the audit log, if it is enabled. `what` is evaluated only then.
    pub(crate) fn audit(
        &self,
        event: AuditEvent,
        who: (&str, &SessionInfo),
        what: impl FnOnce() -> AuditDetail,
    ) {
        self.audit_with(event, who, || (what(), None));
    }

    /// Like [`Self::audit`], for an event that may describe DML.
    pub(crate) fn audit_with(
        &self,
        event: AuditEvent,
        who: (&str, &SessionInfo),
        what: impl FnOnce() -> (AuditDetail, Option<DmlDetail>),
    ) {
        let Some(log) = &self.audit else {
            return;
        };
        let ((text, error), dml) = what();
        log.put(AuditEntry {
            session: who.1.id,
            error,
            dml,
            ..audit_entry(event, who.0, who.1.host.clone(), text)
        });
    }

    /// Writes an event of the admin port, which has no SQL session, to the audit log if it is enabled.
    pub fn audit_admin(&self, event: AuditEvent, user: &str, client: SocketAddr, text: String) {
        if let Some(log) = &self.audit {
            log.put(audit_entry(event, user, client.to_string(), text));
        }
    }

    /// Returns recent slow statements, newest first, optionally only those of one digest.
    pub(crate) fn slow_statements(
        &self,
        digest: Option<DigestId>,
        limit: usize,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<SlowStatement> {
        let chosen: Vec<Arc<SlowStatement>> = {
            let ring = lock(&self.ring);
            let is_match = |s: &&Arc<SlowStatement>| {
                (digest.is_none() || s.digest == digest) && is_visible(&s.user)
            };
            ring.newest()
                .filter(is_match)
                .take(limit)
                .cloned()
                .collect()
        };
        chosen.iter().map(|s| (**s).clone()).collect()
    }

    /// Returns the load samples after the second `at_s`.
    pub(crate) fn seconds_after(&self, at_s: u64) -> Vec<LoadSecond> {
        lock(&self.history).after(at_s)
    }

    /// Samples the load once a second, for the lifetime of the runtime.
    pub async fn sample_load(self: Arc<Self>, registry: Arc<Registry>) {
        loop {
            // Sample on second boundaries, so that the samples of several proxies line up.
            let now_ms = clock::now_ms();
            let rest = SECOND - Duration::from_millis(now_ms % 1_000);
            tokio::time::sleep(rest).await;
            let at_s = now_ms / 1_000;
            self.start_ms.store(
                clock::now_ms().saturating_sub(registry.now_ms()),
                Ordering::Relaxed,
            );
            let (totals, sessions) = (self.totals(), registry.count() as u64);
            lock(&self.history).note(at_s, totals, sessions);
            supervisor::succeeded();
        }
    }
}
