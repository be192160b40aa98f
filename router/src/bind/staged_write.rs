//! Binds staged writes, and writes that track global keys.

use crate::analyze::predicate_pushdown::ComparedKind;
use crate::bind::args::Args;
use crate::bind::args::time_zone::SessionZone;
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::gather::GatherRoute;
use crate::bind::gather::fetch::TableFetch;
use crate::bind::insert_select::InsertSelectRoute;
use crate::bind::node::{Node, Properties, Steps};
use crate::bind::operator::Operator;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::staged_write::{
    AssignedId, SelfUpdate, StagedEffect, StagedWrite, TrackedChange, Upsert,
};
use crate::plan::select::strategy::Strategy;
use catalog::{
    Catalog, KeyColumn, KeyType, KeyUsage, KeyValue, Placement, ShardId, Table, TableName,
};
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

/// A staged write with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageRoute {
    /// The gather that fills the temporary tables.
    pub gather: GatherRoute,
    /// How the changes are applied.
    pub staged: StagedWrite,
}

impl StageRoute {
    /// The staged write, or the operator that is preferred to it.
    pub(super) fn operator(
        gather: GatherRoute,
        mut staged: StagedWrite,
        cx: &RouteContext<'_>,
    ) -> Operator {
        if let StagedEffect::Added(added) = &mut staged.effect {
            added.reads_unlocked &= cx.session.no_gap_locks;
        }
        let stage = Self { gather, staged };
        match InsertSelectRoute::of(&stage, cx) {
            Some(route) => Operator::InsertSelect(Box::new(route)),
            None => Operator::Stage(Box::new(stage)),
        }
    }

    /// This route, fetching all rows of the target tables: any row may conflict with a changed one.
    pub fn with_whole_targets(&self) -> Self {
        let mut whole = self.clone();
        whole.gather.leading = None;
        for copied in &mut whole.gather.tables {
            let mut targets = self.staged.targets.iter();
            let Some(table) = targets.find(|t| t.name == copied.table.name) else {
                continue;
            };
            copied.fetch_all_rows();
            if let Some(sharding) = table.sharding() {
                copied.shards = sharding.shards().into();
            }
        }
        whole
    }

    /// A shard that has all the statement's tables, so that it can be prepared there.
    pub(crate) fn shard_to_prepare_on(&self, catalog: &Catalog) -> Option<ShardId> {
        let copied = self.gather.tables.iter().map(|c| &c.table.name);
        let names: Vec<&TableName> = copied
            .chain(self.staged.targets.iter().map(|t| &t.name))
            .collect();
        let has = |shard: &ShardId, name: &TableName| {
            let table = catalog.tables.get(name);
            table.is_some_and(|t| match &t.placement {
                Placement::Single(s) | Placement::View(s) => s == shard,
                Placement::Reference => true,
                Placement::Sharded(s) => s.shards().contains(shard),
            })
        };
        // The statement's sequences are on the gather shard.
        let mut shards = [&self.gather.gather_shard]
            .into_iter()
            .chain(catalog.shards.keys());
        shards
            .find(|s| names.iter().all(|n| has(s, n)))
            .copied()
            .or(Some(self.gather.gather_shard))
    }
}

impl TrackedChange {
    /// The row count of LIMIT, if the statement has one.
    pub fn limit(&self, args: &Args<'_>) -> Option<u64> {
        Some(args.count(self.limit?).unwrap_or(0))
    }

    /// The locking read of the tracked columns of the first `rows` rows that the statement matches, and the
    /// indexes of its parameters.
    pub fn select(&self, args: &Args<'_>, rows: u64) -> (Vec<u8>, Vec<u16>) {
        let part = |range: TokenRange| {
            if range.is_empty() {
                Vec::new()
            } else {
                excerpt(args.text, args.tokens, range).into_owned()
            }
        };
        let text = [
            format!("SELECT {} FROM ", self.keys.select_list("")).into_bytes(),
            part(self.table),
            b" ".to_vec(),
            part(self.condition),
            format!(" LIMIT {rows} FOR UPDATE").into_bytes(),
        ];
        let params_before = |end: u32| {
            let tokens = args.tokens.iter().take(end as usize);
            tokens.filter(|t| t.kind == TokenKind::Param).count() as u16
        };
        let params = params_before(self.condition.start)..params_before(self.condition.end);
        (text.concat(), params.collect())
    }
}

