//! Chooses the record that a full audit log drops. Every user can add records, if only by changing their own
//! password, so dropping the oldest would let anybody erase what others did.
//!
//! No decision of the state machine may depend on the log: nodes of older versions keep other records.

use super::AuditRecord;
use std::collections::{BTreeMap, VecDeque};

/// Drops a record of the author who has the most: the oldest of that author's most frequent action.
pub(super) fn drop_one(log: &mut VecDeque<AuditRecord>) {
    if let Some(index) = victim(log) {
        log.remove(index);
    }
}

fn victim(log: &VecDeque<AuditRecord>) -> Option<usize> {
    let busiest = most_frequent(log.iter().map(author))?;
    let own = log.iter().filter(|record| author(record) == busiest);
    let repeated = most_frequent(own.map(action))?;
    log.iter()
        .position(|record| author(record) == busiest && action(record) == repeated)
}

/// Returns the authenticated part of the author's name. A client of the admin API chooses what follows in
/// parentheses.
fn author(record: &AuditRecord) -> &str {
    record.who.split('(').next().unwrap_or_default()
}

/// Returns the verb with which a record starts.
fn action(record: &AuditRecord) -> &str {
    record.what.split(' ').next().unwrap_or_default()
}

/// Returns the most frequent key; among equals, the first.
fn most_frequent<'a>(mut keys: impl Iterator<Item = &'a str> + Clone) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for key in keys.clone() {
        *counts.entry(key).or_default() += 1;
    }
    let most = counts.values().max();
    keys.find(|key| counts.get(*key) == most)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn victim_among(lines: &[&str]) -> Option<usize> {
        let record = |line: &&str| {
            let (who, what) = line.split_once(": ").unwrap();
            AuditRecord {
                number: 0,
                at_ms: 0,
                who: who.to_string(),
                what: what.to_string(),
                epoch: 0,
            }
        };
        victim(&lines.iter().map(record).collect())
    }

    #[test]
    fn repetitions_displace_only_each_other() {
        assert_eq!(victim_among(&["b: set x", "a: set x", "c: set x"]), Some(0));
        let own = ["a: set x", "b: dropped t", "b: set x", "b: set y"];
        assert_eq!(victim_among(&own), Some(2));
        let renamed = ["a: set x", "token (1): set x", "token (2): set x"];
        assert_eq!(victim_among(&renamed), Some(1));
    }
}
