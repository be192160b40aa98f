//! Victim selection in hand-written wait-for graphs and in thousands of random ones.

use super::*;

fn thread(server: &str, id: u64) -> Thread {
    let server = server.into();
    Thread { server, id }
}

fn holder(server: &str, id: u64) -> LockHolder {
    let thread = thread(server, id);
    let transaction = "t".to_string();
    LockHolder {
        thread,
        transaction,
    }
}

/// Builds statement `number`, whose connections have that thread id on each of `servers`.
fn statement(number: u64, changed: u64, servers: &[&str]) -> DistributedStatement {
    DistributedStatement {
        id: StatementId { proxy: 1, number },
        changed,
        connections: servers.iter().map(|s| thread(s, number)).collect(),
    }
}

fn wait(server: &str, waiter: u64, all_of: &[u64]) -> LockWait {
    LockWait {
        thread: thread(server, waiter),
        request: format!("{server}:{waiter}"),
        all_of: all_of.iter().map(|id| holder(server, *id)).collect(),
        one_of: Vec::new(),
    }
}

fn unsure(server: &str, waiter: u64, one_of: &[u64]) -> LockWait {
    LockWait {
        one_of: one_of.iter().map(|id| holder(server, *id)).collect(),
        ..wait(server, waiter, &[])
    }
}

fn victims(statements: &[DistributedStatement], waits: &[LockWait]) -> Vec<u64> {
    let snapshot = WaitSnapshot {
        statements: statements.to_vec(),
        waits: waits.to_vec(),
    };
    snapshot.victims().iter().map(|id| id.number).collect()
}

#[test]
fn victim_has_changed_the_fewest_rows() {
    let both = ["a", "b"];
    let cycle = [wait("a", 1, &[2]), wait("b", 2, &[1])];
    let of = |x, y| victims(&[statement(1, x, &both), statement(2, y, &both)], &cycle);
    assert_eq!(of(5, 6), [1]);
    assert_eq!(of(6, 5), [2]);
    assert_eq!(of(5, 5), [2], "ties are broken the same way by every proxy");
}

#[test]
fn a_long_wait_is_no_deadlock() {
    let all = [1, 2, 3].map(|n| statement(n, 0, &["a", "b"]));
    assert!(victims(&all, &[]).is_empty());
    // All wait for an idle transaction.
    let queue = [
        wait("a", 1, &[9]),
        wait("a", 2, &[1, 9]),
        wait("b", 3, &[2]),
    ];
    assert!(victims(&all, &queue).is_empty());
}

#[test]
fn single_server_transactions_link_cycles_but_are_never_victims() {
    let two = [statement(1, 7, &["a", "b"]), statement(2, 8, &["a", "b"])];
    // 1 waits for 50 on a, which waits for 2; 2 waits for 1 on b.
    let cycle = [wait("a", 1, &[50]), wait("a", 50, &[2]), wait("b", 2, &[1])];
    assert_eq!(victims(&two, &cycle), [1]);
    assert!(victims(&two, &cycle[1..]).is_empty());
}

#[test]
fn cycles_over_three_servers_and_two_cycles_at_once() {
    let all = [1, 2, 3, 4, 5].map(|n| statement(n, n, &["a", "b", "c"]));
    let three = [wait("a", 1, &[2]), wait("b", 2, &[3]), wait("c", 3, &[1])];
    assert_eq!(victims(&all, &three), [1]);
    let more = [wait("a", 4, &[5]), wait("b", 5, &[4, 1])];
    let both: Vec<_> = three.into_iter().chain(more).collect();
    assert_eq!(victims(&all, &both), [1, 4]);
}

#[test]
fn unknown_blocker_requires_all_candidates_to_be_deadlocked() {
    let both = ["a", "b"];
    let all = [1, 2, 3].map(|n| statement(n, n, &both));
    let back = [wait("b", 2, &[1])];
    let with = |one_of: &[u64], more: &[LockWait]| {
        let first = unsure("a", 1, one_of);
        victims(&all, &[&[first], &back[..], more].concat())
    };
    assert_eq!(with(&[2], &[]), [1]);
    assert!(
        with(&[2, 3], &[]).is_empty(),
        "the blocker may be 3, which is not waiting"
    );
    assert_eq!(with(&[2, 3], &[wait("b", 3, &[1])]), [1]);
    // 2 may not block 1 at all. A victim must be deadlocked whichever blocker is the real one.
    let light = [
        statement(1, 9, &both),
        statement(2, 0, &both),
        statement(3, 1, &both),
    ];
    let waits = [
        unsure("a", 1, &[2, 3]),
        wait("b", 2, &[1]),
        wait("b", 3, &[1]),
    ];
    assert_eq!(victims(&light, &waits), [1]);
}

