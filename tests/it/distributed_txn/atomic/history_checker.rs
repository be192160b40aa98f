//! Checker for list-append histories. Each list records the order of its writes, so every dependency between
//! transactions is known, and a dependency cycle is an anomaly (Adya's G0, G1, G-single, G2).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// An operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Appended a unique value to a list.
    Append(u32, u64),
    /// Read a list.
    Read(u32, Vec<u64>),
}

/// A transaction's outcome as reported to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Committed,
    Aborted,
    Unknown,
}

impl End {
    /// Classifies a transaction's result. An error comes with a flag that says whether COMMIT returned it.
    pub fn of(done: Result<(), (mysql_async::Error, bool)>) -> End {
        match done {
            Ok(()) => End::Committed,
            // ER_ERROR_DURING_COMMIT: the transaction is in doubt, or its only modified shard did not
            // respond.
            Err((mysql_async::Error::Server(e), _)) if e.code != 1180 => End::Aborted,
            Err((_, true)) => End::Unknown,
            Err((_, false)) => End::Aborted,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Txn {
    pub ops: Vec<Op>,
    pub end: End,
}

/// The final contents of the lists.
pub type Lists = BTreeMap<u32, Vec<u64>>;

/// The kind of dependency that orders one transaction before another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dep {
    /// The later transaction overwrote the earlier one's write.
    WriteWrite,
    /// The later transaction read the earlier one's write.
    WriteRead,
    /// Anti-dependency: the earlier transaction did not see the later one's write.
    ReadWrite,
}

struct History<'h> {
    txns: &'h [Txn],
    lists: &'h Lists,
    /// The transaction that appended each `(list, value)`.
    writers: BTreeMap<(u32, u64), usize>,
    /// Outgoing dependencies, indexed by the earlier transaction.
    edges: Vec<Vec<(usize, Dep)>>,
    found: Vec<String>,
}

/// Describes every anomaly found in a history.
pub fn anomalies(txns: &[Txn], lists: &Lists) -> Vec<String> {
    let appends = txns.iter().enumerate().flat_map(|(i, t)| {
        let of_one = t.ops.iter().filter_map(move |op| match op {
            Op::Append(k, v) => Some(((*k, *v), i)),
            Op::Read(..) => None,
        });
        of_one.collect::<Vec<_>>()
    });
    let mut history = History {
        txns,
        lists,
        writers: appends.collect(),
        edges: vec![Vec::new(); txns.len()],
        found: Vec::new(),
    };
    history.check_lists();
    let applied: Vec<bool> = (0..txns.len()).map(|i| history.check_end(i)).collect();
    for (i, _) in applied.iter().enumerate().filter(|(_, applied)| **applied) {
        history.check_reads(i);
    }
    history.check_cycles();
    history.found
}

impl History<'_> {
    /// Checks that each value occurs once and has a writer, and orders the writers by their values'
    /// positions.
    fn check_lists(&mut self) {
        for (k, list) in self.lists {
            if list.iter().collect::<BTreeSet<_>>().len() != list.len() {
                self.found
                    .push(format!("list {k} has a value twice: {list:?}"));
            }
            let writers: Vec<Option<usize>> = list
                .iter()
                .map(|v| self.writers.get(&(*k, *v)).copied())
                .collect();
            if writers.contains(&None) {
                self.found
                    .push(format!("list {k} has a value that nobody wrote: {list:?}"));
            }
            for pair in writers.windows(2) {
                if let [Some(a), Some(b)] = pair {
                    self.edges[*a].push((*b, Dep::WriteWrite));
                }
            }
        }
    }

