//! Rows of the tables of `shardwright`.

mod cluster;
mod statements;

use super::cell::{ROWS_MAX, Rows};
use crate::session::{Session, Stop};
use catalog::Catalog;
use peers::Whose;
use peers::call::{CountersAsked, DigestsAsked, PartitionsAsked, SessionsAsked, SlowAsked};
use router::virtual_tables::VirtualTable;
use stats::{DigestOrder, merge_partitions};
use txn::unfinished::{self, Servers};

/// The rows of a table, from all proxies where it is about them.
pub(super) async fn of(
    s: &mut Session,
    table: VirtualTable,
    whose: &Whose,
    catalog: &Catalog,
) -> Result<Rows, Stop> {
    let peers = s.worker.shared.peers.clone();
    Ok(match table {
        VirtualTable::Digests => {
            let asked = DigestsAsked {
                order: DigestOrder::Time,
                limit: ROWS_MAX,
                only: None,
            };
            statements::digests(s.unless_ended(peers.ask_all(asked)).await?)
        }
        VirtualTable::SlowLog => {
            let asked = SlowAsked {
                visible_to: whose.clone(),
                digest: None,
                limit: ROWS_MAX,
            };
            statements::slow_log(s.unless_ended(peers.ask_all(asked)).await?, whose)
        }
        VirtualTable::Sessions => {
            let visible_to = whose.clone();
            let asked = peers.ask_all(SessionsAsked { visible_to });
            statements::sessions(s.unless_ended(asked).await?)
        }
        VirtualTable::Shards => cluster::shards(s, catalog),
        VirtualTable::Instances => cluster::instances(catalog),
        VirtualTable::Pools => {
            cluster::pools(&s.unless_ended(peers.ask_all(CountersAsked {})).await?)
        }
        VirtualTable::GlobalTransactions => {
            let shared = s.worker.shared.clone();
            let mut servers = Servers::new(&shared.directory, catalog);
            let found = s.unless_ended(unfinished::list(&mut servers)).await?;
            cluster::global_transactions(catalog, &found)
        }
        VirtualTable::Partitions => {
            let heard = s
                .unless_ended(peers.ask_all(PartitionsAsked {}))
                .await?
                .heard;
            let loads = heard.into_iter().filter_map(|h| h.answer.ok());
            let loads = merge_partitions(loads);
            let shards = s.worker.shared.shards();
            let known = s.worker.shared.sizes.clone();
            let sizes = s.unless_ended(known.of(&shards, catalog)).await?;
            cluster::partitions(catalog, &loads, &sizes)
        }
        VirtualTable::Jobs => cluster::jobs(catalog),
        VirtualTable::TrafficRules => cluster::traffic_rules(s, catalog),
        VirtualTable::Settings | VirtualTable::Audit => {
            let meta = s.worker.shared.meta.clone();
            let state = s.unless_ended(meta.state()).await??;
            match table {
                VirtualTable::Settings => cluster::settings(&state),
                _ => cluster::audit(&state),
            }
        }
    })
}
