//! The proxy can evaluate most TIMESTAMP keys and calls such as `UNHEX(x)`, but not all: NULL may become the
//! current time, and a local time may not exist. An execution with such a key is staged.

use super::InsertPlan;
use crate::args::Args;
use crate::plan::{Plan, Planner, QueryPlan};
use catalog::KeyType;
use sql::insert::Value;

impl InsertPlan {
    /// The values that `row` gives for sharding key columns.
    pub(super) fn given_keys(&self, row: usize) -> impl Iterator<Item = &Value> {
        let places = self.key.iter().flatten();
        places.filter_map(move |at| self.values(row).get(*at))
    }

    /// Plans the fallback; `None` if no key can need it.
    pub(super) fn plan_key_fallback(&self, planner: Planner<'_>) -> Option<Box<QueryPlan>> {
        // A staged write cannot insert through a view.
        let sharding = self.table.sharding().filter(|_| !self.is_through_view)?;
        let mut columns = sharding.key.iter();
        let mut values = (0..self.row_count()).flat_map(|row| self.given_keys(row));
        let may_need = columns.any(|k| matches!(k.kind, KeyType::Timestamp { .. }))
            || values.any(|v| v.decode_call.is_some());
        match may_need.then(|| planner.staged_insert(&self.insert, &self.table))? {
            Ok(Plan::Query(staged)) => Some(Box::new(staged)),
            _ => None,
        }
    }

    /// The staged plan that replaces this one, if the keys of this execution require it.
    pub fn staged_for_keys(&self, args: &Args<'_>) -> Option<&QueryPlan> {
        let staged = self.key_fallback.as_deref()?;
        // The id is checked separately, so any generated one will do.
        let is_unknown = |row| self.row_key(row, Some(1), args).is_err();
        (0..self.row_count()).any(is_unknown).then_some(staged)
    }
}
