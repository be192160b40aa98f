//! Without STRICT_TRANS_TABLES, NULL for a NOT NULL column is an error in a single-row INSERT, but becomes
//! the implicit default in a multi-row INSERT. A shard may receive just one of several rows, so such
//! statements are staged.

use super::InsertPlan;
use crate::parse::tokens::is_word;
use crate::plan::{Plan, Planner, QueryPlan};
use catalog::definition::Column;
use sql::TokenKind;
use sql::insert::{Value, ValueKind};

/// The fallback plan for NULL values in NOT NULL columns.
#[derive(Debug, Clone)]
pub(crate) struct NullFallback {
    /// The parameters that supply those values; `None` if the text itself has a NULL.
    pub(crate) params: Option<Vec<u16>>,
    pub(crate) staged: QueryPlan,
}

impl InsertPlan {
    /// Plans the fallback; `None` if no value can be NULL, or if that would make no difference.
    pub(super) fn nulls(&self, planner: Planner<'_>) -> Option<Box<NullFallback>> {
        let differs = planner.ctx.mode.non_strict && !self.insert.ignore && self.row_count() > 1;
        // A trigger may replace the NULL.
        if !differs
            || self.table.sharding().is_none()
            || self.table.definition.has_before_insert_trigger()
        {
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
        let says_null = values.clone().any(|v| says_null(planner, v));
        if !says_null && params.is_empty() {
            return None;
        }
        let Ok(Plan::Query(staged)) = planner.staged_insert(&self.insert, &self.table) else {
            return None;
        };
        let params = (!says_null).then_some(params);
        Some(Box::new(NullFallback { params, staged }))
    }
}

/// True for NULL, and for an expression that contains NULL or a user variable.
fn says_null(planner: Planner<'_>, value: &Value) -> bool {
    let tokens = planner
        .tokens
        .get(value.tokens.start as usize..value.tokens.end as usize);
    tokens.unwrap_or_default().iter().any(|t| {
        let is = |word| is_word(planner.text, *t, word);
        t.kind == TokenKind::UserVar || is(b"NULL") || is(b"NULLIF")
    }) || value.kind == ValueKind::Null
}
