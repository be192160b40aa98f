//! What shards have said that the `?` in a definition stand for. Asking takes a connection outside of the
//! pools, so answers are kept and few are asked for at once.

use catalog::{ShardId, TableName};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Bytes of the definitions that are kept, as shown and as they are.
const BYTES_MAX: usize = 4 << 20;
/// A change past the proxies that only puts one such letter for another shows in no epoch and no text.
const AGE_MAX: Duration = Duration::from_secs(10);
/// Connections of a worker that ask one shard at once.
const CONNECTIONS_MAX: usize = 4;

/// A definition as a shard shows it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ShownDefinition {
    pub shard: ShardId,
    pub name: TableName,
    pub text: String,
}

/// Answers under one epoch of the catalog, each with the time at which it was asked for.
#[derive(Default)]
struct Answers {
    epoch: u64,
    bytes: usize,
    all: HashMap<ShownDefinition, (Instant, String)>,
}

#[derive(Default)]
pub(crate) struct ExactDefinitions {
    answers: RefCell<Answers>,
    turns: RefCell<HashMap<ShardId, Rc<Semaphore>>>,
}

impl ExactDefinitions {
    pub(crate) fn get(
        &self,
        shown: &ShownDefinition,
        (epoch, now): (u64, Instant),
    ) -> Option<String> {
        let answers = self.answers.borrow();
        let (asked, exact) = answers.all.get(shown)?;
        (answers.epoch == epoch && now.duration_since(*asked) < AGE_MAX).then(|| exact.clone())
    }

    /// Epoch and time are those before the shard was asked.
    pub(crate) fn keep(&self, shown: ShownDefinition, (epoch, asked): (u64, Instant), exact: &str) {
        let mut answers = self.answers.borrow_mut();
        let bytes = shown.text.len() + exact.len();
        if epoch < answers.epoch || bytes > BYTES_MAX {
            return;
        }
        if epoch > answers.epoch || answers.bytes + bytes > BYTES_MAX {
            *answers = Answers {
                epoch,
                ..Answers::default()
            };
        }
        answers.bytes += bytes;
        answers.all.insert(shown, (asked, exact.to_string()));
    }

    /// A connection that asks the shard needs one of its permits.
    pub(crate) fn turns(&self, shard: ShardId) -> Rc<Semaphore> {
        let mut turns = self.turns.borrow_mut();
        let new = || Rc::new(Semaphore::new(CONNECTIONS_MAX));
        turns.entry(shard).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> ShownDefinition {
        ShownDefinition {
            shard: ShardId(1),
            name: TableName::new("d", "t"),
            text: text.to_string(),
        }
    }

    #[test]
    fn an_answer_holds_for_its_text_and_epoch_and_for_a_while() {
        let (known, now) = (ExactDefinitions::default(), Instant::now());
        known.keep(shown("a?"), (7, now), "a😀");
        assert_eq!(known.get(&shown("a?"), (7, now)).as_deref(), Some("a😀"));
        assert_eq!(known.get(&shown("b?"), (7, now)), None);
        assert_eq!(known.get(&shown("a?"), (8, now)), None);
        assert_eq!(known.get(&shown("a?"), (7, now + AGE_MAX)), None);
        known.keep(shown("a?"), (8, now), "a😁");
        known.keep(shown("a?"), (7, now), "late");
        assert_eq!(known.get(&shown("a?"), (8, now)).as_deref(), Some("a😁"));
    }

    #[test]
    fn answers_take_bounded_memory() {
        let (known, when) = (ExactDefinitions::default(), (1, Instant::now()));
        let half = "x".repeat(BYTES_MAX / 2);
        known.keep(shown("a"), when, &half);
        known.keep(shown("b"), when, &half);
        known.keep(shown("c"), when, &half.repeat(2));
        let kept = ["a", "b", "c"].map(|text| known.get(&shown(text), when).is_some());
        assert_eq!(kept, [false, true, false]);
    }
}
