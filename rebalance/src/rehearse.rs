//! What a switch would meet now: the precondition of each of its steps is looked at on the live cluster, and
//! nothing changes.

use crate::Trouble;
use crate::conns::Servers;
use crate::cutover::lock;
use crate::examine::in_the_servers;
use crate::fence::beyond_reach;
use crate::locks::wait_briefly;
use crate::table::Route;
use catalog::{Catalog, JobId, ShardId};
use meta_client::MetaService;
use peers::{Peers, Wanted};
use shard::ShardDirectory;
use std::sync::Arc;
use std::time::Duration;

/// How long statements that run are waited for.
const STATEMENTS_TIME: Duration = Duration::from_secs(1);

/// What was looked at.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rehearsal {
    /// What is as it has to be.
    pub fine: Vec<String>,
    /// What the switch would wait for, or fail for.
    pub in_the_way: Vec<String>,
}

impl Rehearsal {
    fn note(&mut self, fine: &str, trouble: Option<String>) {
        match trouble {
            None => self.fine.push(fine.to_string()),
            Some(why) => self.in_the_way.push(why),
        }
    }
}

/// Looks at a redistribution that has not switched yet.
pub async fn rehearse(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    peers: &Peers,
    job: JobId,
) -> Result<Rehearsal, Trouble> {
    let state = meta.state().await?;
    let catalog = &state.catalog;
    let known = catalog.reshards.get(&job);
    let known =
        known.ok_or_else(|| Trouble::new(format!("there is no redistribution {}", job.0)))?;
    let route = Route::of(catalog, job, known).map_err(Trouble::new)?;
    let servers = Servers {
        shards,
        meta: meta.clone(),
        job,
        driver: 0,
    };
    let mut out = Rehearsal::default();
    let progress = state.reshards.get(&job).cloned().unwrap_or_default();
    let is_ready = progress.stage == READY;
    let far = || format!("it is not ready: {}", progress.stage);
    let all = "every row is copied and compared";
    out.note(all, (!is_ready).then(far));
    let wanted = Wanted {
        epoch: catalog.epoch,
        tables: Vec::new(),
        except: None,
    };
    let reached = peers
        .wait_for_epoch(&wanted, peers.patience(STATEMENTS_TIME))
        .await;
    out.note("every proxy answers", reached.err().map(|e| e.to_string()));
    let beyond = beyond_reach(&servers, &route.concerned(), None).await?;
    out.note("every proxy could be ended", beyond.map(|b| b.why));
    let found = in_the_servers(&servers, (catalog, &route), known).await?;
    out.in_the_way.extend(found);
    let mut in_use = None;
    for shard in route.held.keys().copied() {
        in_use = in_use.or(in_use_on(&servers, catalog, &route, shard).await?);
    }
    out.note("no transaction uses the tables", in_use);
    Ok(out)
}

/// What a job says of itself that could switch.
pub(crate) const READY: &str = "ready to switch";

/// Whether a transaction has used the tables on a shard: they are locked for no longer than it takes to say.
async fn in_use_on(
    servers: &Servers,
    catalog: &Catalog,
    route: &Route,
    shard: ShardId,
) -> Result<Option<String>, Trouble> {
    let mut conn = servers.plain(shard).await?;
    wait_briefly(&mut conn).await?;
    match lock((servers, route), shard, &mut conn).await {
        Ok(()) => {
            conn.run("UNLOCK TABLES").await?;
            Ok(None)
        }
        Err(e) if e.is_for_lock() => Ok(Some(format!(
            "a transaction on {} uses the tables at this moment: the switch would wait for it",
            catalog.shard_name(shard)
        ))),
        Err(e) => Err(e),
    }
}
