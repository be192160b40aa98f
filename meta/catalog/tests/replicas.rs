//! Property tests of the state machine with seeded logs that contain duplicated and delayed proposals. Each
//! test checks one invariant.
#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use catalog::*;
use std::collections::BTreeSet;

/// A seeded random number generator.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, sides: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

fn change(d: &mut SeededRng) -> Change {
    match d.below(8) {
        7 => Change::RaiseSequence {
            table: TableId(d.below(3)),
            next: d.below(90),
        },
        0 | 1 => Change::Catalog(Command::PutShard {
            name: format!("s{}", d.below(5)),
            host: "127.0.0.1".into(),
            port: d.below(9) as u16 + 1,
        }),
        2 => Change::LeaseIds {
            table: TableId(d.below(3)),
            at_least: d.below(50),
            count: d.below(20) + 1,
        },
        3 => Change::Register(Registration {
            name: format!("p{}", d.below(6)),
            address: "a".into(),
            version: "1".into(),
            peer: (d.below(4) > 0).then(|| PeerPort {
                address: "b".into(),
                key: "00".into(),
            }),
            number: d.below(5) as u16,
            resharding_worker: d.below(5) == 0,
            format: catalog::format::LATEST_FORMAT,
        }),
        4 => Change::Fence(Fence {
            incarnation: d.below(40) + 1,
            why: "late".into(),
            has_ended: d.below(2) == 0,
        }),
        5 => Change::Catalog(Command::Set {
            name: ["lease_ms", "fence_after_ms", "nothing"][d.below(3) as usize].into(),
            value: Some(d.below(9_000).to_string()),
        }),
        _ => Change::Catalog(Command::DisableShard {
            name: format!("s{}", d.below(6)),
            disabled: d.below(2) == 0,
        }),
    }
}

/// Generates a log of proposals from several clients, some of which are retried at random positions.
fn log(seed: u64) -> Vec<Proposal> {
    let mut d = SeededRng(seed);
    let mut out: Vec<Proposal> = Vec::new();
    for n in 0..400 {
        if n > 0 && d.below(4) == 0 {
            let again = out[d.below(out.len() as u64) as usize].clone();
            out.push(again);
            continue;
        }
        out.push(Proposal {
            request: format!("r{n}"),
            who: format!("client{}", d.below(3)),
            at_ms: d.below(1000),
            expected_epoch: (d.below(5) == 0).then(|| d.below(60)),
            change: change(&mut d),
        });
    }
    out
}

/// Returns a state with a table of id 1, so that its sequence can be raised.
fn with_a_table() -> State {
    let table = Table {
        id: TableId(1),
        name: TableName::new("d", "t"),
        placement: Placement::Single(ShardId(1)),
        definition: TableDefinition::of_names(["id"]).into(),
        auto_increment: None,
        options: Default::default(),
    };
    let mut s = State::default();
    s.catalog.insert_table(table);
    s
}

const SEEDS: std::ops::Range<u64> = 0..60;

#[test]
fn replicas_with_the_same_log_are_equal_even_through_snapshots() {
    for seed in SEEDS {
        let log = log(seed);
        let mut one = State::default();
        let results: Vec<_> = log.iter().map(|p| one.apply(p)).collect();
        let mut two = State::default();
        let mut d = SeededRng(seed + 1000);
        for (n, p) in log.iter().enumerate() {
            assert_eq!(two.apply(p), results[n], "seed {seed}, entry {n}");
            if d.below(30) == 0 {
                let text = serde_json::to_string(&two).unwrap();
                two = serde_json::from_str(&text).unwrap();
            }
        }
        assert_eq!(one, two, "seed {seed}");
    }
}

#[test]
fn a_retried_request_gets_its_cached_result_and_changes_nothing() {
    for seed in SEEDS {
        let mut s = with_a_table();
        let mut accepted = std::collections::BTreeMap::new();
        for p in log(seed) {
            let before = s.clone();
            let result = s.apply(&p);
            match accepted.get(&p.request) {
                Some(first) => {
                    assert_eq!(
                        (&result, &s),
                        (first, &before),
                        "seed {seed}, {}",
                        p.request
                    );
                }
                None if matches!(result, ChangeResult::Rejected(_)) => assert_eq!(s, before),
                None => drop(accepted.insert(p.request.clone(), result)),
            }
        }
    }
}

#[test]
fn no_id_and_no_incarnation_is_assigned_twice() {
    for seed in SEEDS {
        let mut s = with_a_table();
        let mut ids = BTreeSet::new();
        let mut incarnations = BTreeSet::new();
        let mut seen = BTreeSet::new();
        for p in log(seed) {
            if !seen.insert(p.request.clone()) {
                continue;
            }
            match (s.apply(&p), &p.change) {
                (ChangeResult::Ids(range), Change::LeaseIds { table, .. }) => {
                    range.for_each(|id| assert!(ids.insert((*table, id)), "seed {seed}: {id}"));
                }
                (result, _) => {
                    if let Some(n) = result.incarnation() {
                        assert!(incarnations.insert(n), "seed {seed}: {n}");
                    }
                }
            }
        }
        assert!(!ids.is_empty() && !incarnations.is_empty());
    }
}

#[test]
fn no_two_live_proxies_share_a_number() {
    for seed in SEEDS {
        let mut s = State::default();
        let mut most = 0;
        for p in log(seed) {
            s.apply(&p);
            let numbers = s.incarnations.values().map(|i| i.number);
            let numbers: Vec<_> = numbers.filter(|n| *n != 0).collect();
            let different: BTreeSet<_> = numbers.iter().collect();
            assert_eq!(different.len(), numbers.len(), "seed {seed}: {numbers:?}");
            most = most.max(numbers.len());
        }
        assert!(most > 2, "seed {seed}: never more than {most} proxies");
    }
}

#[test]
fn the_epoch_is_incremented_exactly_when_the_catalog_changes() {
    for seed in SEEDS {
        let mut s = State::default();
        for p in log(seed) {
            let before = s.clone();
            s.apply(&p);
            let step = s.catalog.epoch - before.catalog.epoch;
            let same = Catalog {
                epoch: before.catalog.epoch,
                ..s.catalog.clone()
            } == before.catalog;
            assert!(step == 1 || step == 0 && same, "seed {seed}, {p:?}");
        }
    }
}

#[test]
fn a_watcher_that_applies_the_accepted_changes_has_the_same_catalog() {
    for seed in SEEDS {
        let mut s = State::default();
        let mut watcher = Catalog::default();
        for p in log(seed) {
            let before = s.catalog.epoch;
            s.apply(&p);
            if let (true, Change::Catalog(command)) = (s.catalog.epoch > before, &p.change) {
                watcher = watcher.apply(command).unwrap();
            }
            assert_eq!(watcher, s.catalog, "seed {seed}");
        }
    }
}