    /// Checks that a transaction is applied completely or not at all, as its client was told. Returns whether
    /// it is applied.
    fn check_end(&mut self, i: usize) -> bool {
        let txn = &self.txns[i];
        let is_applied = |op: &Op| match op {
            Op::Append(k, v) => Some(self.lists.get(k).is_some_and(|l| l.contains(v))),
            Op::Read(..) => None,
        };
        let appends: Vec<bool> = txn.ops.iter().filter_map(is_applied).collect();
        let any = appends.contains(&true);
        let all = !appends.contains(&false);
        let wrong = match txn.end {
            _ if any && !all => "is applied in part",
            End::Committed if !all => "was acknowledged, but is missing",
            End::Aborted if any => "was refused, and yet is applied",
            _ => return any || txn.end == End::Committed,
        };
        self.found.push(format!("transaction {i} {wrong}: {txn:?}"));
        any
    }

    fn check_reads(&mut self, i: usize) {
        for op in &self.txns[i].ops {
            let Op::Read(k, seen) = op else { continue };
            let list = self.lists.get(k).map_or(&[][..], |l| l);
            if !list.starts_with(seen) {
                let what = "read an uncommitted value, or values in another order (G1a)";
                self.found
                    .push(format!("transaction {i} {what}: {seen:?} of {list:?}"));
                continue;
            }
            let writer = |v: &u64| self.writers.get(&(*k, *v)).copied();
            let before = seen.last().and_then(writer);
            let after = list.get(seen.len());
            let after = after.and_then(writer);
            if let Some(writer) = before.filter(|w| *w != i) {
                if after == Some(writer) {
                    let what = "read between two writes of a transaction (G1b)";
                    self.found.push(format!("transaction {i} {what}: {seen:?}"));
                }
                self.edges[writer].push((i, Dep::WriteRead));
            }
            if let Some(writer) = after.filter(|w| *w != i) {
                self.edges[i].push((writer, Dep::ReadWrite));
            }
        }
    }

    /// Maps each transaction to a representative of its strongly connected component (Kosaraju's algorithm).
    /// Every cycle lies within one component.
    fn components(&self) -> Vec<usize> {
        let count = self.edges.len();
        let mut order = Vec::new();
        let mut seen = vec![false; count];
        for start in 0..count {
            let mut todo = vec![(start, 0)];
            while let Some((at, next)) = todo.pop() {
                if next == 0 && std::mem::replace(&mut seen[at], true) {
                    continue;
                }
                match self.edges[at].get(next) {
                    Some((to, _)) => todo.extend([(at, next + 1), (*to, 0)]),
                    None => order.push(at),
                }
            }
        }
        let mut earlier = vec![Vec::new(); count];
        for (a, edges) in self.edges.iter().enumerate() {
            edges.iter().for_each(|(b, _)| earlier[*b].push(a));
        }
        let mut component = vec![usize::MAX; count];
        for start in order.into_iter().rev() {
            let mut todo = vec![start];
            while let Some(at) = todo.pop() {
                if component[at] == usize::MAX {
                    component[at] = start;
                    todo.extend(&earlier[at]);
                }
            }
        }
        component
    }

    /// Reports one cycle of the most severe kind that occurs.
    fn check_cycles(&mut self) {
        let component = self.components();
        for (a, edges) in self.edges.iter_mut().enumerate() {
            edges.retain(|(b, _)| *b != a && component[*b] == component[a]);
        }
        let kinds: [(&str, &[Dep], &[Dep]); 4] = [
            ("G0", &[Dep::WriteWrite], &[Dep::WriteWrite]),
            ("G1c", &[Dep::WriteRead], &[Dep::WriteWrite, Dep::WriteRead]),
            (
                "G-single",
                &[Dep::ReadWrite],
                &[Dep::WriteWrite, Dep::WriteRead],
            ),
            (
                "G2",
                &[Dep::ReadWrite],
                &[Dep::WriteWrite, Dep::WriteRead, Dep::ReadWrite],
            ),
        ];
        for (name, closes, others) in kinds {
            let cycle = (0..self.edges.len()).find_map(|a| {
                let of_kind = self.edges[a].iter();
                let mut of_kind = of_kind.filter(|(_, dep)| closes.contains(dep));
                of_kind.find_map(|(b, _)| self.path(*b, a, others))
            });
            if let Some(cycle) = cycle {
                let txns: Vec<&Txn> = cycle.iter().map(|i| &self.txns[*i]).collect();
                self.found.push(format!("{name}: {txns:?}"));
                return;
            }
        }
    }

