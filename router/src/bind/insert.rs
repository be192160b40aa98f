//! Routes one execution of an INSERT: determines the id and the shard of each row.

pub mod global_keys;
mod implicit_defaults;
pub mod split;

use self::global_keys::explicit_id_refusal;
use self::split::{InsertPart, PartSql};
use crate::Refusal;
use crate::bind::args::{Args, ParamRef};
use crate::bind::context::{RouteContext, check_write};
use crate::bind::row_key::check_write_fence;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::insert::{ExplicitIds, constant};
use crate::plan::{InsertPlan, QueryPlan};
use catalog::text::Repertoire;
use catalog::{KeyColumn, KeyType, KeyUsage, KeyValue, SameName, ShardId};
use errors::InsertError;
use smallvec::SmallVec;
use sql::TokenKind;
use sql::insert::ValueKind;

/// The source of a row's AUTO_INCREMENT value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowId {
    /// The table has no such column, or the proxy does not manage it.
    None,
    /// The statement specifies the value.
    Explicit(u64),
    /// The proxy generates the value.
    Generated,
}

impl RowId {
    /// The explicit id, if any.
    pub fn given(&self) -> Option<u64> {
        match self {
            RowId::Explicit(id) => Some(*id),
            _ => None,
        }
    }
}

/// The ids of all rows of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowIds {
    /// One entry per row.
    pub rows: Vec<RowId>,
    /// The number of ids to generate.
    pub generate: u64,
    /// The largest explicit id.
    pub explicit_max: Option<u64>,
}

/// One execution of an INSERT, split by shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InsertRoute {
    /// The statement for each shard, ascending by shard.
    pub parts: Vec<InsertPart>,
    /// Every shard gets the same rows, which are counted once.
    pub replicated: bool,
    /// The insert id for the client, if the shards cannot report it.
    pub insert_id: Option<u64>,
    /// Each row's id follows the columns of RETURNING.
    pub returns_ids: bool,
    /// Some of several rows with generated ids may be duplicates, so the stored ids must be looked up.
    pub may_skip_ids: bool,
}

impl InsertPlan {
    /// Classifies each row's AUTO_INCREMENT value. `zero_is_value` is NO_AUTO_VALUE_ON_ZERO.
    pub fn row_ids(&self, args: &Args<'_>, zero_is_value: bool) -> Result<RowIds, Refusal> {
        let mut out = RowIds {
            rows: Vec::new(),
            generate: 0,
            explicit_max: None,
        };
        for row in 0..self.row_count() {
            let n = self.values(row).len();
            if n != self.width
                && !(n == 0 && self.insert.columns.as_ref().is_none_or(Vec::is_empty))
            {
                return Err(InsertError::ColumnCount { row: row + 1 }.into());
            }
            let id = self.row_id(row, args, zero_is_value)?;
            match id {
                RowId::Generated => out.generate += 1,
                RowId::Explicit(n) => out.explicit_max = Some(out.explicit_max.unwrap_or(0).max(n)),
                RowId::None => {}
            }
            out.rows.push(id);
        }
        Ok(out)
    }

    fn row_id(&self, row: usize, args: &Args<'_>, zero_is_value: bool) -> Result<RowId, Refusal> {
        if self.auto.is_none() {
            return Ok(RowId::None);
        }
        let Some(value) = self.auto_value(row) else {
            return Ok(RowId::Generated);
        };
        let given = match value.kind {
            // A server treats DEFAULT as 0; plans for tables whose ids are unique by their sequence do not.
            ValueKind::Default if zero_is_value => match self.table.sequence_key() {
                Some(_) => {
                    let why = "DEFAULT means 0 under NO_AUTO_VALUE_ON_ZERO";
                    return Err(explicit_id_refusal(&self.table, why));
                }
                None => Some(0),
            },
            ValueKind::Null | ValueKind::Default => return Ok(RowId::Generated),
            ValueKind::Expression => return Err(self.odd_id()),
            ValueKind::Param(n) => match args.params.get(usize::from(n)) {
                Some(ParamRef::Null) | None => return Ok(RowId::Generated),
                Some(ParamRef::Int(v)) => Some(*v),
                Some(ParamRef::Double(d)) if d.fract() == 0.0 => Some(*d as i128),
                Some(ParamRef::Bytes(b) | ParamRef::Decimal(b)) => parse_int(b),
                _ => None,
            },
            ValueKind::Literal { token, negated } => {
                let t = args.tokens.get(token as usize);
                let raw = t.and_then(|t| args.text.get(t.range())).unwrap_or_default();
                let v = match t.map(|t| t.kind) {
                    Some(TokenKind::Int) => parse_int(raw),
                    Some(TokenKind::Str) => raw.get(1..raw.len() - 1).and_then(parse_int),
                    _ => None,
                };
                v.map(|v| if negated { -v } else { v })
            }
        };
        match given {
            None => Err(self.odd_id()),
            Some(0) if !zero_is_value => Ok(RowId::Generated),
            Some(n) => Ok(RowId::Explicit(u64::try_from(n).unwrap_or(0))),
        }
    }

