//! SHOW ... FROM SHARD: what one shard's server says of itself.

use super::answer;
use crate::exec::Run;
use crate::session::{Done, Session, Stop};
use errors::{ClientError, NameError, NameList, ReadError};
use wire::resultset::ResultSet;

/// Asks over the proxy's own account: the accounts of sets of rights may not look at a server. The text is
/// the proxy's, not the client's.
pub(crate) async fn run(s: &mut Session, what: &str, shard: &str, run: Run<'_>) -> Done {
    let mut named = run.catalog.shards.iter();
    let found = named.find(|(_, of)| of.name.eq_ignore_ascii_case(shard));
    let Some((&id, _)) = found else {
        let shards: NameList = run.catalog.shards.values().map(|s| &s.name).collect();
        let shard = shard.to_string();
        return Err(ClientError::from(NameError::UnknownShard { shard, shards }).into());
    };
    let pool = s.worker.pool(id)?;
    let fresh = s.worker.fresh.clone();
    let mut lease = pool.lease(Default::default(), &fresh, None).await?;
    let conn = lease.conn()?;
    conn.plan_session(&fresh, None);
    let (columns, rows) = conn.show(what).await?;
    let text = |v: Option<Vec<u8>>| v.map(String::from_utf8).transpose();
    let rows = rows.into_iter();
    let rows = rows.map(|r| r.into_iter().map(text).collect::<Result<Vec<_>, _>>());
    let rows = rows.collect::<Result<Vec<_>, _>>();
    let set = ResultSet {
        columns,
        rows: rows.map_err(|_| Stop::from(ReadError::ListingNotUtf8))?,
        warnings: 0,
    };
    Ok(answer(s, &set, run))
}
