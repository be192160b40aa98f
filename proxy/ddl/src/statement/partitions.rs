//! ADD, DROP, TRUNCATE and REORGANIZE PARTITION, and SET INTERVAL, for tables with a range or list rule.

use super::sharding_rule::{invalid_rule, utc_now};
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::job::reservation::{Reservation, check_free};
use crate::job::takeover::repeat_job;
use crate::step::partition_rows::any_table_with_rows;
use crate::text::DdlText;
use catalog::partition_job::PartitionCommand;
use catalog::{
    Command, GrantLevel, JobState, NewJobKind, Placement, Privilege, SameName, Sharding, Table,
    TableName,
};
use errors::{ClientError, DdlError, PartitionError};
use router::RequiredPrivilege;
use router::plan::engine_limits::check_partition_shards;
use schema::partition::plan::{PartitionPlan, PartitionPlanner, affected_rows, uncovered_rows};
use schema::partition::{interval, rows};
use schema::rule_clause::rule_of;
use sql::shard_by::{ClauseError, IntervalOption, PartitionAction};
use std::sync::Arc;
use wire::reply::OkPacket;

/// Runs an ALTER TABLE if it manages the partitions of the table's sharding rule. Returns false for any
/// other, including one for the partitions that the table has on each shard by PARTITION BY.
pub(super) async fn run(cx: &DdlContext<'_>, table: &Table, text: DdlText<'_>) -> DdlResult<bool> {
    let Some(parsed) = PartitionAction::parse(text.cursor()) else {
        return Ok(false);
    };
    let catalog = cx.catalog();
    let unsupported = |why: String| {
        let table = table.name.to_string();
        DdlFailure::from(PartitionError::UnsupportedPartitionChange { table, why })
    };
    let Some(mut planner) = PartitionPlanner::new(&catalog, table) else {
        if parsed.is_ok_and(|action| action.is_only_for_rules()) {
            return Err(unsupported("it has no RANGE or LIST rule".to_string()));
        }
        return Ok(false);
    };
    let statement = text.sql();
    let own = catalog.jobs.values().find(|job| {
        let is_same = job.objects.first() == Some(&table.name) && job.statement_text() == statement;
        is_same && job.partition_job().is_some() && !cx.requester.is_dry_run
    });
    if own.is_none() && is_for_native_partitions(cx, table, &planner, &parsed).await? {
        return Ok(false);
    }
    if cx.requester.is_under_locks {
        return Err(DdlError::DdlUnderLockTables.into());
    }
    let action = parsed.map_err(ClientError::syntax)?;
    let done = async {
        if let Some(job) = own {
            require(cx, Privilege::Alter, &job.objects)?;
            return repeat_job(cx, job).await;
        }
        // Another job's partitions may be half changed.
        check_free(cx, std::slice::from_ref(&table.name)).await?;
        if let PartitionAction::SetInterval(option) = action {
            return set_interval(cx, table, planner, option, &statement).await;
        }
        let plan = planner.plan(&action)?;
        planner
            .notes
            .iter()
            .for_each(|note| cx.report().note(note.clone()));
        match plan {
            Some(plan) => change_partitions(cx, table, plan, &statement).await,
            None => Ok(()),
        }
    };
    match Box::pin(done).await {
        Err(in_use @ DdlFailure::PartitionsInUse(_)) => Err(unsupported(in_use.to_string())),
        done => done.map(|()| true),
    }
}

/// Decides between the two kinds of partitions. A statement that could mean either is for the native ones,
/// unless it names partitions.
async fn is_for_native_partitions(
    cx: &DdlContext<'_>,
    table: &Table,
    planner: &PartitionPlanner<'_>,
    parsed: &Result<PartitionAction, ClauseError>,
) -> DdlResult<bool> {
    let is_for_rule = parsed
        .as_ref()
        .is_ok_and(PartitionAction::is_only_for_rules);
    let Some(shard) = table.defining_shard(&cx.catalog()).filter(|_| !is_for_rule) else {
        return Ok(false);
    };
    let read = cx.read_metadata(shard, async |conn| {
        rows::native_partitions(conn, &table.name).await
    });
    let native = cx.interruptible(read).await??;
    let names = parsed.as_ref().map_or(&[][..], PartitionAction::names);
    if !names.iter().any(|name| planner.position(name).is_some()) {
        return Ok(!native.is_empty());
    }
    let Some(name) = names
        .iter()
        .find(|name| native.iter().any(|n| n.is_name(name)))
    else {
        return Ok(false);
    };
    let why = format!(
        "the statement names partitions of its sharding rule, but {name} is one of PARTITION BY; use \
         separate statements, or rename the rule's partition with REORGANIZE PARTITION ... ON"
    );
    Err(planner.unsupported(why).into())
}

/// Fails unless the user has a privilege on each of the tables. Views only follow their tables.
fn require(cx: &DdlContext<'_>, privilege: Privilege, tables: &[TableName]) -> DdlResult {
    for name in tables
        .iter()
        .filter(|name| cx.find(name).is_some_and(|t| !t.is_view()))
    {
        cx.client.require(RequiredPrivilege::On(
            privilege.into(),
            GrantLevel::Table(name.clone()),
        ))?;
    }
    Ok(())
}

