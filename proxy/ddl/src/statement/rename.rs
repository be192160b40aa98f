//! RENAME TABLE, and the ALTER TABLE that only renames.

use super::drop::shard_of_sequence;
use super::sharding_rule::pending_rule;
use super::{shards_with_table, table_exists};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::shard_statement::DdlAccount;
use crate::text::DdlText;
use catalog::{FunctionKind, Placement, Table, TableName};
use router::plan::ddl::rename::Renames;
use sql::ObjectName;
use sql::shard_by::ShardBy;

pub(super) async fn run(
    cx: &DdlContext<'_>,
    pairs: &[(ObjectName, ObjectName)],
    if_exists: bool,
    text: DdlText<'_>,
) -> DdlResult {
    let named = pairs
        .iter()
        .map(|(from, to)| Ok((cx.full_name(from)?, cx.full_name(to)?)));
    let named: Vec<(TableName, TableName)> = named.collect::<DdlResult<_>>()?;
    if let [(from, to)] = &named[..]
        && cx.find(from).or(cx.find(to)).is_none()
        && from.database == to.database
        && let Some(shard) = shard_of_sequence(cx, from).await?
    {
        let reservation = Reservation::take(cx, vec![from.clone(), to.clone()], &[shard]).await?;
        let plan = reservation.planner().on_one_shard(
            reservation.scope.clone(),
            &text.sql(),
            DdlAccount::User,
        );
        return reservation.run(cx, &text.sql(), &plan).await;
    }
    let renames = Renames::of(&cx.catalog(), named, if_exists)?;
    renames
        .missing
        .iter()
        .for_each(|missing| cx.report().note(missing.clone()));
    if renames.pairs.is_empty() {
        return Ok(());
    }
    run_job(cx, &renames, text).await
}

pub(super) async fn alter_name(
    cx: &DdlContext<'_>,
    table: &Table,
    to: TableName,
    text: DdlText<'_>,
) -> DdlResult {
    // The table's shards cannot detect a table of that name on another shard.
    if cx.find(&to).is_some_and(|other| other.id != table.id) {
        return Err(table_exists(&to).into());
    }
    let renames = Renames {
        pairs: vec![(table.name.clone(), to.clone())],
        placements: vec![(to, table.placement.clone())],
        shards: cx.shards_of(table),
        missing: Vec::new(),
    };
    run_job(cx, &renames, text).await
}

async fn run_job(cx: &DdlContext<'_>, renames: &Renames, text: DdlText<'_>) -> DdlResult {
    let objects = renames
        .pairs
        .iter()
        .flat_map(|(from, to)| [from.clone(), to.clone()]);
    let reservation = Reservation::take(cx, objects.collect(), &renames.shards).await?;
    // A name that only a later shard has would stop the statement halfway.
    for (at, (from, to)) in renames.pairs.iter().enumerate() {
        let is_new = from != to && renames.pairs[..at].iter().all(|(a, b)| a != to && b != to);
        if is_new
            && !shards_with_table(cx, to, &reservation.scope.shards)
                .await?
                .is_empty()
        {
            return Err(table_exists(to).into());
        }
    }
    let has_nowait = sql::ddl::has_nowait(text.cursor());
    let plan =
        reservation
            .planner()
            .rename(reservation.scope.clone(), &text.sql(), renames, has_nowait);
    reservation.run(cx, &text.sql(), &plan).await?;
    for (name, _) in &renames.placements {
        warn_of_ignored_rule(cx, name);
    }
    Ok(())
}

/// Returns true if the table has the method and the sharding key of a rule. Its shards may differ, because
/// resharding does not update rules.
fn has_method_and_key(table: &Table, rule: &ShardBy) -> bool {
    let (kind, columns) = match rule {
        ShardBy::Single { .. } => return matches!(table.placement, Placement::Single(_)),
        ShardBy::Reference => return table.placement == Placement::Reference,
        ShardBy::Hash { columns, .. } => (FunctionKind::Hash, columns),
        ShardBy::Range { columns, .. } => (FunctionKind::Range, columns),
        ShardBy::List { columns, .. } => (FunctionKind::List, columns),
    };
    table.sharding().is_some_and(|sharding| {
        let positions = columns.iter().map(|column| sharding.key_index(column));
        table.placement.kind() == kind.name() && positions.eq((0..sharding.key.len()).map(Some))
    })
}

/// Warns if a renamed table is not sharded as the rule for its new name declares. Rules apply only when a
/// table is created.
fn warn_of_ignored_rule(cx: &DdlContext<'_>, name: &TableName) {
    let catalog = cx.catalog();
    let (Some(table), Some(declared), Ok(Some(rule))) = (
        catalog.tables.get(name).filter(|t| !t.is_view()),
        catalog.rules.get(name),
        pending_rule(cx, name),
    ) else {
        return;
    };
    if !has_method_and_key(table, &rule.by) {
        let clause = &declared.clause;
        tracing::warn!(table = %name, "a renamed table does not follow the sharding rule for its name");
        cx.report().warn(format!(
            "Table {name} keeps its placement ({}), although the sharding rule for that name is {clause}. To \
             apply the rule, run shardctl reshard start --rule {name} \"{clause}\"",
            table.placement.kind()
        ));
    }
}
