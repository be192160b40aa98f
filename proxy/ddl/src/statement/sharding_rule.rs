//! The sharding rule of a new table.

use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use catalog::TableName;
use catalog::temporal::DateTime;
use errors::{DdlError, RuleObstacle};
use schema::partition::interval;
use sql::cursor::Cursor;
use sql::ddl::CreateTable;
use sql::mode::CLAUSE_VERSION;
use sql::shard_by::{Rule, ShardBy, parse_rule};
use sql::{LexMode, Lexed};

/// Returns the current time in UTC, by which partitions are due.
pub fn utc_now() -> Option<DateTime> {
    let millis = i64::try_from(meta_client::clock::now_ms()).ok()?;
    DateTime::from_epoch_micros(millis.checked_mul(1_000)?)
}

/// The error for a sharding rule that is not valid for the table.
pub(crate) fn invalid_rule(table: &TableName, why: RuleObstacle) -> DdlFailure {
    let table = table.to_string();
    DdlError::InvalidShardingRule { table, why }.into()
}

/// Parses the text of a table's rule.
pub(crate) fn parse_clause(
    cx: &DdlContext<'_>,
    table: &TableName,
    clause: &str,
) -> DdlResult<Rule> {
    let unparsable = |why: String| invalid_rule(table, RuleObstacle::Rule { why });
    let text = clause.as_bytes();
    let mode = LexMode::default();
    let lexed = Lexed::new(text, mode, cx.flavor()).map_err(|e| unparsable(e.to_string()))?;
    parse_rule(&mut Cursor::new(text, &lexed.tokens, mode)).map_err(|e| unparsable(e.to_string()))
}

/// Returns the sharding rule from the statement, or else the pending rule from the catalog. A pending rule
/// takes precedence over the clause that a dump recorded for the old table.
pub(super) fn rule_for(
    cx: &DdlContext<'_>,
    table: &CreateTable,
    name: &TableName,
    text: &[u8],
) -> DdlResult<Option<Rule>> {
    let before = table.clause.as_ref().and_then(|c| text.get(..c.start));
    let dumped = format!("/*!{CLAUSE_VERSION}");
    let is_dumped = before.is_some_and(|b| b.trim_ascii_end().ends_with(dumped.as_bytes()));
    let rule = match &table.rule {
        Some(rule) if !is_dumped => Some(rule.clone()),
        own => pending_rule(cx, name)?.or_else(|| own.clone()),
    };
    let (Some(rule), Some(now)) = (&rule, utc_now()) else {
        return Ok(rule);
    };
    let catalog = cx.catalog();
    interval::check_shards(&catalog, rule)?;
    Ok(Some(interval::with_due_partitions(
        &catalog,
        rule.clone(),
        now,
    )))
}

/// Returns the rule that CREATE SHARDING RULE has declared for a name. Migrations create tables in any order,
/// so if the table of its WITH is only declared, the rule gets the shards that this one will have.
pub(super) fn pending_rule(cx: &DdlContext<'_>, name: &TableName) -> DdlResult<Option<Rule>> {
    let catalog = cx.catalog();
    let declared_for = |name: &TableName| {
        let pending = catalog.rules.get(name);
        pending
            .map(|pending| parse_clause(cx, name, &pending.clause))
            .transpose()
    };
    let Some(mut rule) = declared_for(name)? else {
        return Ok(None);
    };
    let mut model = name.clone();
    // The limit ends a cycle of declarations.
    for _ in 0..catalog.rules.len() {
        let Some(with) = &mut rule.with else {
            break;
        };
        let database = with.database.get_or_insert(model.database).clone();
        model = TableName::new(database, &with.name);
        let Some(declared) = declared_for(&model)?.filter(|_| !catalog.tables.contains_key(&model))
        else {
            break;
        };
        match (&mut rule.by, declared.by) {
            (ShardBy::Hash { shards: own, .. }, ShardBy::Hash { shards, .. }) => *own = shards,
            _ => break,
        }
        rule.with = declared.with;
    }
    Ok(Some(rule))
}