impl SelfUpdate {
    /// A query on the staging table that returns a row if both references to it match one row.
    pub fn overlap_query(&self, args: &Args<'_>) -> FilterText {
        self.overlap.render(args)
    }
}

impl AssignedId {
    /// The id, unless the row has it already or the column cannot hold it.
    pub fn new_id(&self, args: &Args<'_>) -> Option<u64> {
        let max = self.table.auto_increment.as_ref()?.max.into();
        let kind = KeyType::Integer { min: 0, max };
        let value = |source| args.key_value(source, &kind, KeyUsage::Store).ok();
        match (value(self.value)?, &self.selected[..]) {
            (id, [own]) if value(*own).as_ref() == Some(&id) => None,
            (KeyValue::Number(id), _) => u64::try_from(id).ok(),
            _ => None,
        }
    }
}

impl Upsert {
    /// Restricts the fetch of `table` to the sharding keys of the new rows, if all of them are known.
    pub(super) fn narrow(&self, gather: &mut GatherRoute, table: &Table, args: &Args<'_>) {
        let copied = gather
            .tables
            .iter_mut()
            .find(|c| c.table.name == table.name);
        let (Some(copied), Some(sharding)) = (copied, table.sharding()) else {
            return;
        };
        let of_row = |row: &Vec<(ValueSource, TokenRange)>| {
            let each = sharding
                .key
                .iter()
                .zip(row)
                .map(|(column, (source, tokens))| equal(column, *source, *tokens, args));
            let (key, conditions): (Vec<_>, Vec<_>) = each.collect::<Option<_>>()?;
            Some((
                sharding.shard(&key).ok()?,
                FilterText::joined(conditions, " AND ")?,
            ))
        };
        let rows: Option<(Vec<_>, Vec<_>)> = self.0.iter().map(of_row).collect();
        let (shards, conditions) = rows.unwrap_or_default();
        if let Some(filter) = FilterText::joined(conditions, " OR ") {
            copied.shards.retain(|s| shards.contains(s));
            copied.fetches = vec![TableFetch {
                filter: Some(filter),
                ..TableFetch::default()
            }];
        }
    }
}

/// The key that `column` stores for a value, and the condition that matches rows with that key.
fn equal(
    column: &KeyColumn,
    source: ValueSource,
    tokens: TokenRange,
    args: &Args<'_>,
) -> Option<(KeyValue, FilterText)> {
    let [stored, compared] =
        [KeyUsage::Store, KeyUsage::Compare].map(|u| args.key_value(source, &column.kind, u));
    let key = stored
        .ok()
        .filter(|k| *k != KeyValue::Null && compared.is_ok_and(|c| c == *k))?;
    let kind = match column.kind {
        KeyType::Text { .. } => ComparedKind::Text,
        KeyType::Integer { .. } | KeyType::Decimal { .. } => ComparedKind::Number,
        KeyType::Date | KeyType::DateTime { .. } => ComparedKind::DateTime,
        // The condition is evaluated in UTC.
        KeyType::Timestamp { .. } if args.context.zone == SessionZone::UTC => {
            ComparedKind::DateTime
        }
        KeyType::Timestamp { .. } => return None,
        KeyType::Bytes { .. } | KeyType::Binary { .. } | KeyType::Uuid => return None,
    };
    let condition = FilterText::equal(&column.name, source, tokens, kind, args)?;
    Some((key, condition))
}

impl Node for StageRoute {
    fn properties(&self) -> Properties<'_> {
        let is_partitioned = self.gather.partitioning.is_some();
        Properties {
            name: if is_partitioned {
                "repartitioned write"
            } else {
                "staged write"
            },
            strategy: is_partitioned.then_some(Strategy::Repartition),
            steps: Steps::Internal,
            ..self.gather.properties()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        self.gather.describe(out);
        let names = Vec::from_iter(self.staged.targets.iter().map(|t| t.name.to_string()));
        let what = match self.staged.effect {
            StagedEffect::Changed => "changes to the temporary tables are applied to",
            StagedEffect::Added(_) => "new rows in the temporary table are inserted into",
        };
        out.put("effect", format!("{what} {}", names.join(", ")));
    }
}
