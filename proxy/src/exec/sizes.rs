//! Rows and bytes of sharded tables, added up over their shards. Shards are asked with the session's own
//! account, which sees the tables that its user may see, on connections that are no part of its transaction.

use super::{Run, leased, session_values};
use crate::session::waiting::unless_ended;
use crate::session::{Done, Session, Stop};
use catalog::{Catalog, ShardId, TableName};
use futures_util::future::try_join_all;
use router::Refusal;
use router::sizes::{SIZE_COLUMNS, TotalSizes, with_totals};
use sql::Lexed;
use sql::ident::quote_string;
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
    let columns = ask(s, shard, "SHOW COLUMNS FROM information_schema.TABLES").await?;
    let columns: Vec<String> = columns
        .into_iter()
        .filter_map(|row| row.into_iter().next())
        .collect();
    let flavor = s.worker.flavor.get();
    let text = session_values::replace(s, run.text, &run.lexed.tokens);
    let lexed = Lexed::new(&text, s.client.settings.mode, flavor).map_err(Refusal::syntax)?;
    let session = (s.client.database.name(), flavor);
    let text = with_totals(session, (&text, &lexed.tokens), &columns, &totals);
    let request = leased::request_with(s, run, text);
    leased::run_request(s, shard, (request, None), run).await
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
    let sharded = || tables.iter().filter(|t| !shards_of(t).is_empty());
    let raw = s.worker.default_mode().0.no_backslash_escapes;
    let list = |part: fn(&TableName) -> &str| {
        let names: BTreeSet<String> = sharded().map(|t| quote_string(part(t), raw)).collect();
        Vec::from_iter(names).join(", ")
    };
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, {} FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA IN ({}) AND TABLE_NAME IN ({})",
        SIZE_COLUMNS.map(|c| c.0).join(", "),
        list(|t| &t.database),
        list(|t| &t.table),
    );
    let shards: BTreeSet<ShardId> = sharded().flat_map(shards_of).copied().collect();
    let asked = try_join_all(shards.iter().map(|shard| ask(s, *shard, &sql)));
    let mut totals = TotalSizes::new();
    for (shard, rows) in shards.iter().zip(asked.await?) {
        for row in rows {
            let [database, table, sizes @ ..] = &row[..] else {
                continue;
            };
            let name = TableName::new(database, table);
            if shards_of(&name).contains(shard) {
                for (sum, size) in totals.entry(name).or_default().iter_mut().zip(sizes) {
                    *sum = sum.saturating_add(size.parse().unwrap_or(0));
                }
            }
        }
    }
    Ok(totals)
}

async fn ask(s: &Session, shard: ShardId, sql: &str) -> Result<Vec<Vec<String>>, Stop> {
    let (pool, fresh) = (s.worker.pool(shard)?, &s.worker.fresh);
    let asking = async {
        let mut lease = pool.lease(s.client.class, fresh, None).await?;
        let conn = lease.conn()?;
        conn.plan_session(fresh, None);
        let answer = conn.run(sql).await?;
        answer.text_rows().map_err(|e| conn.broken(e))
    };
    Ok(unless_ended(&s.worker, &s.io, &s.client.info, asking).await??)
}
