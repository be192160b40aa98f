//! Builds and runs the operators above a merge: limit <- sort <- aggregate <- merge.

use super::stream_merge::Merge;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::read::aggregate::{Aggregate, Summary};
use crate::exec::read::limit::Limit;
use crate::exec::read::output::{Flushing, Output};
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::row_operator::{Abort, RowOperator};
use crate::exec::read::sort::Sort;
use crate::exec::sink::writer::SinkWriter;
use crate::session::client_io::ClientIo;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// Writes the result, which the caller ends. `described` replaces the shards' column definitions.
pub(super) async fn run(
    merge: &mut Merge<'_, impl ServerConns>,
    io: &mut ClientIo,
    writer: &mut SinkWriter<'_>,
    format: RowFormat,
    described: Option<&[ResultColumn]>,
) -> Result<Summary, Abort> {
    let route = merge.route;
    let columns = &merge.open(io).await?;
    let layout = RowLayout::of(merge.worker, route, RowShape { columns, format }).await?;
    let flushing = match route.groups {
        _ if merge.lock_limits.is_some() => Flushing::Never,
        Some(_) if route.fold.is_some() => Flushing::Late,
        Some(_) => Flushing::WhenFull,
        None => Flushing::Early,
    };
    let columns = described.unwrap_or(&columns[..layout.visible]);
    let shape = match route.groups {
        Some(_) => RowShape { columns, format },
        None => layout.shape,
    };
    let mut out = Output {
        io,
        writer,
        flushing,
        shape,
        columns,
        buffer: Vec::new(),
    };
    match run_operators(merge, &layout, &mut out).await {
        Err(Abort::Malformed(error)) => {
            let shard = route.shards[merge.taken.last];
            Err(merge.conns.server_conn(shard)?.broken(error).into())
        }
        result => result.inspect(|_| out.begin()),
    }
}

async fn run_operators(
    merge: &mut Merge<'_, impl ServerConns>,
    layout: &RowLayout<'_>,
    out: &mut Output<'_, '_>,
) -> Result<Summary, Abort> {
    let route = merge.route;
    let mut limit = Limit::new(route.limit);
    let order = layout.order(&route.output_order)?;
    let mut sort = (!order.is_empty()).then(|| Sort::new(order, route.limit.end()));
    let parent: &mut dyn RowOperator = match &mut sort {
        Some(sort) => sort,
        None => &mut limit,
    };
    let mut summary = if route.groups.is_some() {
        let aggregate = Aggregate::new(route, layout, out.columns, parent);
        let mut aggregate = aggregate.ok_or(Abort::Unsupported)?;
        merge.run(layout, &mut aggregate, out).await?;
        aggregate.finish(out)?
    } else {
        merge.run(layout, parent, out).await?;
        Summary::default()
    };
    if let Some(sort) = sort {
        sort.finish(&mut limit, out).await?;
    }
    if !route.counts_all {
        summary.found_rows = match route.limit.rows {
            Some(0) => 0,
            _ => limit.seen,
        };
    }
    Ok(summary)
}
