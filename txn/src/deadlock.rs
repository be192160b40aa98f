//! Cross-shard deadlock detection: builds the global wait-for graph and chooses victims.
//!
//! A server sees only the waits for its own rows, and resolves cycles among them itself. Distributed
//! transactions can join such waits into a cycle that no single server sees. The graph combines the servers'
//! lock waits with the proxies' sessions. Servers and proxies are polled one after another, so one snapshot
//! may show a cycle that never existed: only waits common to two snapshots count.

pub mod screening;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

/// Identifies a connection to a server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Thread {
    /// Address of the server.
    pub server: Arc<str>,
    /// The connection's thread id on that server.
    pub id: u64,
}

/// A cluster-wide statement id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StatementId {
    /// Incarnation of the proxy that runs the statement.
    pub proxy: u64,
    /// Sequence number within that proxy; never reused.
    pub number: u64,
}

/// A running statement whose transaction has branches on several servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DistributedStatement {
    /// The statement's id.
    pub id: StatementId,
    /// Rows that the transaction had changed when the statement began.
    pub changed: u64,
    /// The transaction's connections.
    pub connections: Vec<Thread>,
}

/// A transaction that blocks another.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LockHolder {
    /// The blocking transaction's connection.
    pub thread: Thread,
    /// The server's transaction id, which distinguishes successive transactions on one connection.
    pub transaction: String,
}

/// A waiting lock request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockWait {
    /// The waiting connection.
    pub thread: Thread,
    /// The server's id for the request.
    pub request: String,
    /// Transactions that are all known to block the request.
    pub all_of: Vec<LockHolder>,
    /// Possible blockers. Unless the list is empty, at least one of them blocks the request, but the server
    /// does not report which.
    pub one_of: Vec<LockHolder>,
}

/// The statements and lock waits collected in one poll of the proxies and servers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitSnapshot {
    /// Statements of every proxy that replied.
    pub statements: Vec<DistributedStatement>,
    /// Lock waits of every server that responded.
    pub waits: Vec<LockWait>,
}

impl WaitSnapshot {
    /// Returns the statements and waits that were already present in `before`. A request seen in both
    /// snapshots has waited throughout, and its blockers have held their locks throughout, so the result was
    /// true as a whole at a moment between the two.
    pub fn unchanged_since(&self, before: &WaitSnapshot) -> WaitSnapshot {
        let statements: HashMap<_, _> = before.statements.iter().map(|s| (s.id, s)).collect();
        let request = |w: &LockWait| (w.thread.clone(), w.request.clone());
        let waits: HashMap<_, _> = before.waits.iter().map(|w| (request(w), w)).collect();
        let is_unchanged = |s: &&DistributedStatement| statements.get(&s.id) == Some(s);
        let common = |now: &[LockHolder], then: &[LockHolder]| {
            let stay = now.iter().filter(|h| then.contains(h));
            stay.cloned().collect::<Vec<_>>()
        };
        let persistent_wait = |now: &LockWait| {
            let then = waits.get(&request(now))?;
            Some(LockWait {
                all_of: common(&now.all_of, &then.all_of),
                one_of: common(&now.one_of, &then.one_of),
                ..now.clone()
            })
        };
        WaitSnapshot {
            statements: self
                .statements
                .iter()
                .filter(is_unchanged)
                .cloned()
                .collect(),
            waits: self.waits.iter().filter_map(persistent_wait).collect(),
        }
    }

    /// Returns the deadlock victims, whose rollback breaks all cycles; each is part of a cycle. Like InnoDB,
    /// it picks the transaction that has changed the fewest rows. Every proxy picks the same victim for the
    /// same cycle.
    pub fn victims(&self) -> Vec<StatementId> {
        let graph = WaitForGraph::of(self);
        let mut order: Vec<usize> = (0..self.statements.len()).collect();
        order.sort_by_key(|n| (self.statements[*n].changed, Reverse(self.statements[*n].id)));
        let mut aborted = vec![false; graph.blocks.len()];
        for &n in &order {
            aborted[n] = graph.is_deadlocked(n, &aborted);
        }
        let victims = order.into_iter().filter(|n| aborted[*n]);
        victims.map(|n| self.statements[n].id).collect()
    }

