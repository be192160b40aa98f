//! Runs the operators above a merge. Each is the sink of its child.

use super::stream_merge::Merge;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::read::abort::Abort;
use crate::exec::read::aggregate::{Aggregate, Summary};
use crate::exec::read::limit::Limit;
use crate::exec::read::output::{Flushing, Output};
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::sort::Sort;
use crate::exec::sink::RowSink;
use crate::exec::sink::writer::SinkWriter;
use router::bind::row_node::RowNode;
use std::cell::RefCell;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// Writes the result, which the caller ends. `described` replaces the shards' column definitions.
pub(super) async fn run(
    merge: &mut Merge<'_, impl ServerConns>,
    writer: &SinkWriter<'_>,
    format: RowFormat,
    described: Option<&[ResultColumn]>,
) -> Result<Summary, Abort> {
    let route = merge.route;
    let columns = &merge.open().await?;
    let layout = RowLayout::of(merge.worker, route, RowShape { columns, format }).await?;
    let flushing = match route.groups {
        _ if merge.lock_limits.is_some() => Flushing::Never,
        Some(_) if route.fold.is_some() => Flushing::Late,
        Some(_) => Flushing::WhenFull,
        None => Flushing::Early,
    };
    let columns = described.unwrap_or(&columns[..layout.visible]);
    let out = Output::new(writer, RowShape { columns, format }, flushing);
    let result = run_node(&route.tree(), merge, &layout, &out, &out).await;
    match out.abort.take().map_or(result, Err) {
        Err(Abort::Malformed(error)) => {
            let shard = route.shards[merge.taken.last];
            Err(merge.conns.server_conn(shard)?.broken(error).into())
        }
        result => result.inspect(|_| writer.begin(merge.io, columns)),
    }
}

/// Writes the rows of `node` to `sink`.
async fn run_node(
    node: &RowNode,
    merge: &mut Merge<'_, impl ServerConns>,
    layout: &RowLayout<'_>,
    sink: &dyn RowSink,
    out: &Output<'_>,
) -> Result<Summary, Abort> {
    let route = merge.route;
    match node {
        RowNode::Limit { bounds, child } => {
            let limit = Limit::new(*bounds, sink);
            let mut summary = Box::pin(run_node(child, merge, layout, &limit, out)).await?;
            if !route.counts_all {
                summary.found_rows = match bounds.rows {
                    Some(0) => 0,
                    _ => limit.seen.get(),
                };
            }
            Ok(summary)
        }
        RowNode::Sort { child, .. } => {
            let order = layout.order(&route.output_order)?;
            let sort = RefCell::new(Sort::new(order, route.limit.end(), out));
            let summary = Box::pin(run_node(child, merge, layout, &sort, out)).await?;
            sort.into_inner().finish(merge.io, sink).await?;
            Ok(summary)
        }
        RowNode::Aggregate { child, .. } | RowNode::Fold { child, .. } => {
            let aggregate = Aggregate::new(route, layout, sink, out);
            let aggregate = RefCell::new(aggregate.ok_or(Abort::Unsupported)?);
            Box::pin(run_node(child, merge, layout, &aggregate, out)).await?;
            aggregate.into_inner().finish(merge.io)
        }
        RowNode::Merge { .. } => {
            merge.run(layout, sink, out).await?;
            Ok(Summary {
                found_rows: merge.taken.counts.iter().sum(),
                ..Summary::default()
            })
        }
        RowNode::Join { .. } => Err(Abort::Unsupported),
    }
}