    /// Returns the transactions on a shortest path from `from` to `to` that uses only the dependencies `by`.
    fn path(&self, from: usize, to: usize, by: &[Dep]) -> Option<Vec<usize>> {
        let mut came_from = BTreeMap::from([(from, from)]);
        let mut todo = VecDeque::from([from]);
        while let Some(at) = todo.pop_front() {
            if at == to {
                let mut path = vec![to];
                while path[path.len() - 1] != from {
                    path.push(came_from[&path[path.len() - 1]]);
                }
                return Some(path);
            }
            for (next, dep) in &self.edges[at] {
                if by.contains(dep) && !came_from.contains_key(next) {
                    came_from.insert(*next, at);
                    todo.push_back(*next);
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::End::*;
    use super::Op::*;
    use super::*;

    /// Returns the anomalies found in a history over two lists.
    fn found(lists: [&[u64]; 2], txns: &[(&[Op], End)]) -> String {
        let lists = Lists::from([(1, lists[0].to_vec()), (2, lists[1].to_vec())]);
        let txn = |(ops, end): &(&[Op], End)| Txn {
            ops: ops.to_vec(),
            end: *end,
        };
        anomalies(&txns.iter().map(txn).collect::<Vec<_>>(), &lists).join("\n")
    }

    #[test]
    fn injected_anomalies_are_detected() {
        let write = |v| vec![Append(1, v), Append(2, v)];
        let one = write(1);
        let two = write(2);
        let fine = [(&one[..], Committed), (&two[..], Unknown)];
        assert_eq!(found([&[1, 2], &[1, 2]], &fine), "");
        assert_eq!(found([&[1], &[1]], &fine), "");
        for (lists, end, name) in [
            ([&[1u64, 2][..], &[2, 1]], Committed, "G0"),
            ([&[1, 2], &[1]], Unknown, "in part"),
            ([&[1], &[1]], Committed, "acknowledged"),
            ([&[1, 2], &[1, 2]], Aborted, "refused, and"),
            ([&[1, 1], &[1]], Unknown, "twice"),
            ([&[1, 7], &[1]], Unknown, "nobody"),
        ] {
            let found = found(lists, &[(&one, Committed), (&two, end)]);
            assert!(found.contains(name), "{name}: {found}");
        }
        let reads = |a: &[u64], b: &[u64]| [Read(1, a.to_vec()), Read(2, b.to_vec())];
        for (read, name) in [
            (reads(&[1], &[1]), ""),
            (reads(&[], &[]), ""),
            (reads(&[1], &[]), "G-single"),
            (reads(&[2], &[]), "G1a"),
        ] {
            let found = found([&[1], &[1]], &[(&one, Committed), (&read, Committed)]);
            assert!(found.contains(name) && found.is_empty() == name.is_empty());
        }
        // Two cycles: each transaction read the other's write (G1c), or each missed it (G2).
        let cycle = |seen: &[u64]| {
            let a = [Append(1, 1), Read(2, seen.to_vec())];
            let seen_of_a = seen.iter().map(|_| 1).collect();
            let b = [Append(2, 2), Read(1, seen_of_a)];
            found([&[1], &[2]], &[(&a, Committed), (&b, Committed)])
        };
        assert!(cycle(&[2]).contains("G1c"));
        assert!(cycle(&[]).contains("G2"));
        let twice = [Append(1, 1), Append(1, 2)];
        let between = [Read(1, vec![1])];
        let found = found(
            [&[1, 2], &[]],
            &[(&twice, Committed), (&between, Committed)],
        );
        assert!(found.contains("G1b"), "{found}");
    }
}
