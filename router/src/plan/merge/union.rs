//! UNION ALL of parts that each shard can answer for itself: it sorts and limits the rows of all its parts.

use super::find::Finder;
use super::{Hidden, Key, Merge};
use crate::analyze::Analysis;
use crate::analyze::block::{BlockId, Body, OrderItem};
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::args::Source;
use catalog::SameName;
use sql::TokenKind;

/// How to merge such a statement.
pub(super) fn merge(a: &Analysis<'_>) -> Option<Merge> {
    let query = a.queries.first()?;
    let is_union = matches!(query.body, Body::Set { .. }) && a.by_key.is_some();
    if !is_union || query.ast.fetch.is_some() || !Finder::knows_all_blocks(a) {
        return None;
    }
    let mut blocks = Vec::new();
    add_blocks(a, &query.body, &mut blocks)?;
    let parts = blocks.into_iter().map(|b| Finder::of_block(a, b));
    let mut parts: Vec<Finder<'_, '_>> = parts.collect::<Option<_>>()?;
    let last_items = parts.iter_mut().map(Finder::read_items);
    let last_items: Vec<u32> = last_items.collect::<Option<_>>()?;
    let mut keys = Vec::new();
    for item in &query.order_by {
        keys.push((key(&mut parts, item)?, item.is_descending));
    }
    // A position can be any item that compares alike in all parts.
    let mut items = parts.first()?.items.clone();
    for (n, item) in items.iter_mut().enumerate() {
        if parts.iter().any(|p| p.items.get(n) != Some(item)) {
            *item = None;
        }
    }
    let mut parts = parts.into_iter().zip(last_items);
    let (first, last_item) = parts.next()?;
    let other_parts = parts.map(|(p, last_item)| (last_item, p.hidden)).collect();
    let whole = Finder {
        query,
        items,
        ..first
    };
    Some(Merge {
        other_parts,
        ..whole.rows(last_item, keys, Vec::new())?
    })
}

fn add_blocks(a: &Analysis<'_>, body: &Body<'_>, out: &mut Vec<BlockId>) -> Option<()> {
    match body {
        Body::Block(b) => out.push(*b),
        Body::Query(q) => add_blocks(a, &a.queries[*q].body, out)?,
        Body::Set { left, right, .. } => {
            add_blocks(a, left, out)?;
            add_blocks(a, right, out)?;
        }
        Body::Rows(_) | Body::Unknown => return None,
    }
    Some(())
}

/// What an item of ORDER BY sorts by: a column that is the same kind of value in all parts.
fn key(parts: &mut [Finder<'_, '_>], item: &OrderItem<'_>) -> Option<Key> {
    let first = parts.first()?;
    if let Some(Source::Literal {
        token,
        negated: false,
    }) = source(first.a.tokens, item.value.expr)
    {
        let is_number = first.a.tokens.get(token as usize)?.kind == TokenKind::Int;
        return is_number.then_some(Key::Position(token));
    }
    let [name] = item.value.plain_column()?.name[..] else {
        return None;
    };
    let has_name = |n: &usize| {
        let column = first
            .item(*n)
            .and_then(|p| p.plain_column()?.name.last().copied());
        let own = first.block.items[*n].alias.or(column);
        own.is_some_and(|own| own.value.is_name(&name.value))
    };
    let [n] = (0..first.items.len()).filter(has_name).collect::<Vec<_>>()[..] else {
        return None;
    };
    let by = first.comparison(first.item(n)?)?;
    let is_alike = |p: &Finder<'_, '_>| {
        let own = p.item(n).and_then(|piece| p.comparison(piece));
        !p.items.is_empty() && own.as_ref() == Some(&by)
    };
    if !parts.iter().all(is_alike) {
        return None;
    }
    match by {
        Comparison::Value | Comparison::Bytes => return Some(Key::Item(n, by)),
        Comparison::Text(_) | Comparison::Timestamp => {}
        // A UNION gives the others new types.
        _ => return None,
    }
    let added = first.hidden.len();
    for part in parts {
        // Rows that differ in an added column alone would both be there.
        let piece = part.item(n).filter(|_| !part.block.is_distinct())?;
        let tokens = part
            .copied(piece)
            .filter(|_| part.is_quiet(piece, piece.expr))?;
        part.hidden.push(Hidden::Of(by.clone(), tokens));
    }
    Some(Key::Hidden(added, by))
}
