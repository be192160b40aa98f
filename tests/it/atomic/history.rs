//! Checks a history of transactions that append to lists and read them. The lists say in which order they
//! were written, so that every dependency between transactions is known, and a circle of them is an anomaly
//! (Adya's G0, G1, G-single, G2).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a transaction did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// It appended a value that nobody else appends to a list.
    Append(u32, u64),
    /// It read a list.
    Read(u32, Vec<u64>),
}

/// What its client was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Committed,
    Aborted,
    Unknown,
}

impl End {
    /// From the answer to a transaction; an error comes with whether COMMIT got it.
    pub fn of(done: Result<(), (mysql_async::Error, bool)>) -> End {
        match done {
            Ok(()) => End::Committed,
            // ER_ERROR_DURING_COMMIT: in doubt, or the only shard that was changed did not answer.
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

/// The lists when all is over.
pub type Lists = BTreeMap<u32, Vec<u64>>;

/// Why one transaction comes before another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Why {
    /// It wrote what the other has written over.
    Write,
    /// It wrote what the other has read.
    Read,
    /// It has not seen what the other wrote.
    Missed,
}

struct History<'h> {
    txns: &'h [Txn],
    lists: &'h Lists,
    /// Who appended what.
    writers: BTreeMap<(u32, u64), usize>,
    /// By the earlier transaction.
    edges: Vec<Vec<(usize, Why)>>,
    found: Vec<String>,
}

/// All that is wrong with a history.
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
    let there: Vec<bool> = (0..txns.len()).map(|i| history.check_end(i)).collect();
    for (i, _) in there.iter().enumerate().filter(|(_, there)| **there) {
        history.check_reads(i);
    }
    history.check_circles();
    history.found
}

impl History<'_> {
    /// Each value is there once, and somebody wrote it; their order orders the writers.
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
                    .push(format!("list {k} has a value of nobody: {list:?}"));
            }
            for pair in writers.windows(2) {
                if let [Some(a), Some(b)] = pair {
                    self.edges[*a].push((*b, Why::Write));
                }
            }
        }
    }

    /// A transaction is there completely or not at all, as its client was told; true if it is.
    fn check_end(&mut self, i: usize) -> bool {
        let txn = &self.txns[i];
        let is_there = |op: &Op| match op {
            Op::Append(k, v) => Some(self.lists.get(k).is_some_and(|l| l.contains(v))),
            Op::Read(..) => None,
        };
        let appends: Vec<bool> = txn.ops.iter().filter_map(is_there).collect();
        let (any, all) = (appends.contains(&true), !appends.contains(&false));
        let wrong = match txn.end {
            _ if any && !all => "is there in part",
            End::Committed if !all => "was acknowledged, and is not there",
            End::Aborted if any => "was refused, and is there",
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
                let what = "read what was never there, or in another order (G1a)";
                self.found
                    .push(format!("transaction {i} {what}: {seen:?} of {list:?}"));
                continue;
            }
            let writer = |v: &u64| self.writers.get(&(*k, *v)).copied();
            let (before, after) = (seen.last().and_then(writer), list.get(seen.len()));
            let after = after.and_then(writer);
            if let Some(writer) = before.filter(|w| *w != i) {
                if after == Some(writer) {
                    let what = "read between two writes of a transaction (G1b)";
                    self.found.push(format!("transaction {i} {what}: {seen:?}"));
                }
                self.edges[writer].push((i, Why::Read));
            }
            if let Some(writer) = after.filter(|w| *w != i) {
                self.edges[i].push((writer, Why::Missed));
            }
        }
    }

    /// For each transaction one of those that it depends on and that depend on it: no circle leaves them
    /// (Kosaraju's components).
    fn components(&self) -> Vec<usize> {
        let count = self.edges.len();
        let (mut order, mut seen) = (Vec::new(), vec![false; count]);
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

    /// Circles, the worst kind first; one of each.
    fn check_circles(&mut self) {
        let component = self.components();
        for (a, edges) in self.edges.iter_mut().enumerate() {
            edges.retain(|(b, _)| *b != a && component[*b] == component[a]);
        }
        let kinds: [(&str, &[Why], &[Why]); 4] = [
            ("G0", &[Why::Write], &[Why::Write]),
            ("G1c", &[Why::Read], &[Why::Write, Why::Read]),
            ("G-single", &[Why::Missed], &[Why::Write, Why::Read]),
            ("G2", &[Why::Missed], &[Why::Write, Why::Read, Why::Missed]),
        ];
        for (name, closes, others) in kinds {
            let circle = (0..self.edges.len()).find_map(|a| {
                let of_kind = self.edges[a].iter();
                let mut of_kind = of_kind.filter(|(_, why)| closes.contains(why));
                of_kind.find_map(|(b, _)| self.way(*b, a, others))
            });
            if let Some(circle) = circle {
                let txns: Vec<&Txn> = circle.iter().map(|i| &self.txns[*i]).collect();
                self.found.push(format!("{name}: {txns:?}"));
                return;
            }
        }
    }

    /// The transactions on a shortest way from one to another.
    fn way(&self, from: usize, to: usize, by: &[Why]) -> Option<Vec<usize>> {
        let mut came_from = BTreeMap::from([(from, from)]);
        let mut todo = VecDeque::from([from]);
        while let Some(at) = todo.pop_front() {
            if at == to {
                let mut way = vec![to];
                while way[way.len() - 1] != from {
                    way.push(came_from[&way[way.len() - 1]]);
                }
                return Some(way);
            }
            for (next, why) in &self.edges[at] {
                if by.contains(why) && !came_from.contains_key(next) {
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

    /// What is found in two lists that some transactions have left.
    fn found(lists: [&[u64]; 2], txns: &[(&[Op], End)]) -> String {
        let lists = Lists::from([(1, lists[0].to_vec()), (2, lists[1].to_vec())]);
        let txn = |(ops, end): &(&[Op], End)| Txn {
            ops: ops.to_vec(),
            end: *end,
        };
        anomalies(&txns.iter().map(txn).collect::<Vec<_>>(), &lists).join("\n")
    }

    #[test]
    fn planted_anomalies_are_found() {
        let write = |v| vec![Append(1, v), Append(2, v)];
        let (one, two) = (write(1), write(2));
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
        // Each has read what the other wrote; each has missed it.
        let circle = |seen: &[u64]| {
            let a = [Append(1, 1), Read(2, seen.to_vec())];
            let seen_of_a = seen.iter().map(|_| 1).collect();
            let b = [Append(2, 2), Read(1, seen_of_a)];
            found([&[1], &[2]], &[(&a, Committed), (&b, Committed)])
        };
        assert!(circle(&[2]).contains("G1c"));
        assert!(circle(&[]).contains("G2"));
        let twice = [Append(1, 1), Append(1, 2)];
        let between = [Read(1, vec![1])];
        let found = found(
            [&[1, 2], &[]],
            &[(&twice, Committed), (&between, Committed)],
        );
        assert!(found.contains("G1b"), "{found}");
    }
}
