//! Measures each statement of a session, from its beginning to its end.

use super::Session;
use super::stop::{Done, Stop};
use crate::statistics::recorder::{Running, digest_text_of, micros};
use errors::ErrorClass;
use shard::ShardCall;
use smallvec::SmallVec;
use stats::Measured;
use stats::audit::AuditEvent;
use std::time::Instant;

/// ER_QUERY_INTERRUPTED, for a statement whose client left before it had the answer.
const INTERRUPTED: u16 = 1317;

/// The shards of a statement by number, and how long each was waited for. An error does not say where it
/// happened, but who was asked is known.
fn shards_of(done: &Done, calls: &[ShardCall]) -> SmallVec<[(u32, u64); 4]> {
    let waited_us = |shard| {
        let of_shard = calls.iter().filter(|c| c.shard == shard);
        of_shard.map(|c| micros(c.waited)).sum()
    };
    let mut shards = SmallVec::<[u32; 4]>::new();
    if let Ok(outcome) = done {
        shards.extend(outcome.shards.iter().map(|s| s.0));
    }
    if shards.is_empty() {
        shards.extend(calls.iter().map(|c| c.shard));
        shards.sort_unstable();
        shards.dedup();
    }
    shards.into_iter().map(|s| (s, waited_us(s))).collect()
}

impl Session {
    /// Notes that a statement begins, for others to see and to be counted.
    pub(crate) fn begin_statement(&mut self, command: &'static str, text: &[u8]) {
        let began = Instant::now();
        self.client.counters.questions += 1;
        let now_ms = self.worker.shared.registry.ms_at(began);
        self.client.info.begin(command, text, now_ms);
        let traces = self.worker.shared.statistics.traces.as_ref();
        self.client.running = Some(Running {
            began,
            ended: None,
            digest: None,
            counted: (None, None),
            event: None,
            trace: traces.and_then(|t| t.context(text, self.client.trace)),
            planned: None,
            partitions: Default::default(),
            is_kept: None,
            plan: Vec::new(),
            admitted: None,
        });
    }

    /// Counts the statement that has ended; what the session waited for is counted with it.
    pub(crate) fn record(&mut self, done: &Done) {
        let waited = std::mem::take(&mut self.branches.waited);
        let merged = std::mem::take(&mut self.branches.merged);
        let blocked = std::mem::take(&mut self.io.blocked);
        let calls = self.branches.calls.clone();
        let Some(mut running) = self.client.running.take() else {
            calls.clear();
            return;
        };
        let (itself, runs) = std::mem::take(&mut running.counted);
        for kind in itself.iter().chain(&runs) {
            self.client.counters.count(kind);
        }
        let ended = running.ended.unwrap_or_else(Instant::now);
        let (recorder, registry) = (&self.worker.recorder, &self.worker.shared.registry);
        let mut m = Measured {
            at_ms: recorder.ms_at(registry, ended),
            total_us: micros(ended - running.began),
            wait_us: micros(waited),
            client_us: micros(blocked),
            merge_us: micros(merged),
            user: &self.client.user.name,
            ..Default::default()
        };
        m.error = match done {
            Ok(outcome) => {
                match outcome.row_count {
                    Some(-1) => {
                        let rows = outcome.rows_sent.or(outcome.found_rows);
                        m.rows_sent = rows.unwrap_or_default();
                    }
                    Some(rows @ 1..) => m.rows_changed = rows.unsigned_abs(),
                    _ => {}
                }
                m.bytes = outcome.bytes as u64;
                if let Some(service_us) = outcome.service_us {
                    m.wait_us = m.total_us.saturating_sub(service_us);
                }
                outcome.error.as_ref().map(|e| e.code)
            }
            Err(Stop::Error(e)) => {
                if e.class() == ErrorClass::Denied {
                    running.event = Some(AuditEvent::Denied);
                }
                Some(e.code().number)
            }
            Err(Stop::Server(e)) => Some(e.code),
            Err(Stop::Gone) => Some(INTERRUPTED),
        };
        let mut shards = shards_of(done, &calls.all());
        if let [(_, waited_us)] = &mut shards[..] {
            // There was nothing else to wait for, and a shared connection has no calls of its own.
            *waited_us = m.shards_us();
        }
        m.shards = &shards;
        self.note_measured(&m, running, &calls.all());
        calls.clear();
    }

    /// Takes over what a statement came to, everywhere where it counts.
    fn note_measured(&self, m: &Measured<'_>, running: Running, calls: &[ShardCall]) {
        let (recorder, statistics) = (&self.worker.recorder, &self.worker.shared.statistics);
        if let (Some(context), Some(traces)) = (running.trace, &statistics.traces) {
            traces.put(self.traced(context, m, &running, calls));
        }
        if let Some(event) = running.event {
            let what = || (digest_text_of(running.digest.as_deref()), m.error);
            let who = (m.user, &*self.client.info);
            statistics.audit(event, who, what);
        }
        if recorder.add(&running, m) {
            let is_kept = running.is_kept;
            match is_kept.unwrap_or_else(|| recorder.has_room(m.at_ms / 1_000)) {
                true => statistics.keep(self.slow_statement(m, running, calls)),
                false => statistics.leave_out(),
            }
        }
    }
}
