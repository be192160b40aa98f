//! What the workers count of statements together: totals, the course of the last minutes, and slow
//! statements. Digests stay with their workers, which are asked for them.

mod audit_log;
pub(crate) mod durations;
mod log_file;
pub(crate) mod recorder;
mod traces;

pub use traces::Traces;

use self::audit_log::AuditLog;
use self::log_file::LogFile;
use crate::registry::{Registry, SessionInfo};
use crate::start_error::StartError;
use stats::audit::{AuditEntry, AuditEvent};
use stats::config::{AuditConfig, SlowLogConfig, StatisticsConfig};
use stats::{
    DigestId, LoadHistory, LoadSecond, LoadSums, Moment, SlowRing, SlowStatement, WorkerTotals,
};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How often the totals are noted.
const SECOND: Duration = Duration::from_secs(1);

/// What all workers know of statements.
#[derive(Debug)]
pub struct Statistics {
    /// What is counted.
    pub config: StatisticsConfig,
    /// Which statements are slow.
    pub slow: SlowLogConfig,
    totals: Vec<WorkerTotals>,
    history: Mutex<LoadHistory>,
    ring: Mutex<SlowRing>,
    file: Option<LogFile>,
    pub(crate) traces: Option<Traces>,
    audit: Option<AuditLog>,
    /// Slow statements that were counted alone: there were too many, or the file could not take them.
    left_out: Arc<AtomicU64>,
    /// Milliseconds since 1970 at the registry's start.
    start_ms: AtomicU64,
}

fn lock<T>(m: &Mutex<T>) -> MutexGuard<'_, T> {
    m.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |t| t.as_millis() as u64)
}

/// Text and error of an event.
type Audited = (String, Option<u16>);

/// What is to be known of statements.
#[derive(Debug)]
pub struct Observing {
    /// What is counted.
    pub statistics: StatisticsConfig,
    /// Which statements are slow, and where these are written.
    pub slow_log: SlowLogConfig,
    /// Where traced ones go, if any are traced.
    pub traces: Option<Traces>,
    /// What is written to the audit log.
    pub audit: AuditConfig,
}

impl Statistics {
    /// For so many workers. A slow log that cannot be opened is an error.
    pub(crate) fn new(asked: Observing, workers: usize) -> Result<Self, StartError> {
        let Observing {
            statistics: config,
            slow_log: slow,
            traces,
            audit,
        } = asked;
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
        let left_out = Arc::new(AtomicU64::new(0));
        let file = match &slow.file {
            None => None,
            Some(path) => {
                let opened =
                    LogFile::open(path, slow.format, slow.file_bytes_max, left_out.clone());
                Some(opened.map_err(|e| cannot_write("slow_log.file", path, e))?)
            }
        };
        Ok(Self {
            totals: (0..workers).map(|_| WorkerTotals::default()).collect(),
            history: Mutex::default(),
            ring: Mutex::new(SlowRing::new(slow.kept)),
            file,
            traces,
            audit,
            left_out,
            start_ms: AtomicU64::new(unix_ms()),
            config,
            slow,
        })
    }

    /// Bytes for the digests of one worker.
    fn digests_bytes(&self) -> usize {
        self.config.digests_bytes / self.totals.len().max(1)
    }

    /// Statements since the start.
    pub(crate) fn totals(&self) -> LoadSums {
        let mut sum = LoadSums::default();
        self.totals.iter().for_each(|t| sum.merge(&t.load()));
        sum
    }

    /// Slow statements that were counted alone.
    pub(crate) fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    /// Keeps a slow statement, and hands it to the file; nobody waits for that.
    pub(crate) fn keep(&self, statement: SlowStatement) {
        let kept = lock(&self.ring).add(statement);
        if self.file.as_ref().is_some_and(|f| !f.put(kept)) {
            self.leave_out();
        }
    }

    pub(crate) fn leave_out(&self) {
        self.left_out.fetch_add(1, Ordering::Relaxed);
    }

    /// Writes an event to the audit log, if there is one. `what` is made then alone.
    pub(crate) fn audit(
        &self,
        event: AuditEvent,
        who: (&str, &SessionInfo),
        what: impl FnOnce() -> Audited,
    ) {
        let Some(log) = &self.audit else {
            return;
        };
        let (text, error) = what();
        log.put(AuditEntry {
            number: 0,
            at: Moment(unix_ms()).to_string(),
            event,
            user: who.0.to_string(),
            host: who.1.host.clone(),
            session: who.1.id,
            text,
            error,
            previous: String::new(),
        });
    }

    /// The last slow statements, the newest first; of one digest if one is given.
    pub(crate) fn slow_statements(
        &self,
        digest: Option<DigestId>,
        limit: usize,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<SlowStatement> {
        let chosen: Vec<Arc<SlowStatement>> = {
            let ring = lock(&self.ring);
            let asked = |s: &&Arc<SlowStatement>| {
                (digest.is_none() || s.digest == digest) && is_visible(&s.user)
            };
            ring.newest().filter(asked).take(limit).cloned().collect()
        };
        chosen.iter().map(|s| (**s).clone()).collect()
    }

    /// The seconds behind one.
    pub(crate) fn seconds_behind(&self, at_s: u64) -> Vec<LoadSecond> {
        lock(&self.history).behind(at_s)
    }

    /// Notes each second what happened in it, for as long as the runtime lives.
    pub async fn keep_history(self: Arc<Self>, registry: Arc<Registry>) {
        loop {
            // Noted at the end of each second, so that the seconds of several proxies belong together.
            let now_ms = unix_ms();
            let rest = SECOND - Duration::from_millis(now_ms % 1_000);
            tokio::time::sleep(rest).await;
            let at_s = now_ms / 1_000;
            self.start_ms.store(
                unix_ms().saturating_sub(registry.now_ms()),
                Ordering::Relaxed,
            );
            let (totals, sessions) = (self.totals(), registry.count() as u64);
            lock(&self.history).note(at_s, totals, sessions);
            supervisor::succeeded();
        }
    }
}
