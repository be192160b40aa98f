//! Which alerts there are: pure, looks in, news out.

use admin_types::alert::{AlertEvent, AlertView};
use std::collections::{BTreeMap, VecDeque};

/// Events that are remembered.
const HISTORY_MAX: usize = 200;

/// Something that is not as it should be at the moment of a look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Trouble {
    /// Which kind of trouble; one word for rules of receivers.
    pub(super) name: &'static str,
    /// What has it: a shard, a job, the cluster.
    pub(super) subject: String,
    /// True if data is at risk or statements fail.
    pub(super) critical: bool,
    /// What is wrong, and what to do.
    pub(super) text: String,
    /// It is an alert once it has lasted so long.
    pub(super) patience_ms: u64,
}

#[derive(Debug)]
struct Known {
    trouble: Trouble,
    since_ms: u64,
    fires: bool,
}

/// The alerts, and what became of earlier ones.
#[derive(Debug, Default)]
pub(super) struct AlertBoard {
    known: BTreeMap<(&'static str, String), Known>,
    history: VecDeque<AlertEvent>,
}

impl AlertBoard {
    /// Takes over what a look has found; gives the alerts that began or ended with it.
    pub(super) fn look(&mut self, found: Vec<Trouble>, now_ms: u64) -> Vec<AlertEvent> {
        let mut news = Vec::new();
        let mut before = std::mem::take(&mut self.known);
        for trouble in found {
            let key = (trouble.name, trouble.subject.clone());
            if self.known.contains_key(&key) {
                // One alert, whatever else is wrong with it.
                continue;
            }
            let (since_ms, fired) = match before.remove(&key) {
                Some(known) => (known.since_ms, known.fires),
                None => (now_ms, false),
            };
            let fires = fired || now_ms >= since_ms + trouble.patience_ms;
            let known = Known {
                trouble,
                since_ms,
                fires,
            };
            if fires && !fired {
                news.push(known.event(None));
            }
            self.known.insert(key, known);
        }
        let gone = before.into_values().filter(|k| k.fires);
        news.extend(gone.map(|k| k.event(Some(now_ms))));
        self.history.extend(news.iter().cloned());
        while self.history.len() > HISTORY_MAX {
            self.history.pop_front();
        }
        news
    }

    /// What there is now, and what happened, the newest first.
    pub(super) fn view(&self) -> AlertView {
        let firing = self.known.values().filter(|k| k.fires);
        AlertView {
            firing: firing.map(|k| k.event(None)).collect(),
            history: self.history.iter().rev().cloned().collect(),
            // The catalog has them.
            silences: Vec::new(),
        }
    }
}

impl Known {
    fn event(&self, until_ms: Option<u64>) -> AlertEvent {
        AlertEvent {
            name: self.trouble.name.to_string(),
            subject: self.trouble.subject.clone(),
            severity: if self.trouble.critical {
                "critical"
            } else {
                "warning"
            }
            .to_string(),
            text: self.trouble.text.clone(),
            since_ms: self.since_ms,
            until_ms,
            silenced: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn down(shard: &str) -> Trouble {
        Trouble {
            name: "ShardDown",
            subject: shard.to_string(),
            critical: true,
            text: "it does not answer".to_string(),
            patience_ms: 30_000,
        }
    }

    #[test]
    fn trouble_is_an_alert_when_it_lasts_and_is_told_once_each_way() {
        let mut board = AlertBoard::default();
        assert_eq!(board.look(vec![down("s1")], 0), []);
        assert_eq!(board.look(vec![down("s1"), down("s2")], 29_999), []);
        let began = board.look(vec![down("s1"), down("s2")], 30_000);
        assert_eq!(
            began.iter().map(|e| &*e.subject).collect::<Vec<_>>(),
            ["s1"]
        );
        assert_eq!(
            board.look(vec![down("s1")], 40_000),
            [],
            "s2 was no alert yet"
        );
        assert_eq!(board.view().firing.len(), 1);
        let ended = board.look(Vec::new(), 50_000);
        assert_eq!([ended[0].since_ms, ended[0].until_ms.unwrap()], [0, 50_000]);
        assert!(board.view().firing.is_empty() && board.view().history.len() == 2);
        // Short troubles, again and again, are none.
        for n in 0..1_000 {
            let found = if n % 2 == 0 {
                vec![down("s1")]
            } else {
                Vec::new()
            };
            assert_eq!(board.look(found, 60_000 + n * 10_000), []);
        }
    }
}