    /// Returns the statements that both wait for `victim` and block it, directly or transitively. The victim
    /// comes first.
    pub fn cycle_of(&self, victim: StatementId) -> Vec<&DistributedStatement> {
        let graph = WaitForGraph::of(self);
        let Some(start) = self.statements.iter().position(|s| s.id == victim) else {
            return Vec::new();
        };
        let waiters = graph.waiters_of(start);
        let others = (0..self.statements.len()).filter(|n| *n != start && waiters[*n]);
        let cycle = std::iter::once(start).chain(others.filter(|n| graph.waiters_of(*n)[start]));
        cycle.map(|n| &self.statements[n]).collect()
    }
}

/// The wait-for graph, by node index. The first nodes are the statements; every other connection is a node of
/// its own.
struct WaitForGraph {
    /// For each wait: the waiting node and the number of possible blockers, at least one of which blocks it.
    waits: Vec<(usize, usize)>,
    /// For each node: the indexes of the waits that it may block.
    blocks: Vec<Vec<usize>>,
}

/// Assigns node indexes to connections in order of first use.
struct Nodes<'a> {
    by_thread: HashMap<&'a Thread, usize>,
    count: usize,
}

impl<'a> Nodes<'a> {
    fn number(&mut self, thread: &'a Thread) -> usize {
        let next = self.count;
        let node = *self.by_thread.entry(thread).or_insert(next);
        self.count = self.count.max(node + 1);
        node
    }
}

impl WaitForGraph {
    fn of(snapshot: &WaitSnapshot) -> Self {
        let of_statements = snapshot.statements.iter().enumerate();
        let mut nodes = Nodes {
            by_thread: of_statements
                .flat_map(|(n, s)| s.connections.iter().map(move |c| (c, n)))
                .collect(),
            count: snapshot.statements.len(),
        };
        let mut waits = Vec::new();
        let mut blocks = Vec::<Vec<usize>>::new();
        for wait in &snapshot.waits {
            let waiter = nodes.number(&wait.thread);
            let each = wait.all_of.iter().map(std::slice::from_ref);
            for holders in each.chain([&wait.one_of[..]]) {
                let numbers = holders.iter().map(|h| nodes.number(&h.thread));
                let mut numbers: Vec<usize> = numbers.filter(|n| *n != waiter).collect();
                numbers.sort_unstable();
                numbers.dedup();
                blocks.resize_with(nodes.count, Vec::new);
                numbers.iter().for_each(|n| blocks[*n].push(waits.len()));
                if !numbers.is_empty() {
                    waits.push((waiter, numbers.len()));
                }
            }
        }
        blocks.resize_with(nodes.count, Vec::new);
        Self { waits, blocks }
    }

    /// Flags the nodes that may wait for `start`, directly or transitively.
    fn waiters_of(&self, start: usize) -> Vec<bool> {
        let mut seen = vec![false; self.blocks.len()];
        let mut todo = vec![start];
        while let Some(node) = todo.pop() {
            let waiters = self.blocks[node].iter().map(|wait| self.waits[*wait].0);
            todo.extend(waiters.filter(|n| !std::mem::replace(&mut seen[*n], true)));
        }
        seen
    }

    /// Returns true if `start` is deadlocked: all possible blockers of one of its waits wait for it, directly
    /// or transitively. Nodes flagged in `aborted` block nobody.
    fn is_deadlocked(&self, start: usize, aborted: &[bool]) -> bool {
        let mut free: Vec<usize> = self.waits.iter().map(|(_, holders)| *holders).collect();
        let mut seen = vec![false; self.blocks.len()];
        let mut todo = vec![start];
        while let Some(node) = todo.pop() {
            for &wait in &self.blocks[node] {
                free[wait] -= 1;
                let waiter = self.waits[wait].0;
                if free[wait] > 0 || aborted[waiter] || seen[waiter] {
                    continue;
                }
                if waiter == start {
                    return true;
                }
                seen[waiter] = true;
                todo.push(waiter);
            }
        }
        false
    }
}
