//! Rows and bytes of sharded tables, added up over their shards. Shards are asked with the session's own
//! account, which sees the tables that its user may see, on connections that are no part of its transaction.

use super::{Run, leased, session_values};
use crate::session::waiting::unless_ended;
use crate::session::{Done, Session, Stop};
use catalog::{Catalog, ShardId, TableName};
use futures_util::future::try_join_all;
use router::Refusal;
use router::sizes::{SIZE_COLUMNS, TotalSizes, with_totals};
use shard::{ServerConn, ShardError};
use sql::Lexed;
use std::collections::BTreeSet;

/// Runs a query on information_schema.TABLES that may show the sizes of these tables.
pub(super) async fn run(
    s: &mut Session,
    shard: ShardId,
    tables: &[TableName],
    run: Run<'_>,
) -> Done {
    let totals = totals(s, run.catalog, tables).await?;
    if totals.is_empty() {
        return leased::run(s, shard, None, run).await;
    }
    let columns = ask(s, shard, async |conn| conn.columns_about_tables().await).await?;
    let flavor = s.worker.flavor.get();
    let text = session_values::replace(s, run.text, &run.lexed.tokens);
    let lexed = Lexed::new(&text, s.client.settings.mode, flavor).map_err(Refusal::syntax)?;
    let session = (s.client.database.name(), flavor);
    let text = with_totals(session, (&text, &lexed.tokens), &columns, &totals);
    let request = leased::request_with(s, run, text);
    leased::run_request(s, shard, (request, None, run.plan.traits), run).await
}

/// The sums of those among some tables that are sharded. A shard that does not answer is an error.
pub(crate) async fn totals(
    s: &Session,
    catalog: &Catalog,
    tables: &[TableName],
) -> Result<TotalSizes, Stop> {
    let shards_of = |name: &TableName| {
        let sharding = catalog
            .tables
            .get(name)
            .filter(|t| !t.is_view())
            .and_then(|t| t.sharding());
        sharding.map_or(&[][..], |s| s.shards())
    };
    let sharded = Vec::from_iter(tables.iter().filter(|t| !shards_of(t).is_empty()));
    let (raw, columns) = (
        s.worker.default_mode().0.no_backslash_escapes,
        SIZE_COLUMNS.map(|c| c.0),
    );
    let shards: BTreeSet<ShardId> = sharded.iter().flat_map(|t| shards_of(t)).copied().collect();
    let sizes = async |conn: &mut ServerConn| conn.sizes_of(&sharded, &columns, raw).await;
    let asked = try_join_all(shards.iter().map(|shard| ask(s, *shard, &sizes)));
    let mut totals = TotalSizes::new();
    for (shard, rows) in shards.iter().zip(asked.await?) {
        for (name, sizes) in rows {
            if shards_of(&name).contains(shard) {
                for (sum, size) in totals.entry(name).or_default().iter_mut().zip(sizes) {
                    *sum = sum.saturating_add(size);
                }
            }
        }
    }
    Ok(totals)
}

async fn ask<T>(
    s: &Session,
    shard: ShardId,
    verb: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<T, Stop> {
    let (pool, fresh) = (s.worker.pool(shard)?, &s.worker.fresh);
    let asking = async {
        let mut lease = pool.lease(s.client.class, fresh, None).await?;
        let conn = lease.conn()?;
        conn.plan_session(fresh, None);
        verb(conn).await
    };
    Ok(unless_ended(&s.worker, &s.io, &s.client.info, asking).await??)
}