#[test]
fn only_waits_common_to_two_snapshots_count() {
    let both = ["a", "b"];
    let statements = vec![statement(1, 0, &both), statement(2, 0, &both)];
    let snapshot = |waits: Vec<LockWait>| WaitSnapshot {
        statements: statements.clone(),
        waits,
    };
    let cycle = snapshot(vec![wait("a", 1, &[2]), wait("b", 2, &[1])]);
    assert_eq!(cycle.unchanged_since(&cycle), cycle);
    // The two waits never coexisted.
    let half = snapshot(vec![wait("a", 1, &[2])]);
    assert_eq!(cycle.unchanged_since(&half).victims(), []);
    // The request, the blocking transaction or the statement differs between the snapshots.
    let mut again = cycle.clone();
    again.waits[0].request.push('2');
    assert_eq!(again.unchanged_since(&cycle).victims(), []);
    let mut again = cycle.clone();
    again.waits[0].all_of[0].transaction.push('2');
    assert_eq!(again.unchanged_since(&cycle).victims(), []);
    let mut again = cycle.clone();
    again.statements[0].id.number = 3;
    assert_eq!(again.unchanged_since(&cycle).victims(), []);
    // A transaction that has ended since the first snapshot was not the blocker.
    let then = snapshot(vec![unsure("a", 1, &[2, 8]), wait("b", 2, &[1])]);
    let now = snapshot(vec![unsure("a", 1, &[2, 9]), wait("b", 2, &[1])]);
    assert_eq!(now.victims(), []);
    assert_eq!(now.unchanged_since(&then).victims().len(), 1);
}

/// A small seeded generator, so that a failure can be reproduced from its seed.
struct Random(u64);

impl Random {
    fn below(&mut self, n: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % n
    }
}

/// Returns true if `from` transitively waits for `to`, by plain graph search. Nodes in `without` block
/// nobody.
fn reaches(edges: &[(u64, u64)], from: u64, to: u64, without: &[u64]) -> bool {
    let mut todo = vec![from];
    let mut seen = Vec::new();
    while let Some(n) = todo.pop() {
        for (_, next) in edges
            .iter()
            .filter(|(w, h)| *w == n && !without.contains(h))
        {
            if *next == to {
                return true;
            }
            if !seen.contains(next) {
                seen.push(*next);
                todo.push(*next);
            }
        }
    }
    false
}

#[test]
fn random_graphs_lose_all_cycles_without_needless_victims() {
    let servers = ["a", "b", "c"];
    let mut deadlocks = 0;
    for seed in 1..=5_000 {
        let mut random = Random(0x9E37_79B9_7F4A_7C15u64.wrapping_mul(seed) | 1);
        let count = 2 + random.below(8);
        let mut statements: Vec<_> = (0..count)
            .map(|n| statement(n, random.below(4), &servers))
            .collect();
        let mut edges = Vec::new();
        for _ in 0..random.below(2 * count) {
            let waiter = random.below(count);
            let holder = random.below(count);
            if waiter != holder {
                edges.push((waiter, holder));
            }
        }
        let place = |w: u64| servers[(w % 3) as usize];
        let mut waits: Vec<_> = edges
            .iter()
            .map(|(w, h)| wait(place(*w), *w, &[*h]))
            .collect();
        let chosen = victims(&statements, &waits);
        for (n, victim) in chosen.iter().enumerate() {
            let others = &chosen[..n];
            assert!(
                reaches(&edges, *victim, *victim, others),
                "seed {seed}: victim {victim} was not deadlocked"
            );
        }
        for n in (0..count).filter(|n| !chosen.contains(n)) {
            assert!(
                !reaches(&edges, n, n, &chosen),
                "seed {seed}: {n} is still deadlocked"
            );
        }
        deadlocks += usize::from(!chosen.is_empty());
        // Another proxy receives the same data in a different order.
        statements.reverse();
        waits.reverse();
        assert_eq!(victims(&statements, &waits), chosen, "seed {seed}");
    }
    assert!((1_000..4_900).contains(&deadlocks), "{deadlocks} of 5,000");
}
