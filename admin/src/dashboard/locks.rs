//! The Locks page: the blocking tree of all shards, and the deadlock history.

use super::live::send_every;
use super::page::{Layout, html};
use super::time_range::PageRange;
use super::{Dashboard, formatting};
use admin_types::statistics::LockWaitView;
use askama::Template;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use stats::evidence::LockClient;
use stats::history::{Deadlock, Selection};
use std::collections::BTreeSet;
use std::time::Duration;

const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of clients listed.
const ROWS_MAX: usize = 200;
/// Deeper levels of the tree are not indented further.
const INDENT_MAX: usize = 8;

/// Identifies a client on all shards: a session, or else a thread of one shard.
type ClientKey<'a> = Result<u32, (&'a str, u64)>;

fn key<'a>(client: &LockClient, shard: &'a str) -> ClientKey<'a> {
    client.session.ok_or((shard, client.thread))
}

/// A client in the blocking tree, below one that blocks it.
struct Node<'a> {
    depth: usize,
    client: &'a LockClient,
    state: String,
    /// True if the client is known to block others, and does not wait itself.
    is_root_cause: bool,
}

#[derive(Template)]
#[template(path = "locks_live.html")]
struct Live<'a> {
    nodes: Vec<Node<'a>>,
    errors: &'a [String],
    secret: &'a str,
}

#[derive(Template)]
#[template(path = "locks.html")]
struct Locks {
    layout: Layout,
    live: String,
    /// Each deadlock with its time.
    deadlocks: Vec<(String, Deadlock)>,
    /// The number of statements that failed with the deadlock error.
    victims: u64,
}

fn state(client: &LockClient, wait: Option<&LockWaitView>) -> String {
    let time = formatting::span(client.seconds);
    match wait.map(|w| &w.wait) {
        Some(w) if !w.is_certain => format!(
            "waits {time} for a {} on {}; holder unknown",
            w.lock, w.shard
        ),
        Some(w) => format!("waits {time} for a {} on {}", w.lock, w.shard),
        None if client.is_running => format!("running for {time}"),
        None => format!("idle for {time}"),
    }
}

/// Lists every client once, in depth-first order from those that do not wait.
fn tree(waits: &[LockWaitView]) -> Vec<Node<'_>> {
    let wait_of = |of: ClientKey<'_>| waits.iter().find(|w| key(&w.client, &w.wait.shard) == of);
    let blockers = waits
        .iter()
        .filter(|w| w.wait.is_certain)
        .flat_map(|w| w.wait.blockers.iter().map(|b| (b, key(b, &w.wait.shard))));
    let roots = blockers.filter(|(_, key)| wait_of(*key).is_none());
    // What no root reaches is a cycle, or waits for an unknown holder.
    let rest = waits
        .iter()
        .map(|w| (&w.client, key(&w.client, &w.wait.shard)));
    let mut todo = Vec::from_iter(roots.chain(rest).map(|(client, key)| (0, client, key)));
    todo.reverse();
    let mut nodes = Vec::new();
    let mut seen = BTreeSet::new();
    while let Some((depth, client, own)) = todo.pop().filter(|_| nodes.len() < ROWS_MAX) {
        if !seen.insert(own) {
            continue;
        }
        let wait = wait_of(own);
        nodes.push(Node {
            depth,
            client,
            state: state(client, wait),
            is_root_cause: wait.is_none(),
        });
        let candidates = wait.filter(|w| !w.wait.is_certain).into_iter();
        nodes.extend(
            candidates
                .flat_map(|w| &w.wait.blockers)
                .map(|client| Node {
                    depth: depth + 1,
                    client,
                    state: format!("may hold that lock; {}", state(client, None)),
                    is_root_cause: false,
                }),
        );
        let is_blocked = |w: &&LockWaitView| {
            w.wait.is_certain
                && w.wait
                    .blockers
                    .first()
                    .is_some_and(|b| key(b, &w.wait.shard) == own)
        };
        let blocked = waits.iter().rev().filter(is_blocked);
        todo.extend(blocked.map(|w| {
            (
                INDENT_MAX.min(depth + 1),
                &w.client,
                key(&w.client, &w.wait.shard),
            )
        }));
    }
    nodes
}

async fn render_live(dashboard: Dashboard) -> String {
    let list = dashboard.controller.locks().await;
    let live = Live {
        nodes: tree(&list.waits),
        errors: &list.errors,
        secret: &dashboard.logins.form_secret,
    };
    live.render().unwrap_or_default()
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let history = dashboard
        .controller
        .proxies()
        .history(PageRange::current().resolve(), Selection::Deadlocks);
    let (live, history) = tokio::join!(render_live(dashboard.clone()), history);
    let proxies = dashboard.controller.proxies();
    let all = proxies.more_history(&history, Selection::Digests).await;
    let digests = all.report.digests.iter();
    let victims = digests.map(|digest| digest.details.deadlocks());
    let deadlocks = history.report.deadlocks.into_iter();
    html(&Locks {
        layout: dashboard
            .layout("Running", "/running")
            .with_history(&history.coverage),
        live,
        victims: victims.sum(),
        deadlocks: deadlocks
            .map(|d| (formatting::timestamp(d.at_ms), d))
            .collect(),
    })
}

pub(super) async fn live(State(dashboard): State<Dashboard>) -> impl IntoResponse {
    send_every(UPDATE_INTERVAL, move || render_live(dashboard.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use stats::evidence::ObservedWait;

    #[test]
    fn chains_cross_shards_and_cycles_end() {
        let client = |session| LockClient {
            session: Some(session),
            ..Default::default()
        };
        let wait = |(waiter, shard, blocker): (u32, &str, u32)| LockWaitView {
            client: client(waiter),
            wait: ObservedWait {
                shard: shard.to_string(),
                blockers: vec![client(blocker)],
                is_certain: true,
                ..Default::default()
            },
        };
        let waits = [
            (3, "s2", 2),
            (8, "s1", 9),
            (9, "s2", 8),
            (2, "s1", 1),
            (4, "s1", 1),
        ]
        .map(wait);
        let nodes = Vec::from_iter(
            tree(&waits)
                .iter()
                .map(|n| (n.depth, n.client.session.unwrap())),
        );
        assert_eq!(nodes, [(0, 1), (1, 2), (2, 3), (1, 4), (0, 8), (1, 9)]);
    }
}