async fn change_partitions(
    cx: &DdlContext<'_>,
    table: &Table,
    plan: PartitionPlan,
    statement: &str,
) -> DdlResult {
    let change = &plan.task.change;
    if change.changes_rule() {
        require(cx, Privilege::Alter, &plan.objects)?;
    }
    check_partition_shards(&cx.catalog(), table, change.after.shards())?;
    // Rows that must move are found before the fence would refuse their writers.
    let may_move = change.emptied.is_empty() && !change.is_catalog_only();
    if may_move
        && any_table_with_rows(cx, &plan, affected_rows)
            .await?
            .is_some()
    {
        return reshard(cx, table, &plan).await;
    }
    match run_job(cx, &plan, statement).await {
        Err(DdlFailure::PartitionsInUse(_)) if may_move => reshard(cx, table, &plan).await,
        done => done,
    }
}

async fn run_job(cx: &DdlContext<'_>, plan: &PartitionPlan, statement: &str) -> DdlResult {
    let mut reservation = Reservation::take(cx, plan.objects.clone(), &plan.shards()).await?;
    if cx.requester.is_dry_run {
        let steps = reservation
            .planner()
            .change_partitions(reservation.scope.clone(), &plan.task.change);
        return reservation.run(cx, statement, &steps).await;
    }
    reservation.scope.shards = plan.shards();
    cx.host.drop_fences_for_partitions(plan).await;
    let start = PartitionCommand::Start {
        job: reservation.new_job(
            cx,
            NewJobKind::Ddl(statement.to_string()),
            Some(statement),
            true,
        ),
        task: plan.task.clone(),
        state: JobState::Foreground,
    };
    let mut job = reservation
        .start_with(cx, Command::Partition(start))
        .await?;
    job.run_for_client(cx).await.map(drop)
}

/// Starts the resharding job for a REORGANIZE PARTITION that moves rows.
async fn reshard(cx: &DdlContext<'_>, table: &Table, plan: &PartitionPlan) -> DdlResult {
    if let Some(table) = any_table_with_rows(cx, plan, uncovered_rows).await? {
        let table = table.to_string();
        return Err(PartitionError::PartitionRowsUncovered { table }.into());
    }
    let what = "REORGANIZE PARTITION that moves rows between shards";
    cx.client
        .require(RequiredPrivilege::Global(Privilege::Super, what))?;
    let sharding = Sharding {
        key: table.sharding().map(|s| s.key.clone()).unwrap_or_default(),
        group: Arc::new(plan.task.change.after.clone()),
    };
    let after = Table {
        placement: Placement::Sharded(Box::new(sharding)),
        ..table.clone()
    };
    let rule = rule_of(&cx.catalog(), &after).ok_or(DdlError::JobCancelled)?;
    if cx.requester.is_dry_run {
        cx.report().explain(
            "method",
            "a resharding job, because rows must move between shards",
        );
        return Ok(());
    }
    let info = cx
        .client
        .start_resharding(table.name.clone(), rule.to_string())
        .await?;
    let mut report = cx.report();
    report.oks.push(OkPacket {
        info: info.into_bytes(),
        ..OkPacket::default()
    });
    report.warn(
        "Rows must move between shards, so the new partitions take effect at the cutover of a resharding \
         job; follow it with SHOW RESHARD JOBS",
    );
    Ok(())
}

/// Sets or removes the INTERVAL option, after adding the partitions that are due.
async fn set_interval(
    cx: &DdlContext<'_>,
    table: &Table,
    mut planner: PartitionPlanner<'_>,
    option: Option<IntervalOption>,
    statement: &str,
) -> DdlResult {
    let catalog = cx.catalog();
    let name = &table.name;
    let mut rule = rule_of(&catalog, table).ok_or(DdlError::JobCancelled)?;
    rule.options.interval = option;
    interval::check_shards(&catalog, &rule)?;
    let stored =
        interval::interval_of(&rule, &table.definition).map_err(|why| invalid_rule(name, why))?;
    if stored.is_some() {
        require(cx, Privilege::Alter, &planner.group_members())?;
    }
    if stored.as_ref().is_some_and(|i| i.expire_after.is_some()) {
        require(cx, Privilege::Drop, std::slice::from_ref(name))?;
        planner.check_deletable()?;
    }
    let due = utc_now().and_then(|now| interval::due_addition(&catalog, &rule, now));
    if let Some(plan) = due.map(|add| planner.plan(&add)).transpose()?.flatten() {
        // Under the client's text, repeating the statement would only resume this job.
        run_job(cx, &plan, &format!("create the partitions for {statement}")).await?;
    }
    if !cx.requester.is_dry_run {
        let command = Command::Partition(PartitionCommand::SetInterval(name.clone(), stored));
        cx.await_propagation(cx.propose(command).await?.epoch).await;
    }
    Ok(())
}
