//! ON DUPLICATE KEY UPDATE that may change the sharding key, or has a subquery. The rows that the new ones
//! may conflict with are gathered, the statement runs on them, and rows move as for an UPDATE of the key.
//!
//! Unless the table has global indexes, those are the rows with the same sharding keys as the new ones.

use super::apply_order::refers;
use super::{StagedEffect, StagedWrite, check_generated};
use crate::Refusal;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::insert::check_on_duplicate;
use crate::plan::{Plan, Planner};
use catalog::{KeyColumn, SameName, Table};
use sql::ident::name_of;
use sql::insert::{Insert, InsertSource, Value, ValueKind};
use sql::{Op, Token, TokenKind, TokenRange};
use std::sync::Arc;

/// The maximum number of new rows whose keys are looked up; beyond it the whole table is fetched.
const ROWS_MAX: usize = 1000;

/// The sources of the sharding key values of each new row; empty unless all are known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upsert(pub(crate) Vec<Vec<(ValueSource, TokenRange)>>);

impl Planner<'_> {
    /// True if duplicates may have to move to other shards, and a staged write can do that.
    pub(in crate::plan) fn moves_duplicates(self, insert: &Insert, table: &Table) -> bool {
        self.can_stage_upsert(insert, table)
            && check_on_duplicate(self, table, insert).is_err()
            && !self.ctx.catalog.tables.values().any(|t| refers(t, table))
    }

    /// True if the upsert can be staged: staging tables generate no ids and have no triggers.
    fn can_stage_upsert(self, insert: &Insert, table: &Table) -> bool {
        let definition = &table.definition;
        let says_more = insert.ignore || insert.returning || self.flags.sets_last_insert_id;
        insert.on_duplicate.is_some()
            && !says_more
            && !definition.columns.iter().any(|c| c.auto_increment)
            && !definition.lacks_primary_key()
            && definition.triggers.is_empty()
    }

    pub(in crate::plan) fn has_subquery_on_duplicate(self, insert: &Insert) -> bool {
        let tokens = self.tokens.get(insert.tail as usize..).unwrap_or_default();
        let tail = Planner { tokens, ..self };
        insert.on_duplicate.is_some() && (tail.has_word(b"SELECT") || tail.has_word(b"TABLE"))
    }

    /// True if the subqueries and foreign keys behave the same in a staged write as on a single server.
    pub(super) fn can_stage_subqueries(self, insert: &Insert, table: &Table) -> bool {
        let is_assigned = |c: &String| insert.on_duplicate.iter().flatten().any(|a| a.is_name(c));
        let mut unique = table.definition.unique_keys.iter();
        let keeps_keys = unique.all(|k| k.partial.is_empty() && !k.columns.iter().any(is_assigned));
        let all = self.ctx.catalog.tables.values();
        let keys = all.flat_map(|t| &t.definition.foreign_keys);
        let mut referring = keys.filter(|k| k.table == table.name);
        self.can_stage_upsert(insert, table)
            && !refers(table, table)
            && referring.all(|k| keeps_keys && !k.referred.iter().any(is_assigned))
            && !self.names.tables.iter().any(|t| t.is_view())
            // A duplicate temporary table would hide error 1093.
            && (self.ctx.flavor.mariadb || !self.may_read(table))
    }

    /// False if the target table is named only once, apart from column qualifiers, and no view is used.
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
        // A subquery on the target table may read any row.
        let has_subquery = self.has_word(b"SELECT") || self.has_word(b"TABLE");
        let needs_all =
            has_subquery && self.may_read(table) || table.indexed_keys().next().is_some();
        let keys = keys(insert, table, &columns).filter(|_| !needs_all);
        let staged = StagedWrite {
            upsert: Some(Upsert(keys.unwrap_or_default())),
            ..StagedWrite::plain(vec![table.clone()], StagedEffect::Changed)
        };
        self.check_reopen(Some(&table.name), why)?;
        let cross_shard = self.staged(self, Vec::new(), None, why.to_string(), staged)?;
        Ok(self.only_staged(cross_shard))
    }
}

fn keys(
    insert: &Insert,
    table: &Table,
    columns: &[&str],
) -> Option<Vec<Vec<(ValueSource, TokenRange)>>> {
    let key = &table.sharding()?.key;
    let of_row = |values: &[Value]| {
        let value = |k: &KeyColumn| {
            let value = values.get(columns.iter().position(|c| c.is_name(&k.name))?)?;
            let source = match value.kind {
                ValueKind::Literal { token, negated } => ValueSource::Literal { token, negated },
                ValueKind::Param(n) => ValueSource::Param(n),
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
