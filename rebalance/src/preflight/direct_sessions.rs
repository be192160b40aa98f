//! Lists the sessions that use the servers of a resharding job without a proxy. After the cutover they would
//! read and write only one shard's rows.

use crate::ReshardError;
use crate::model::copy_plan::CopyPlan;
use crate::server::connections::Servers;
use catalog::{Capability, JobId, ShardId};
use meta_client::MetaService;
use shard::ShardDirectory;
use sql::literal::quote_string;
use std::sync::Arc;
use std::time::Duration;

/// Limit on the clients that one note names.
const NAMED_MAX: usize = 10;
/// Limit on the time for one server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Describes the direct sessions on the source shards of a job that has not cut over, one note per shard.
pub async fn direct_sessions_of_job(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    job: JobId,
) -> Vec<String> {
    let catalog = meta.watch().borrow().clone();
    let reshard = catalog
        .reshards
        .get(&job)
        .filter(|r| !r.phase.is_cut_over());
    match reshard.map(|reshard| CopyPlan::of(&catalog, job, reshard)) {
        Some(Ok(plan)) => describe(&Servers::without_job(meta, shards), &plan).await,
        // The job reports why it has no plan.
        _ => Vec::new(),
    }
}

/// Describes the direct sessions on the shards whose rows change their placement, one note per shard.
pub(super) async fn describe(servers: &Servers, plan: &CopyPlan) -> Vec<String> {
    let is_left = |shard: &ShardId| {
        let mut moving = plan.tables.iter().filter(|table| table.from != table.to);
        moving.any(|table| table.sources.contains(shard))
    };
    let mut notes = Vec::new();
    for shard in plan.sources().into_iter().filter(is_left) {
        let name = servers.name(shard);
        // Elsewhere, a proxy cannot be told from a direct client.
        if !servers.has_proxy_accounts(&name) {
            continue;
        }
        let listed = tokio::time::timeout(TIMEOUT, clients(servers, plan, shard)).await;
        match listed.unwrap_or_else(|timeout| Err(ReshardError::new(timeout.to_string()))) {
            Ok(clients) if clients.is_empty() => {}
            Ok(clients) => notes.push(format!(
                "warning: {name} has direct sessions, which bypass the proxies: {}. Before the cutover, move \
                 those that use the tables to a proxy, and lock their accounts on the server",
                clients.join(", ")
            )),
            Err(error) => notes.push(format!("warning: cannot list the direct sessions on {name}: {error}")),
        }
    }
    notes
}

/// Lists a server's direct clients, each in the form `app@10.0.0.7 (3)` with its number of sessions. Those in
/// a database of the job come first.
async fn clients(
    servers: &Servers,
    plan: &CopyPlan,
    shard: ShardId,
) -> Result<Vec<String>, ReshardError> {
    let mut conn = servers.connect(shard).await?;
    if !conn.has(Capability::SystemTables) {
        return Ok(Vec::new());
    }
    let databases = plan
        .tables
        .iter()
        .map(|table| quote_string(&table.name.database));
    let databases = Vec::from_iter(databases).join(", ");
    // The proxies use the management account too, but do not stay in a client's database.
    let sql = format!(
        "SELECT CONCAT(USER, '@', REGEXP_REPLACE(HOST, ':[0-9]+$', '')) AS client, COUNT(*) \
         FROM information_schema.PROCESSLIST \
         WHERE LOCATE('shardwright_', USER) <> 1 AND COMMAND NOT LIKE 'Binlog Dump%' \
         AND USER NOT IN ('system user', 'event_scheduler', 'unauthenticated user') \
         AND (USER <> {} OR DB IN ({databases})) \
         GROUP BY client ORDER BY MAX(DB IN ({databases})) DESC, client",
        quote_string(&servers.login(shard)?.user)
    );
    let rows = conn.run(&sql).await?.text_rows()?;
    let describe = |row: &Vec<String>| Some(format!("{} ({})", row.first()?, row.get(1)?));
    let mut clients = Vec::from_iter(rows.iter().take(NAMED_MAX).filter_map(describe));
    if rows.len() > NAMED_MAX {
        clients.push(format!("{} more", rows.len() - NAMED_MAX));
    }
    Ok(clients)
}
