//! What receivers have still to hear: pure.

use admin_types::alert::AlertEvent;

/// News that wait for a receiver that does not answer; the oldest go first.
const WAITING_MAX: usize = 200;

/// What is to be sent.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Alerts that began and have not been sent: somebody silenced them, or just now.
    held: Vec<AlertEvent>,
    was_sender: bool,
}

fn is_same(a: &AlertEvent, b: &AlertEvent) -> bool {
    (&a.name, &a.subject) == (&b.name, &b.subject)
}

impl Outbox {
    /// Takes the news of a look, and gives what is to be sent now. Who becomes the sender begins with all
    /// that is `firing`, and with what has just ended: who sent before may not have come to it.
    pub(super) fn take(
        &mut self,
        news: Vec<AlertEvent>,
        firing: impl FnOnce() -> Vec<AlertEvent>,
        is_sender: bool,
        is_silent: impl Fn(&AlertEvent) -> bool,
    ) -> Vec<AlertEvent> {
        let was_sender = std::mem::replace(&mut self.was_sender, is_sender);
        if !is_sender {
            self.held.clear();
            return Vec::new();
        }
        let news = match was_sender {
            true => news,
            false => {
                let ended = news.into_iter().filter(|e| e.until_ms.is_some());
                ended.chain(firing()).collect()
            }
        };
        let mut out = Vec::new();
        for event in news {
            let held = self.held.iter().position(|h| is_same(h, &event));
            match (event.until_ms, held) {
                (None, Some(at)) => self.held[at] = event,
                (None, None) => self.held.push(event),
                // Nobody has heard that it began.
                (Some(_), Some(at)) => drop(self.held.remove(at)),
                (Some(_), None) => out.push(event),
            }
        }
        let (held, heard) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(&is_silent);
        self.held = held;
        out.extend::<Vec<_>>(heard);
        out
    }
}

/// Adds news to those that a receiver has not taken yet.
pub(super) fn queue(waiting: &mut Vec<AlertEvent>, news: &[AlertEvent]) {
    waiting.extend_from_slice(news);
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
    fn what_is_silenced_is_sent_when_the_silence_ends_if_it_is_still_there() {
        let mut outbox = Outbox::default();
        let firing = Vec::new;
        let s1 = |e: &AlertEvent| e.subject == "s1";
        assert!(outbox.take(Vec::new(), firing, true, s1).is_empty());
        let began = vec![event("s1", None), event("s2", None)];
        assert_eq!(subjects(&outbox.take(began, firing, true, s1)), ["s2"]);
        assert!(outbox.take(Vec::new(), firing, true, s1).is_empty());
        let late = outbox.take(Vec::new(), firing, true, |_| false);
        assert_eq!(subjects(&late), ["s1"]);
        // One that nobody heard of does not end for anybody.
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
    fn a_new_sender_begins_with_what_there_is() {
        let mut outbox = Outbox::default();
        let nobody = |_: &AlertEvent| false;
        let all = || vec![event("s1", None)];
        assert!(outbox.take(all(), all, false, nobody).is_empty());
        assert_eq!(
            subjects(&outbox.take(Vec::new(), all, true, nobody)),
            ["s1"]
        );
        assert!(outbox.take(Vec::new(), all, true, nobody).is_empty());
        // An alert that ends while no proxy sends ends for the receiver too.
        outbox.take(Vec::new(), all, false, nobody);
        let ended = vec![event("s2", Some(2))];
        let sent = outbox.take(ended, Vec::new, true, nobody);
        assert_eq!(subjects(&sent), ["s2"]);
    }
}
