//! Produces the rows of the virtual tables in the `shardwright` database.

mod cluster;
mod statements;

use super::cell::{ROWS_MAX, Rows};
use crate::exec::system::proxy_rows::ask_proxies;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Session};
use catalog::Catalog;
use peers::SessionScope;
use peers::call::{
    CountersRequest, DigestsRequest, PartitionsRequest, SessionsRequest, SlowLogRequest,
};
use router::analyze::system_tables::virtual_tables::VirtualTable;
use stats::{DigestOrder, merge_partitions};
use txn::in_doubt_listing;
use txn::in_doubt_listing::ShardConnections;

/// Returns the rows of a virtual table, querying all proxies if it holds per-proxy data.
pub(super) async fn of(
    session: &mut Session,
    table: VirtualTable,
    visibility: &SessionScope,
    catalog: &Catalog,
    warnings: &mut Diagnostics,
) -> Result<Rows, ExecError> {
    Ok(match table {
        VirtualTable::Digests => {
            let request = DigestsRequest {
                order: DigestOrder::Time,
                limit: ROWS_MAX,
                only: None,
            };
            statements::digests(ask_proxies(session, request, warnings).await?)
        }
        VirtualTable::SlowLog => {
            let request = SlowLogRequest {
                visible_to: visibility.clone(),
                digest: None,
                limit: ROWS_MAX,
            };
            statements::slow_log(ask_proxies(session, request, warnings).await?)
        }
        VirtualTable::Sessions => {
            let visible_to = visibility.clone();
            let request = SessionsRequest { visible_to };
            statements::sessions(ask_proxies(session, request, warnings).await?)
        }
        VirtualTable::Shards => cluster::shards(&session.worker, catalog),
        VirtualTable::Instances => cluster::instances(&session.worker, catalog),
        VirtualTable::Pools => {
            cluster::pools(&ask_proxies(session, CountersRequest {}, warnings).await?)
        }
        VirtualTable::GlobalTransactions => {
            let shared = session.worker.shared.clone();
            let mut servers = ShardConnections::new(&shared.directory, catalog);
            let found = session
                .cancellable(in_doubt_listing::list(&mut servers))
                .await?;
            cluster::global_transactions(catalog, &found)
        }
        VirtualTable::Partitions => {
            let replies = ask_proxies(session, PartitionsRequest {}, warnings).await?;
            let loads = replies.per_proxy.into_iter().filter_map(|h| h.result.ok());
            let loads = merge_partitions(loads);
            let shards = session.worker.shared.shards();
            let known = session.worker.shared.sizes.clone();
            let sizes = session.cancellable(known.of(&shards, catalog)).await?;
            cluster::partitions(catalog, &loads, &sizes)
        }
        VirtualTable::Jobs => cluster::jobs(catalog),
        VirtualTable::TrafficRules => cluster::traffic_rules(&session.worker, catalog),
        VirtualTable::Settings | VirtualTable::Audit => {
            let meta = session.worker.shared.meta.clone();
            let state = session.cancellable(meta.state()).await??;
            match table {
                VirtualTable::Settings => cluster::settings(&state),
                _ => cluster::audit(&state),
            }
        }
    })
}
