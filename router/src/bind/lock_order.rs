//! Binds a lock order: the statements that lock a read's keys one after another, before the read runs.

use crate::bind::args::Args;
use crate::bind::context::RouteContext;
use crate::bind::filter::FilterText;
use crate::bind::lookup::ANY_ID;
use crate::bind::node::ShardSql;
use crate::bind::operator::Operator;
use crate::parse::value_source::ValueSource;
use crate::plan::locking::lock_order::{LockOrder, OrderedKeys};
use crate::plan::{QueryPlan, Shards};
use catalog::{Capability, KeyUsage, KeyValue};
use sql::TokenRange;
use sql::cursor::Cursor;
use sql::decode_call::DecodeCall;

/// A key of one execution.
struct BoundKey<'p> {
    value: Vec<KeyValue>,
    sources: &'p [ValueSource],
    /// The shards that may have its rows.
    shards: Shards,
}

impl QueryPlan {
    /// The locking reads to run one after another before `operator`, which then takes the last locks itself.
    /// Empty if the locks need no order.
    pub fn lock_steps(&self, operator: &Operator, cx: &RouteContext<'_>) -> Vec<ShardSql> {
        let is_one_shard = matches!(operator, Operator::One(_) | Operator::Lookup(_));
        let may_deadlock = cx.session.keeps_locks && !cx.session.locked_tables && !is_one_shard;
        let order = self.lock_order.as_ref().filter(|_| may_deadlock);
        order.and_then(|order| order.steps(cx)).unwrap_or_default()
    }
}

impl LockOrder {
    fn steps(&self, cx: &RouteContext<'_>) -> Option<Vec<ShardSql>> {
        let mut keys = self.bound_keys(&cx.args)?;
        keys.retain(|key| !key.shards.is_empty() && !key.value.contains(&KeyValue::Null));
        keys.sort_by(|a, b| a.value.cmp(&b.value));
        keys.dedup_by(|a, b| a.value == b.value);
        if self.is_descending {
            keys.reverse();
        }
        let limit = match self.limit {
            Some(limit) => Some(cx.args.count(limit)?),
            None => cx.session.select_limit,
        };
        // A server stops at LIMIT and does not lock the remaining rows.
        if limit.is_some_and(|rows| !self.is_unique || rows < keys.len() as u64) {
            return None;
        }
        let mut runs = keys.chunk_by(|a, b| {
            a.shards == b.shards
                && matches!(a.shards[..], [shard] if cx.catalog.shard_has(shard, Capability::NativeSql))
        });
        runs.next_back();
        runs.map(|run| self.step(run, &cx.args)).collect()
    }

    /// Returns `None` if only a server can convert one of the values.
    fn bound_keys(&self, args: &Args<'_>) -> Option<Vec<BoundKey<'_>>> {
        let mut keys = Vec::new();
        if let OrderedKeys::Ids(ids) = &self.keys {
            for id in ids {
                keys.push(BoundKey {
                    value: vec![args.key_value(*id, &ANY_ID, KeyUsage::Compare).ok()?],
                    sources: std::slice::from_ref(id),
                    shards: self.keyed.at_least_one(args),
                });
            }
            return Some(keys);
        }
        let sharding = self.keyed.table.sharding()?;
        let mut points = self.keyed.points.iter().flatten();
        let are_known = self.keyed.each_key(args, |value| {
            keys.extend(points.next().map(|sources| BoundKey {
                value: value.to_vec(),
                sources,
                shards: sharding.shard(value).into_iter().collect(),
            }));
        });
        are_known.then_some(keys)
    }

    /// Gives each key a SELECT of its own: for a list, a server may prefer a scan, which locks other keys.
    fn step(&self, run: &[BoundKey<'_>], args: &Args<'_>) -> Option<ShardSql> {
        let selects = run.iter().map(|key| self.select(key, args));
        let sql = FilterText::joined(selects.collect::<Option<_>>()?, " UNION ALL ")?;
        Some(ShardSql::new(&run.first()?.shards, &sql.text, &sql.params))
    }

    fn select(&self, key: &BoundKey<'_>, args: &Args<'_>) -> Option<FilterText> {
        let mut sql = FilterText::plain("SELECT 1 FROM ");
        sql.push(&FilterText::part(self.from, args));
        sql.push_str(" WHERE ");
        for (column, source) in self.columns.iter().zip(key.sources) {
            sql.push_str(&format!("{column} = "));
            sql.push(&value_text(*source, args)?);
            sql.push_str(" AND ");
        }
        sql.push_str("(");
        sql.push(&FilterText::part(self.conditions, args));
        sql.push_str(") ");
        sql.push(&FilterText::part(self.lock, args));
        Some(sql)
    }
}

/// A value as the statement spells it.
fn value_text(source: ValueSource, args: &Args<'_>) -> Option<FilterText> {
    match source {
        ValueSource::Literal { token, negated } => {
            let mut text = FilterText::plain(if negated { "-" } else { "" });
            text.push(&FilterText::part(TokenRange::new(token, token + 1), args));
            Some(text)
        }
        ValueSource::Param(index) => Some(FilterText {
            text: b"?".to_vec(),
            params: vec![index],
        }),
        ValueSource::Decoded(call) => {
            let mut cursor = Cursor::new(args.text, args.tokens, args.mode).at(call.token as usize);
            DecodeCall::parse(&mut cursor, call.params_before)?;
            Some(FilterText::part(
                TokenRange::new(call.token, cursor.index as u32),
                args,
            ))
        }
        ValueSource::Null | ValueSource::Database | ValueSource::Clock(_) => None,
    }
}
