//! Decides which alert events are sent to receivers (pure).

use admin_types::alert::AlertEvent;

/// Maximum number of events queued for an unresponsive receiver; the oldest are dropped first.
const WAITING_MAX: usize = 200;

/// Alert events that have not been sent yet.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Firing alerts that have not been sent, because they are silenced or have only just fired.
    held: Vec<AlertEvent>,
    was_sender: bool,
}

fn is_same(a: &AlertEvent, b: &AlertEvent) -> bool {
    (&a.name, &a.subject) == (&b.name, &b.subject)
}

impl Outbox {
    /// Takes the events of one evaluation and returns those to send now. A proxy that becomes the sender
    /// starts with all `firing` alerts and those that have just resolved, because the previous sender may not
    /// have sent them.
    pub(super) fn take(
        &mut self,
        events: Vec<AlertEvent>,
        firing: impl FnOnce() -> Vec<AlertEvent>,
        is_sender: bool,
        is_silenced: impl Fn(&AlertEvent) -> bool,
    ) -> Vec<AlertEvent> {
        let was_sender = std::mem::replace(&mut self.was_sender, is_sender);
        if !is_sender {
            self.held.clear();
            return Vec::new();
        }
        let events = if was_sender {
            events
        } else {
            let ended = events.into_iter().filter(|e| e.until_ms.is_some());
            ended.chain(firing()).collect()
        };
        let mut out = Vec::new();
        for event in events {
            let held = self.held.iter().position(|h| is_same(h, &event));
            match (event.until_ms, held) {
                (None, Some(at)) => self.held[at] = event,
                (None, None) => self.held.push(event),
                // The firing event was never sent, so the resolution is not sent either.
                (Some(_), Some(at)) => drop(self.held.remove(at)),
                (Some(_), None) => out.push(event),
            }
        }
        let (held, unsilenced) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(&is_silenced);
        self.held = held;
        out.extend::<Vec<_>>(unsilenced);
        out
    }
}

/// Appends events to a receiver's queue, dropping the oldest on overflow.
pub(super) fn queue(waiting: &mut Vec<AlertEvent>, events: &[AlertEvent]) {
    waiting.extend_from_slice(events);
    let surplus = waiting.len().saturating_sub(WAITING_MAX);
    waiting.drain(..surplus);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(subject: &str, until_ms: Option<u64>) -> AlertEvent {
        AlertEvent {
            name: "ShardDown".to_string(),
            subject: subject.to_string(),
            severity: "critical".to_string(),
            text: String::new(),
            since_ms: 1,
            until_ms,
            silenced: false,
        }
    }

    fn subjects(sent: &[AlertEvent]) -> Vec<&str> {
        sent.iter().map(|e| &*e.subject).collect()
    }

    #[test]
    fn a_silenced_alert_is_sent_when_the_silence_expires_if_it_still_fires() {
        let mut outbox = Outbox::default();
        let firing = Vec::new;
        let s1 = |e: &AlertEvent| e.subject == "s1";
        assert!(outbox.take(Vec::new(), firing, true, s1).is_empty());
        let began = vec![event("s1", None), event("s2", None)];
        assert_eq!(subjects(&outbox.take(began, firing, true, s1)), ["s2"]);
        assert!(outbox.take(Vec::new(), firing, true, s1).is_empty());
        let late = outbox.take(Vec::new(), firing, true, |_| false);
        assert_eq!(subjects(&late), ["s1"]);
        // An alert that was never sent produces no resolution.
        outbox.take(
            vec![event("s1", Some(2)), event("s1", None)],
            firing,
            true,
            s1,
        );
        assert!(
            outbox
                .take(vec![event("s1", Some(3))], firing, true, s1)
                .is_empty()
        );
    }

    #[test]
    fn a_new_sender_starts_with_the_firing_alerts() {
        let mut outbox = Outbox::default();
        let nobody = |_: &AlertEvent| false;
        let all = || vec![event("s1", None)];
        assert!(outbox.take(all(), all, false, nobody).is_empty());
        assert_eq!(
            subjects(&outbox.take(Vec::new(), all, true, nobody)),
            ["s1"]
        );
        assert!(outbox.take(Vec::new(), all, true, nobody).is_empty());
        // An alert that resolves while no proxy is the sender is still reported as resolved.
        outbox.take(Vec::new(), all, false, nobody);
        let ended = vec![event("s2", Some(2))];
        let sent = outbox.take(ended, Vec::new, true, nobody);
        assert_eq!(subjects(&sent), ["s2"]);
    }
}
