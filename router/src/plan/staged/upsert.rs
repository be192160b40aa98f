//! ON DUPLICATE KEY UPDATE that may give the sharding key another value, or has a subquery. The statement
//! runs on copies of the rows that its own may collide with, and rows move as for an UPDATE of the key.
//!
//! Every unique key has the sharding key in it, so these are the rows with the sharding keys of the new ones.

use super::order::refers;
use super::{ChangeOrder, Staged, StagedEffect, check_generated};
use crate::Refusal;
use crate::analyze::restriction::ComparedKind;
use crate::args::{Args, Source};
use crate::plan::filter::FilterText;
use crate::plan::gather::GatherRoute;
use crate::plan::gather::fetch::TableFetch;
use crate::plan::insert::check_on_duplicate;
use crate::plan::{Plan, Read};
use catalog::{KeyColumn, KeyType, KeyValue, SameName, Table, Use};
use sql::ident::name_of;
use sql::insert::{Insert, InsertSource, Value, ValueKind};
use sql::{Op, Token, TokenKind, TokenRange};
use std::sync::Arc;

/// New rows whose keys are looked up; for more the table is copied.
const ROWS_MAX: usize = 1000;

/// The sharding key of each new row, by the places of its values; none if these are not all known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upsert(Vec<Vec<(Source, TokenRange)>>);

impl Read<'_> {
    /// True if rows may have to move, and can.
    pub(in crate::plan) fn moves_duplicates(self, insert: &Insert, table: &Table) -> bool {
        self.fits_copies(insert, table)
            && check_on_duplicate(self, table, insert).is_err()
            && !self.ctx.catalog.tables.values().any(|t| refers(t, table))
    }

    /// Copies give no ids, and have no triggers.
    fn fits_copies(self, insert: &Insert, table: &Table) -> bool {
        let definition = &table.definition;
        let says_more = insert.ignore || insert.returning || self.traits.sets_last_insert_id;
        insert.on_duplicate.is_some()
            && !says_more
            && !definition.columns.iter().any(|c| c.auto_increment)
            && !definition.lacks_primary_key()
            && definition.triggers.is_empty()
    }

    pub(in crate::plan) fn has_subquery_on_duplicate(self, insert: &Insert) -> bool {
        let tokens = self.tokens.get(insert.tail as usize..).unwrap_or_default();
        let tail = Read { tokens, ..self };
        insert.on_duplicate.is_some() && (tail.has_word(b"SELECT") || tail.has_word(b"TABLE"))
    }

    /// True if its subqueries find on copies what they find on one server, and foreign keys see the same.
    pub(super) fn asks_beside_copies(self, insert: &Insert, table: &Table) -> bool {
        let is_assigned = |c: &String| insert.on_duplicate.iter().flatten().any(|a| a.is_name(c));
        let mut unique = table.definition.unique_keys.iter();
        let keeps_keys = unique.all(|k| k.partial.is_empty() && !k.columns.iter().any(is_assigned));
        let all = self.ctx.catalog.tables.values();
        let keys = all.flat_map(|t| &t.definition.foreign_keys);
        let mut referring = keys.filter(|k| k.table == table.name);
        self.fits_copies(insert, table)
            && !refers(table, table)
            && referring.all(|k| keeps_keys && !k.referred.iter().any(is_assigned))
            && !self.names.tables.iter().any(|t| t.is_view())
            // Error 1093, which a further copy would hide.
            && (self.ctx.flavor.mariadb || !self.may_read(table))
    }

    /// False if the table that is filled is named once, but for qualified columns, and no view is.
    fn may_read(self, table: &Table) -> bool {
        let is_dot = |t: &Token| t.kind == TokenKind::Op(Op::Dot);
        let names_it = |at: &usize| {
            name_of(self.text, self.tokens[*at]).is_some_and(|n| n.is_name(&table.name.table))
                && !self.tokens.get(at + 1).is_some_and(is_dot)
        };
        (0..self.tokens.len()).filter(names_it).count() != 1
            || self.names.tables.iter().any(|t| t.is_view())
    }

    pub(in crate::plan) fn staged_upsert(
        self,
        insert: &Insert,
        table: &Arc<Table>,
        why: &str,
    ) -> Result<Plan, Refusal> {
        let columns: Vec<&str> = match insert.columns.as_deref() {
            None | Some([]) => table.definition.visible().map(|c| &*c.name).collect(),
            Some(named) => named.iter().map(String::as_str).collect(),
        };
        check_generated(table, |column| {
            let assigned = insert.on_duplicate.iter().flatten().map(String::as_str);
            let mut given = columns.iter().copied().chain(assigned);
            given.any(|c| c.is_name(&column.name))
        })?;
        // A subquery of the table may read any row.
        let asks = self.has_word(b"SELECT") || self.has_word(b"TABLE");
        let keys = keys(insert, table, &columns).filter(|_| !(asks && self.may_read(table)));
        let staged = Staged {
            targets: vec![table.clone()],
            effect: StagedEffect::Changed,
            returning: false,
            ignores: false,
            order: ChangeOrder::default(),
            upsert: Some(Upsert(keys.unwrap_or_default())),
            row_by_row: None,
        };
        self.check_opened_once(Some(&table.name), why)?;
        let together = self.staged(self, Vec::new(), None, why.to_string(), staged)?;
        Ok(self.only_staged(together))
    }
}

