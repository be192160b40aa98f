//! Merges a UNION ALL whose branches each shard can evaluate locally: a shard sorts and limits the rows of
//! all branches.

use super::planner::MergePlanner;
use super::{ColumnAt, Hidden, Merge, SortKey};
use crate::analyze::Analysis;
use crate::analyze::block::{BlockId, Body, OrderItem};
use crate::analyze::comparison::Comparison;
use catalog::SameName;

/// Plans the merge of a UNION ALL.
pub(super) fn merge(analysis: &Analysis<'_>) -> Option<Merge> {
    let query = analysis.queries.first()?;
    let is_union = matches!(query.body, Body::Set { .. }) && analysis.shard_local.is_some();
    if !is_union || query.ast.fetch.is_some() || !MergePlanner::are_blocks_supported(analysis) {
        return None;
    }
    let mut blocks = Vec::new();
    add_blocks(analysis, &query.body, &mut blocks)?;
    let parts = blocks
        .into_iter()
        .map(|b| MergePlanner::of_block(analysis, b).filter(|p| !p.block.has_rollup));
    let mut parts: Vec<MergePlanner<'_, '_>> = parts.collect::<Option<_>>()?;
    let last_items = parts.iter_mut().map(MergePlanner::read_items);
    let last_items: Vec<u32> = last_items.collect::<Option<_>>()?;
    let mut keys = Vec::new();
    for item in &query.order_by {
        keys.push(key(&mut parts, item)?.descending(item.is_descending));
    }
    let mut parts = parts.into_iter().zip(last_items);
    let (first, last_item) = parts.next()?;
    let other_parts = parts.map(|(p, last_item)| (last_item, p.hidden)).collect();
    let whole = MergePlanner { query, ..first };
    Some(Merge {
        other_parts,
        ..whole.rows(last_item, keys, Vec::new())?
    })
}

fn add_blocks(analysis: &Analysis<'_>, body: &Body<'_>, out: &mut Vec<BlockId>) -> Option<()> {
    match body {
        Body::Block(b) => out.push(*b),
        Body::Query(q) => add_blocks(analysis, &analysis.queries[*q].body, out)?,
        Body::Set { left, right, .. } => {
            add_blocks(analysis, left, out)?;
            add_blocks(analysis, right, out)?;
        }
        Body::Rows(_) | Body::Unknown => return None,
    }
    Some(())
}

/// The sort key of an ORDER BY item: a column that compares the same way in all branches.
fn key(parts: &mut [MergePlanner<'_, '_>], item: &OrderItem<'_>) -> Option<SortKey> {
    let first = parts.first()?;
    let has_name = |n: &usize| {
        let Some([name]) = item.value.plain_column().map(|c| &c.name[..]) else {
            return item.value.item == Some(*n);
        };
        let column = first
            .block
            .value(*n)
            .and_then(|p| p.plain_column()?.name.last().copied());
        let own = first.block.items[*n].alias.or(column);
        own.is_some_and(|own| own.value.is_name(&name.value))
    };
    let [n] = (0..first.items.len()).filter(has_name).collect::<Vec<_>>()[..] else {
        return None;
    };
    let by = first.comparison(first.block.value(n)?)?;
    let is_alike = |p: &MergePlanner<'_, '_>| {
        let own = p
            .block
            .value(n)
            .and_then(|expression| p.comparison(expression));
        !p.items.is_empty() && own.as_ref() == Some(&by)
    };
    if !parts.iter().all(is_alike) {
        return None;
    }
    match by {
        Comparison::Value | Comparison::Bytes => {
            return Some(SortKey::new(ColumnAt::Visible(n), by));
        }
        Comparison::Text(_) | Comparison::Timestamp => {}
        // A UNION converts the other types.
        _ => return None,
    }
    let added = first.hidden.len();
    for part in parts {
        // Rows that differ only in a hidden column would both be returned.
        let expression = part.block.value(n).filter(|_| !part.block.is_distinct())?;
        let tokens = part
            .copied(expression)
            .filter(|_| part.is_quiet(expression, expression.expr))?;
        part.hidden.push(Hidden::sort_value(&by, tokens));
    }
    Some(SortKey::new(ColumnAt::Hidden(added), by))
}
