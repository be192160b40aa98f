//! What servers are asked so that fewer rows are copied: how many rows a read would give, and which values a
//! copy has.

use super::scratch::{Scratch, copying};
use super::select::{Selected, start};
use super::source::Sources;
use crate::exec::bound::Bound;
use crate::session::Stop;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use router::analyze::link::Link;
use router::args::ParamRef;
use router::plan::gather::Copied;
use router::plan::gather::estimate::ReadEstimate;
use router::plan::gather::key_set::KeySet;
use router::plan::gather::schedule::KEY_SET_BYTES_MAX;
use shard::{COPIED_ROW_BYTES_MAX, RowStream, StreamEnd};
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// The values that the copy of a table has in the column of a link; `None` if they are too many.
pub(super) async fn keys(
    (worker, client): (&Worker, &ClientState),
    scratch: &mut Scratch,
    source: &Copied,
    link: &Link,
) -> Result<Option<KeySet>, Stop> {
    let (select, max) = source.values_of(link, worker.shared.pool.gather_keys_max);
    // PAD_CHAR_TO_FULL_LENGTH decides what the value of a CHAR is.
    let mut settings = (*copying(worker)).clone();
    let mode = client.settings.all.get("sql_mode");
    settings.set("sql_mode", mode.unwrap_or("DEFAULT"));
    let conn = scratch.conn()?;
    conn.plan_session(&worker.intern(settings), None);
    conn.query(select.as_bytes()).await?;
    conn.flush().await?;
    let mut rows = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
    let (mut values, mut bytes) = (Vec::new(), 0);
    while rows.next(conn).await? {
        let (columns, format) = (rows.columns(), RowFormat::Text);
        let value = RowShape { columns, format }.cell(rows.row(), 0);
        let value = value.map_err(|e| conn.broken(e))?;
        bytes += rows.row().len();
        if bytes <= KEY_SET_BYTES_MAX {
            values.push(value.map(<[u8]>::to_vec));
        }
    }
    conn.plan_session(&copying(worker), None);
    check_end(&rows)?;
    let are_all = values.len() <= max && bytes <= KEY_SET_BYTES_MAX;
    let values = values.into_iter().flatten().collect();
    Ok(KeySet::new(link.kind, values).filter(|_| are_all))
}

/// How many rows a SELECT would give on all its shards, by what the first and the last of them expect.
pub(super) async fn estimate(
    sources: &mut Sources<'_>,
    (query, bound): (Selected<'_>, Option<&Bound<'_>>),
) -> Result<ReadEstimate, Stop> {
    let explain = ReadEstimate::question(query.select);
    let shards = query.shards;
    let mut largest = ReadEstimate::default();
    for shard in shards.iter().step_by(shards.len().saturating_sub(1).max(1)) {
        let conn = sources.conn(*shard).await?;
        let mut rows = start(conn, &explain, (query.params, bound)).await?;
        while rows.next(conn).await? {
            largest = std::cmp::max_by_key(largest, expected(&rows), |e| e.rows());
        }
        check_end(&rows)?;
    }
    largest.read = largest.read.saturating_mul(shards.len() as u64);
    Ok(largest)
}

/// What the current line of an EXPLAIN expects.
fn expected(plan: &RowStream) -> ReadEstimate {
    let (columns, format) = (plan.columns(), RowFormat::Binary);
    let cell = |name: &str| {
        let n = columns.iter().position(|c| c.name == name)?;
        let value = RowShape { columns, format }.cell(plan.row(), n).ok()?;
        Some(ParamRef::of_cell(&columns[n], value))
    };
    let text = |name: &str| match cell(name) {
        Some(ParamRef::Bytes(text)) => std::str::from_utf8(text).unwrap_or_default(),
        _ => "",
    };
    // A number on MySQL, a text on MariaDB; NULL where no row can be.
    let read = match cell("rows") {
        Some(ParamRef::Int(n)) => u64::try_from(n).unwrap_or(0),
        _ => text("rows").parse().unwrap_or(0),
    };
    ReadEstimate {
        read,
        scans: matches!(text("type"), "ALL" | "index"),
        filters: text("Extra").contains("Using where"),
        sorts: text("Extra").contains("Using filesort"),
    }
}

fn check_end(rows: &RowStream) -> Result<(), Stop> {
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        _ => Ok(()),
    }
}