fn keys(
    insert: &Insert,
    table: &Table,
    columns: &[&str],
) -> Option<Vec<Vec<(Source, TokenRange)>>> {
    let key = &table.sharding()?.key;
    let of_row = |values: &[Value]| {
        let value = |k: &KeyColumn| {
            let value = values.get(columns.iter().position(|c| c.is_name(&k.name))?)?;
            let source = match value.kind {
                ValueKind::Literal { token, negated } => Source::Literal { token, negated },
                ValueKind::Param(n) => Source::Param(n),
                _ => return None,
            };
            Some((
                source,
                TokenRange::new(value.tokens.start, value.tokens.end),
            ))
        };
        key.iter().map(value).collect::<Option<Vec<_>>>()
    };
    match &insert.source {
        InsertSource::Values(rows) if rows.len() <= ROWS_MAX => {
            rows.iter().map(|row| of_row(&row.values)).collect()
        }
        InsertSource::Set(values) => Some(vec![of_row(values)?]),
        _ => None,
    }
}

impl Upsert {
    /// Leaves of the table's copy the rows with the keys of the new ones, if all of these are certain.
    pub(in crate::plan) fn narrow(&self, copies: &mut GatherRoute, table: &Table, args: &Args<'_>) {
        let copied = copies
            .tables
            .iter_mut()
            .find(|c| c.table.name == table.name);
        let (Some(copied), Some(sharding)) = (copied, table.sharding()) else {
            return;
        };
        let of_row = |row: &Vec<(Source, TokenRange)>| {
            let each = sharding
                .key
                .iter()
                .zip(row)
                .map(|(k, v)| equal(k, *v, args));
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

/// What a column stores for a value, and the condition that finds rows which have that.
fn equal(
    column: &KeyColumn,
    (source, tokens): (Source, TokenRange),
    args: &Args<'_>,
) -> Option<(KeyValue, FilterText)> {
    let [stored, compared] =
        [Use::Store, Use::Compare].map(|u| args.key_value(source, &column.kind, u));
    let key = stored
        .ok()
        .filter(|k| *k != KeyValue::Null && compared.is_ok_and(|c| c == *k))?;
    let kind = match column.kind {
        KeyType::Text { .. } => ComparedKind::Text,
        KeyType::Integer { .. } | KeyType::Decimal { .. } => ComparedKind::Number,
        KeyType::Date | KeyType::DateTime { .. } => ComparedKind::Moment,
        KeyType::Bytes { .. } | KeyType::Binary { .. } | KeyType::Uuid => return None,
    };
    let condition = FilterText::equal(&column.name, (source, tokens), kind, args)?;
    Some((key, condition))
}
