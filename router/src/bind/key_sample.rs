//! Picks one sharding key per table from an execution of a statement, for statistics.

use crate::bind::args::Args;
use crate::parse::value_source::ValueSource;
use crate::plan::{Plan, Target};
use catalog::key::decimal_text;
use catalog::{KeyType, KeyUsage, KeyValue, ShardId, Table};

/// A sharding key that a statement names.
#[derive(Debug)]
pub struct NamedKey {
    /// The values, unquoted and separated by commas.
    pub text: String,
    /// The key's hash slot, whatever the sharding rule.
    pub slot: u16,
    /// The shard of its rows.
    pub shard: ShardId,
}

impl Plan {
    /// Visits each table with one of its keys, chosen by `random`, or with `None` if it has no constant key.
    pub fn sample_keys(
        &self,
        args: &Args<'_>,
        random: usize,
        mut visit: impl FnMut(&Table, Option<NamedKey>),
    ) {
        if let Plan::Insert(insert) = self {
            let row = random % insert.row_count().max(1);
            let source =
                |at: &Option<usize>| ValueSource::of_value(insert.values(row).get((*at)?)?);
            let sources: Option<Vec<_>> = insert.key.iter().map(source).collect();
            let key = sources.and_then(|sources| named_key(&insert.table, &sources, args));
            visit(
                &insert.table,
                key.filter(|_| !insert.generates_key(row, args)),
            );
        } else if let Plan::Query(query) = self
            && let Target::Keyed { tables, .. } = &query.target
        {
            for keyed in tables {
                let points = keyed.points.as_deref().unwrap_or_default();
                let point = points.get(random % points.len().max(1));
                let key = point.and_then(|point| named_key(&keyed.table, point, args));
                visit(&keyed.table, key);
            }
        }
    }
}

fn named_key(table: &Table, sources: &[ValueSource], args: &Args<'_>) -> Option<NamedKey> {
    let sharding = table.sharding()?;
    let mut key = Vec::new();
    let mut texts = Vec::new();
    for (source, column) in sources.iter().zip(&sharding.key) {
        let value = args
            .key_value(*source, &column.kind, KeyUsage::Store)
            .ok()?;
        texts.push(match (&value, &column.kind) {
            (KeyValue::Null, _) => "NULL".to_string(),
            (KeyValue::Number(n), KeyType::Decimal { scale, .. }) => decimal_text(*n, *scale),
            (KeyValue::Number(n), _) => n.to_string(),
            (KeyValue::Time(time), KeyType::Date) => time.date_text(),
            (KeyValue::Time(time), kind) => time.text(kind.fractional_digits()?),
            (KeyValue::Bytes(bytes), KeyType::Text { .. } | KeyType::Uuid) => {
                // The canonical form may consist of collation weights.
                let written = args.string_of(*source);
                String::from_utf8_lossy(written.as_deref().unwrap_or(bytes)).into_owned()
            }
            (KeyValue::Bytes(bytes), _) => format!("0x{}", hex::encode(bytes)),
        });
        key.push(value);
    }
    Some(NamedKey {
        text: texts.join(","),
        slot: sharding.group.compiled().slot(&key),
        shard: sharding.shard(&key).ok()?,
    })
}
