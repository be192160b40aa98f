//! Without STRICT_TRANS_TABLES, NULL for a NOT NULL column is an error in an INSERT of one row, and becomes a
//! default in one of several. A shard may get one row of several, so such rows go by way of a stand-in.

use super::{InsertPlan, RowIds};
use crate::args::ParamRef;
use crate::plan::{Forward, Plan, Read, RouteContext};
use crate::traits::is_word;
use catalog::definition::Column;
use sql::TokenKind;
use sql::insert::{Value, ValueKind};

/// What to do where values for NOT NULL columns are NULL.
#[derive(Debug, Clone)]
pub(super) struct Nulls {
    /// Parameters that these values are; `None` if one says NULL itself.
    params: Option<Vec<u16>>,
    staged: Forward,
}

impl InsertPlan {
    /// `None` if no value looks like NULL, or that would make no difference.
    pub(super) fn nulls(&self, read: Read<'_>) -> Option<Box<Nulls>> {
        let differs = read.ctx.mode.lenient && !self.insert.ignore && self.row_count() > 1;
        // A trigger may put something else in its place.
        if !differs || self.table.sharding().is_none() || self.table.definition.sees_new_rows() {
            return None;
        }
        let definition = &self.table.definition;
        let columns: Vec<Option<&Column>> = match self.insert.columns.as_deref() {
            None | Some([]) => definition.visible().map(Some).collect(),
            Some(names) => names.iter().map(|n| definition.column(n)).collect(),
        };
        let refuses = |c: &Column| !c.nullable && !c.auto_increment;
        let rows = self
            .rows()
            .iter()
            .flat_map(|row| row.values.iter().zip(&columns));
        let values = rows.filter(|(_, c)| c.is_some_and(refuses)).map(|(v, _)| v);
        let param = |v: &Value| match v.kind {
            ValueKind::Param(n) => Some(n),
            _ => None,
        };
        let params: Vec<u16> = values.clone().filter_map(param).collect();
        let says_null = values.clone().any(|v| says_null(read, v));
        if !says_null && params.is_empty() {
            return None;
        }
        let Ok(Plan::Forward(staged)) = read.staged_insert(&self.insert, &self.table) else {
            return None;
        };
        let params = (!says_null).then_some(params);
        Some(Box::new(Nulls { params, staged }))
    }

    /// The plan to run in the place of this one, with the values of an execution.
    pub fn staged_for_nulls(&self, cx: &RouteContext<'_>, ids: &RowIds) -> Option<&Forward> {
        let nulls = self.nulls.as_ref()?;
        let is_null = |n: &u16| matches!(cx.args.params.get(usize::from(*n)), Some(ParamRef::Null));
        let has_some = nulls.params.as_ref().is_none_or(|p| p.iter().any(is_null));
        (has_some && self.may_leave_row_alone(cx, ids)).then_some(&nulls.staged)
    }

    /// No ids are drawn to find that out: those of the stand-in's rows would follow behind a gap.
    fn may_leave_row_alone(&self, cx: &RouteContext<'_>, ids: &RowIds) -> bool {
        let id = self
            .table
            .auto_increment
            .as_ref()
            .zip(self.table.sharding());
        if ids.generate > 0 && id.is_some_and(|(id, s)| s.key_index(&id.column).is_some()) {
            return true;
        }
        // What cannot be placed may be a NULL that becomes a key.
        let placed = self.place(cx, ids, &[]).ok();
        placed.is_none_or(|parts| parts.iter().any(|(_, rows)| rows.len() == 1))
    }
}

/// True for NULL, and for an expression with it or with a user variable.
fn says_null(read: Read<'_>, value: &Value) -> bool {
    let tokens = read
        .tokens
        .get(value.tokens.start as usize..value.tokens.end as usize);
    tokens.unwrap_or_default().iter().any(|t| {
        let is = |word| is_word(read.text, *t, word);
        t.kind == TokenKind::UserVar || is(b"NULL") || is(b"NULLIF")
    }) || value.kind == ValueKind::Null
}
