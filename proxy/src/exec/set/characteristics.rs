//! SET SESSION TRANSACTION, tx_isolation and the like are for the transactions that come: an open one stays
//! what it is, on shards that it has not touched yet, too.

use crate::exec::{Run, default_shard, leased};
use crate::session::settings::is_on;
use crate::session::{Session, Stop};
use shard::Settings;

const ISOLATION: [&str; 2] = ["tx_isolation", "transaction_isolation"];
const READ_ONLY: [&str; 2] = ["tx_read_only", "transaction_read_only"];

/// Before the session takes new settings: notes what its open transaction goes on with.
pub(super) async fn keep(s: &mut Session, after: &Settings, run: Run<'_>) -> Result<(), Stop> {
    if !s.branches.in_transaction() {
        return Ok(());
    }
    let before = s.client.settings.all.clone();
    let changed = |names: [&'static str; 2]| {
        let mut names = names.into_iter();
        names.find(|n| before.get(n) != after.get(n))
    };
    let mut next = s.branches.next.clone().unwrap_or_default();
    if let Some(name) = changed(ISOLATION).filter(|_| next.isolation.is_none()) {
        let level = match before.get(name) {
            Some(level) => level.to_string(),
            None => of_server(s, name, run).await?,
        };
        next.isolation = Some(level.trim_matches('\'').replace('-', " "));
    }
    if let Some(name) = changed(READ_ONLY).filter(|_| next.read_only.is_none()) {
        next.read_only = Some(before.get(name).is_some_and(is_on));
    }
    if next != Default::default() {
        s.branches.next = Some(next);
    }
    Ok(())
}

/// What sessions begin with.
async fn of_server(s: &mut Session, name: &str, run: Run<'_>) -> Result<String, Stop> {
    // One that the transaction has already.
    let held = s.branches.iter().next().map(|b| b.shard);
    let shard = match held {
        Some(shard) => shard,
        None => default_shard(s, run.catalog)?,
    };
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false);
    acquired.await?;
    Ok(leased::ask_by(s, shard, async |conn| conn.global_variable(name).await).await?)
}