    /// True if a row's sharding key contains a generated id.
    pub(super) fn generates_key(&self, row: usize, args: &Args<'_>) -> bool {
        self.key_is_id() && matches!(self.row_id(row, args, false), Ok(RowId::Generated))
    }

    fn odd_id(&self) -> Refusal {
        let auto = self.table.auto_increment.as_ref();
        InsertError::UnsupportedIdValue {
            column: auto.map_or_else(String::new, |a| a.column.clone()),
            table: self.table.name.to_string(),
        }
        .into()
    }

    /// Finds each row's shard and builds each shard's statement. `generated` holds the generated ids in row
    /// order.
    pub fn route(
        &self,
        cx: &RouteContext<'_>,
        ids: &RowIds,
        generated: &[u64],
    ) -> Result<InsertRoute, Refusal> {
        let placed = self.place(cx, ids, generated)?;
        if placed.len() > 1 {
            check_write(self.flags, cx.session)?;
        }
        let replicated = self.table.sharding().is_none();
        let is_alone = placed.len() == 1;
        let part = |(shard, rows): (ShardId, Vec<usize>)| {
            let named = replicated || !self.lists_no_columns();
            let unchanged = named && ids.generate == 0 && (replicated || is_alone);
            let sql = if unchanged {
                PartSql::AsSent
            } else {
                self.split(cx, ids, generated, &rows)
            };
            InsertPart { shard, rows, sql }
        };
        let parts = placed.into_iter().map(part).collect();
        // For one row the shard reports the id itself; for several it would report the last.
        let insert_id = generated
            .first()
            .copied()
            .or_else(|| ids.rows.last()?.given());
        Ok(InsertRoute {
            parts,
            replicated,
            insert_id: insert_id.filter(|_| self.row_count() > 1),
            returns_ids: self.returns_ids(ids),
            may_skip_ids: self.may_discard_ids(ids)
                && self.row_count() > 1
                && !self.flags.writes_user_variables
                && !self.flags.stored_code,
        })
    }

    /// True if only the ids of the returned rows show which of them are new.
    pub(super) fn returns_ids(&self, ids: &RowIds) -> bool {
        self.insert.returning && self.may_discard_ids(ids)
    }

    fn may_discard_ids(&self, ids: &RowIds) -> bool {
        (self.insert.ignore || self.insert.on_duplicate.is_some()) && ids.generate > 0
    }

    /// Evaluates the sharding keys of all rows, to record the strings whose shards are not known yet.
    pub fn note_text_keys(&self, args: &Args<'_>) {
        let is_asked = |k: &KeyColumn| {
            matches!(&k.kind, KeyType::Text { rule, collation, .. }
                if rule.fold_ascii || Repertoire::of(collation) == Repertoire::Other)
                || matches!(k.kind, KeyType::Timestamp { .. })
        };
        let key = self.table.sharding().map_or(&[][..], |s| &s.key);
        for (k, at) in self.key.iter().enumerate() {
            if key.get(k).is_some_and(is_asked) {
                (0..self.row_count()).for_each(|row| drop(self.key_value(row, k, *at, None, args)));
            }
        }
    }

    /// Groups the row indexes by shard, ascending by shard.
    pub(super) fn place(
        &self,
        cx: &RouteContext<'_>,
        ids: &RowIds,
        generated: &[u64],
    ) -> Result<SmallVec<[(ShardId, Vec<usize>); 4]>, Refusal> {
        let args = &cx.args;
        let mut shards: SmallVec<[(ShardId, Vec<usize>); 4]> = SmallVec::new();
        let Some(sharding) = self.table.sharding() else {
            let rows: Vec<usize> = (0..self.row_count()).collect();
            shards.extend(cx.catalog.shards.keys().map(|s| (*s, rows.clone())));
            return Ok(shards);
        };
        let mut next = generated.iter().copied();
        for row in 0..self.row_count() {
            let id = match ids.rows.get(row) {
                Some(RowId::Generated) => next.next(),
                _ => None,
            };
            let key = self.row_key(row, id, args)?;
            let shard = sharding.shard(&key).map_err(|_| {
                let values = self.key.iter().map(|at| self.show(row, *at, args));
                InsertError::NoPartition {
                    table: self.table.name.to_string(),
                    values: values.collect(),
                }
            })?;
            check_write_fence(&self.table, &key)?;
            match shards.iter_mut().find(|(s, _)| *s == shard) {
                Some((_, rows)) => rows.push(row),
                None => shards.push((shard, vec![row])),
            }
        }
        shards.sort_by_key(|(s, _)| *s);
        Ok(shards)
    }

    /// The sharding key of a row; `generated` is its generated id, if any.
    pub(super) fn row_key(
        &self,
        row: usize,
        generated: Option<u64>,
        args: &Args<'_>,
    ) -> Result<SmallVec<[KeyValue; 2]>, Refusal> {
        let columns = self.key.iter().enumerate();
        columns
            .map(|(k, at)| self.key_value(row, k, *at, generated, args))
            .collect()
    }

