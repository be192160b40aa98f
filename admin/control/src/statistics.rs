//! What is known of statements, put together from all proxies.

use crate::proxies::{Proxies, silent};
use admin_types::statistics::{DigestList, LoadList, SlowList, SlowView};
use peers::call::{DigestsAsked, KillAsked, Killed, LoadAsked, PartitionsAsked, SlowAsked};
use peers::{Heard, Whose};
use stats::{
    DigestSums, PartitionKey, PartitionLoad, SlowStatement, merge_partitions, merge_seconds,
};
use std::collections::BTreeMap;

impl Proxies {
    /// Statements by digest.
    pub async fn digests(&self, asked: DigestsAsked) -> DigestList {
        let heard = self.0.ask_all(asked).await;
        let silent = silent(&heard);
        let sums = heard.heard.into_iter().filter_map(|h| h.answer.ok());
        let mut sum = DigestSums::merged(sums, asked.order);
        sum.truncate(asked.limit);
        DigestList {
            digests: sum.digests,
            others: sum.others,
            silent,
            stale: heard.stale,
        }
    }

    /// Slow statements, the newest first.
    pub async fn slow_statements(&self, asked: SlowAsked) -> SlowList {
        let limit = asked.limit;
        let heard = self.0.ask_all(asked).await;
        let silent = silent(&heard);
        let of = |h: Heard<Vec<SlowStatement>>| {
            let proxy = h.proxy.name;
            let statements = h.answer.unwrap_or_default().into_iter();
            statements.map(move |statement| SlowView {
                proxy: proxy.clone(),
                statement,
            })
        };
        let mut statements: Vec<_> = heard.heard.into_iter().flat_map(of).collect();
        statements.sort_by_key(|s| std::cmp::Reverse(s.statement.at_ms));
        statements.truncate(limit);
        SlowList {
            statements,
            silent,
            stale: heard.stale,
        }
    }

    /// How much each partition is used, at all proxies that answer; since each has started.
    pub async fn partitions(&self) -> BTreeMap<PartitionKey, PartitionLoad> {
        let heard = self.0.ask_all(PartitionsAsked {}).await;
        merge_partitions(heard.heard.into_iter().filter_map(|h| h.answer.ok()))
    }

    /// The load of the seconds behind one.
    pub async fn load(&self, behind_s: u64) -> LoadList {
        let heard = self.0.ask_all(LoadAsked { behind_s }).await;
        let silent = silent(&heard);
        let answers = heard.heard.into_iter().filter_map(|h| h.answer.ok());
        let answers: Vec<_> = answers.collect();
        LoadList {
            proxies: answers.len() as u64,
            seconds: merge_seconds(answers),
            silent,
            stale: heard.stale,
        }
    }

    /// Ends the statement that a session runs, or the session, at whichever proxy it is.
    pub async fn kill(&self, id: u32, query: bool) -> Result<(), String> {
        // Ids are unique among registered proxies. One that is not registered yet may share some of its own.
        let sessions = self.sessions().await.sessions;
        if sessions.iter().filter(|s| s.id == id).count() > 1 {
            let why = "connect to the proxy itself and use KILL there";
            return Err(format!("several proxies have a session {id}: {why}"));
        }
        let asked = KillAsked {
            id,
            query,
            by: Whose::Anybodys,
        };
        let heard = self.0.ask_all(asked).await;
        let silent = silent(&heard);
        let mut answers = heard.heard.iter().filter_map(|h| h.answer.as_ref().ok());
        if answers.any(|a| *a == Killed::Done) {
            return Ok(());
        }
        Err(match silent.first() {
            Some(s) => format!(
                "session {id} was not found, and proxy {} {}",
                s.proxy, s.why
            ),
            None => format!("there is no session {id} any more"),
        })
    }
}
