//! Proxies that are registered no more cannot have heard that the tables are held: their accounts are ended
//! before a table changes its copy, whatever they still do.

use crate::Trouble;
use crate::conns::Servers;
use catalog::ShardId;
use shard::account::Manager;

/// A proxy that cannot be fenced.
#[derive(Debug, Clone)]
pub(crate) struct BeyondReach {
    /// Its incarnation; `None` if it is this proxy that lacks something.
    incarnation: Option<u64>,
    /// What it lacks.
    pub why: String,
}

/// A proxy that cannot be fenced, if there is one: it has no accounts of its own on one of these shards, so
/// that nothing could end what it still does there after it has lost its place. Accounts of one that has
/// just registered may be missing for a moment. One that was found `before` and is gone counts still.
pub(crate) async fn beyond_reach(
    servers: &Servers,
    concerned: &[ShardId],
    before: Option<&BeyondReach>,
) -> Result<Option<BeyondReach>, Trouble> {
    let state = servers.meta.state().await?;
    if let Some(before) = before
        && let Some(gone) = before.incarnation
        && !state.incarnations.contains_key(&gone)
    {
        return Ok(Some(before.clone()));
    }
    // Alone it drives the work itself, and moves no rows while it sleeps.
    if state.incarnations.len() < 2 {
        return Ok(None);
    }
    let lacks = |incarnation, proxy: &str, shard: &str| {
        let why = format!(
            "proxy {proxy} has no account of its own on {shard}, so that it cannot be fenced: set \
             manager_user in its configuration"
        );
        Some(BeyondReach { incarnation, why })
    };
    let handles = servers.shards.all();
    // No proxy sends statements of clients to a guest.
    for shard in concerned.iter().filter(|s| !servers.is_guest(**s)) {
        let name = &*servers.name(*shard);
        let Some(login) = handles.get(name).and_then(|h| h.manager.as_ref()) else {
            return Ok(lacks(None, "here", name));
        };
        let there = Manager::connect(login).await?.list().await?;
        let has = |i: &u64| there.iter().any(|a| a.incarnation == *i);
        if let Some((i, proxy)) = state.incarnations.iter().find(|(i, _)| !has(i)) {
            return Ok(lacks(Some(*i), &proxy.name, name));
        }
    }
    Ok(None)
}

/// Connections of the management accounts, ready before anybody waits.
pub(crate) struct Fence {
    managers: Vec<Manager>,
}

impl Fence {
    pub(crate) async fn open(servers: &Servers, shards: &[ShardId]) -> Result<Fence, Trouble> {
        let mut managers = Vec::new();
        for shard in shards {
            let name = servers.name(*shard);
            let all = servers.shards.all();
            // Where all proxies have one account, there is none to end.
            if let Some(login) = all.get(&name).and_then(|h| h.manager.as_ref()) {
                managers.push(Manager::connect(login).await?);
            }
        }
        Ok(Fence { managers })
    }

    /// Ends all that proxies do there at this moment; false where they have no accounts of their own.
    pub(crate) async fn end_sessions(&mut self) -> Result<bool, Trouble> {
        for manager in &mut self.managers {
            manager.end_sessions().await?;
        }
        Ok(!self.managers.is_empty())
    }

    /// Ends the accounts of proxies that are gone.
    pub(crate) async fn end_the_gone(&mut self, servers: &Servers) -> Result<(), Trouble> {
        let mut seen = Vec::new();
        for (n, manager) in self.managers.iter_mut().enumerate() {
            let mut there: Vec<u64> = manager
                .list()
                .await?
                .iter()
                .map(|a| a.incarnation)
                .collect();
            there.dedup();
            seen.extend(there.into_iter().map(|i| (n, i)));
        }
        // In this order: who has an account by now was registered before.
        let state = servers.meta.state().await?;
        for (n, incarnation) in seen {
            let is_gone = incarnation <= state.last_incarnation
                && !state.incarnations.contains_key(&incarnation);
            if is_gone && !self.managers[n].end(incarnation).await? {
                let text = format!("connections of incarnation {incarnation} are there still");
                return Err(Trouble::new(text));
            }
        }
        Ok(())
    }
}