    fn key_value(
        &self,
        row: usize,
        key_part: usize,
        at: Option<usize>,
        generated: Option<u64>,
        args: &Args<'_>,
    ) -> Result<KeyValue, Refusal> {
        let sharding = self.table.sharding().map(|s| &s.key[key_part]);
        let Some(column) = sharding else {
            return Ok(KeyValue::Null);
        };
        let is_auto = self
            .table
            .auto_increment
            .as_ref()
            .is_some_and(|a| a.column.is_name(&column.name));
        if let Some(id) = generated.filter(|_| is_auto) {
            return Ok(KeyValue::Number(id.into()));
        }
        let value = at.and_then(|i| self.values(row).get(i));
        let names = || (column.name.clone(), self.table.name.to_string());
        let Some(value) = value.filter(|v| v.kind != ValueKind::Default) else {
            return self.default_value(column, args).ok_or_else(|| {
                let (column, table) = names();
                InsertError::KeyDefault { column, table }.into()
            });
        };
        let Some(source) = ValueSource::of_value(value) else {
            let (column, table) = names();
            return Err(InsertError::KeyExpression { column, table }.into());
        };
        let value = args.key_value(source, &column.kind, KeyUsage::Store);
        let why = match value.and_then(|value| self.stored(value, column, args)) {
            Ok(value) => return Ok(value),
            Err(why) => why.0,
        };
        let (column, table) = names();
        let value = args.show(source);
        Err(InsertError::InvalidKeyValue {
            value,
            column,
            table,
            why,
        }
        .into())
    }

    /// The value stored in an omitted sharding key column: its default, if that is a constant.
    fn default_value(&self, key: &KeyColumn, of: &Args<'_>) -> Option<KeyValue> {
        let column = self.table.definition.column(&key.name)?;
        // The default was read in an unknown time zone, and NULL may become the current time.
        if matches!(key.kind, KeyType::Timestamp { .. }) {
            return None;
        }
        let Some(text) = column.default.as_deref() else {
            return column.nullable.then_some(KeyValue::Null);
        };
        let (lexed, source) = constant(text)?;
        let args = of.for_stored_text(text, &lexed.tokens);
        args.key_value(source, &key.kind, KeyUsage::Store).ok()
    }

    fn show(&self, row: usize, at: Option<usize>, args: &Args<'_>) -> String {
        let value = at.and_then(|i| self.values(row).get(i));
        args.show(
            value
                .and_then(ValueSource::of_value)
                .unwrap_or(ValueSource::Null),
        )
    }

    /// The staged plan that replaces this one, if the keys of this execution require it.
    pub fn staged_for_keys(&self, args: &Args<'_>) -> Option<&QueryPlan> {
        let staged = self.key_fallback.as_deref()?;
        // The id is checked separately, so any generated one will do.
        let is_unknown = |row| self.row_key(row, Some(1), args).is_err();
        (0..self.row_count()).any(is_unknown).then_some(staged)
    }

    /// The staged plan that replaces this one, if the values of this execution require it.
    pub fn staged_for_nulls(&self, cx: &RouteContext<'_>, ids: &RowIds) -> Option<&QueryPlan> {
        let nulls = self.nulls.as_ref()?;
        let is_null = |n: &u16| matches!(cx.args.params.get(usize::from(*n)), Some(ParamRef::Null));
        let has_some = nulls.params.as_ref().is_none_or(|p| p.iter().any(is_null));
        (has_some && self.may_isolate_row(cx, ids)).then_some(&nulls.staged)
    }

    /// True if a shard may receive exactly one row. No ids are generated to find out, because that would
    /// leave a gap before the ids of the staged rows.
    fn may_isolate_row(&self, cx: &RouteContext<'_>, ids: &RowIds) -> bool {
        if ids.generate > 0 && self.key_is_id() {
            return true;
        }
        // An unroutable value may be a NULL that becomes a sharding key.
        let placed = self.place(cx, ids, &[]).ok();
        placed.is_none_or(|parts| parts.iter().any(|(_, rows)| rows.len() == 1))
    }
}

fn parse_int(raw: &[u8]) -> Option<i128> {
    std::str::from_utf8(raw).ok()?.parse().ok()
}

impl ExplicitIds {
    /// True if every row of this execution has a positive id, so `LAST_INSERT_ID()` is unchanged and need not
    /// be queried.
    pub fn preserve_last_insert_id(&self, args: &Args<'_>) -> bool {
        let is_given = |kind: &ValueKind| match *kind {
            ValueKind::Param(n) => {
                matches!(args.params.get(usize::from(n)), Some(ParamRef::Int(1..)))
            }
            ValueKind::Literal { token, negated } => {
                let token = args.tokens.get(token as usize);
                let number = token.filter(|t| t.kind == TokenKind::Int && !negated);
                let digits = number.and_then(|t| args.text.get(t.range()));
                digits.is_some_and(|d| d.iter().any(|d| *d != b'0'))
            }
            ValueKind::Null | ValueKind::Default | ValueKind::Expression => false,
        };
        !self.0.is_empty() && self.0.iter().all(is_given)
    }
}
