//! Binds FOR UPDATE on reference tables: the shards, and the statements that lock rows by key.

use crate::Refusal;
use crate::bind::args::Args;
use crate::bind::context::{RouteContext, check_write};
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::node::{Node, Properties, Steps};
use crate::bind::operator::Operator;
use crate::bind::scatter::ScatterEffect;
use crate::plan::locking::key_literals::KEYS_PER_CONDITION_MAX;
use crate::plan::locking::key_locks::{KeyLockTable, KeyLocks};
use crate::plan::locking::reference_locks::{DirectLockPlan, Repeatability};
use crate::plan::select::gather::NO_LIMIT;
use crate::plan::select::strategy::Strategy;
use crate::plan::{QueryPlan, Shards};
use errors::ReadError;

/// The queries that lock reference rows by primary key, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLockRoute {
    /// The shards that run the statement itself.
    pub shards: Shards,
    /// Both key queries return one column per table, with the row's key literals; empty if the table has no
    /// row.
    pub tables: Vec<KeyLockTable>,
    /// The text after FROM in both key queries, in the client's character set.
    pub(crate) from: FilterText,
    lock_clause: Vec<u8>,
}

impl KeyLocks {
    pub(crate) fn route(&self, shards: Shards, args: &Args<'_>) -> KeyLockRoute {
        let mut from = FilterText::plain("");
        from.push_clauses(self.from, self.conditions, args);
        KeyLockRoute {
            shards,
            tables: self.tables.clone(),
            from,
            lock_clause: self.lock.words(args.text, args.tokens),
        }
    }
}

impl KeyLockRoute {
    /// The indexes of the statement's parameters that both key queries use.
    pub fn params(&self) -> &[u16] {
        &self.from.params
    }

    /// A non-locking query for the keys of some rows that the statement will probably lock.
    pub fn expected_keys_query(&self) -> Vec<u8> {
        self.query("", format!("LIMIT {KEYS_PER_CONDITION_MAX}").as_bytes())
    }

    /// A query for the keys of all rows that match the statement's conditions, with its locking clause.
    pub fn used_keys_query(&self) -> Vec<u8> {
        // With only the key selected, a server would scan and lock the whole index of a small table.
        let references = self.tables.iter().filter(|t| t.is_reference);
        let all_columns = String::from_iter(references.map(|t| format!(", {}.*", t.alias)));
        self.query(
            &all_columns,
            &[NO_LIMIT.as_bytes(), b" ", &self.lock_clause].concat(),
        )
    }

    fn query(&self, more_items: &str, tail: &[u8]) -> Vec<u8> {
        let keys = Vec::from_iter(self.tables.iter().map(|t| &*t.key.expression)).join(", ");
        let head = format!("SELECT {keys}{more_items} FROM ");
        [head.as_bytes(), &self.from.text, tail].concat()
    }

    /// A UTF-8 query that locks the given rows of `table`, or all of its rows if `rows` is `None`.
    pub fn lock_query(&self, table: &KeyLockTable, rows: Option<&[String]>) -> Vec<u8> {
        let tail = match rows {
            Some(rows) => format!("WHERE {} LIMIT {}", table.key.any_of(rows), rows.len()),
            None => NO_LIMIT.to_string(),
        };
        let name = table.name.quoted();
        let alias = &table.alias;
        let select = format!("SELECT * FROM {name} AS {alias} FORCE INDEX (PRIMARY) {tail} ");
        [select.as_bytes(), &self.lock_clause].concat()
    }
}

impl DirectLockPlan {
    /// Returns `None` if the statement must run as a gather, or fail with the gather's refusal.
    fn route(&self, cx: &RouteContext<'_>, may_gather: bool) -> Option<Operator> {
        let has_select_limit = cx.session.select_limit.is_some();
        let is_repeatable = match self.repeatability {
            Repeatability::Always => !has_select_limit,
            Repeatability::WithGapLocks => !has_select_limit && !cx.session.no_gap_locks,
            Repeatability::Uncertain => false,
        };
        let everywhere = || Operator::scatter(cx.catalog.shard_ids().into(), ScatterEffect::Lock);
        if is_repeatable && self.is_reference_only {
            return Some(everywhere());
        }
        let shards = match self.on_shards.route(cx) {
            Ok(Operator::One(shard)) if is_repeatable || !may_gather => Some([shard][..].into()),
            Ok(Operator::Scatter(route)) if !may_gather && route.effect == ScatterEffect::Read => {
                Some(route.shards)
            }
            _ => None,
        };
        if let Some((keys, shards)) = self.by_keys.as_ref().zip(shards) {
            return Some(Operator::LockByKeys(Box::new(keys.route(shards, &cx.args))));
        }
        let is_limited = self.has_limit || has_select_limit;
        (self.is_reference_only && !may_gather && !is_limited).then(everywhere)
    }
}

impl QueryPlan {
    /// The operator for a FOR UPDATE on reference tables, if this execution needs no gather.
    pub(crate) fn direct_lock_operator(
        &self,
        cx: &RouteContext<'_>,
    ) -> Option<Result<Operator, Refusal>> {
        let cross_shard = self.cross_shard.as_ref()?;
        let may_gather = cross_shard.gather.is_ok() && cx.session.choice.allows(Strategy::Gather);
        let direct_locks = cross_shard.direct_locks.as_ref()?;
        if cx.session.cursor {
            return Some(Err(ReadError::Cursor.into()));
        }
        let operator = direct_locks.route(cx, may_gather)?;
        Some(check_write(self.flags, cx.session).map(|()| operator))
    }
}

impl Node for KeyLockRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "lock by primary key",
            shards: &self.shards,
            steps: Steps::Internal,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let locked = "the reference table rows that it uses, on every shard";
        out.put("locks", locked);
    }
}
