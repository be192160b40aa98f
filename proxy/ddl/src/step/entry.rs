//! Builds the catalog entry of the job's table or view from the definition that a shard has.

use super::global_indexes::create_index_tables;
use super::{change_stream, dependents, publication};
use crate::altered_table::{AlteredTable, with_definition};
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::job::active_job::ActiveJob;
use crate::machine::JobProgress;
use crate::plan::Step;
use crate::plan::catalog_change::{AlteredTableEntry, CatalogChange, NewTableEntry, ViewEntry};
use crate::statement::foreign_keys::{ForwardReferences, check_references};
use crate::statement::sharding_rule::{invalid_rule, parse_clause};
use crate::statement::view::{locate_view, view_context};
use crate::text::{ParsedDdl, actions_of};
use catalog::global_index::IndexState;
use catalog::job::DdlPhase;
use catalog::{ShardId, Table, TableId};
use errors::DdlError;
use schema::global_index::alter::Alteration;
use schema::global_index::check_indexed_keys;
use schema::{key, rule, side_effects};
use sql::ddl::Ddl;

/// A catalog entry that is yet to be published.
#[derive(Clone)]
pub(crate) struct NewEntry {
    pub table: Table,
    /// The tables of its global indexes that the catalog lacks.
    pub index_tables: Vec<Table>,
}

impl NewEntry {
    pub(super) fn of(table: Table) -> Self {
        Self {
            table,
            index_tables: Vec::new(),
        }
    }
}

/// Returns the job's entry, which is read once in each attempt.
pub(crate) async fn entry(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult<NewEntry> {
    if let Some(known) = &job.entry {
        return Ok(known.clone());
    }
    let plan = job.plan.clone();
    let name = plan.subject();
    let entry = match &plan.change {
        CatalogChange::NewTable(new) => new_table(cx, job, new).await?,
        CatalogChange::View(view) => NewEntry::of(new_view(cx, job, view).await?),
        CatalogChange::AlteredTable(altered) if job.phase(cx) == DdlPhase::Applying => {
            NewEntry::of(altered_table(cx, &*cx.table(&name)?, altered).await?)
        }
        CatalogChange::Triggers => {
            let known = cx.table(&name)?;
            let definition = cx
                .read_definition(first_shard(&cx.shards_of(&known))?, &name)
                .await?;
            let table = with_definition(Table::clone(&known), definition);
            NewEntry::of(cx.catalog().without_outdated_options(table))
        }
        _ => NewEntry::of(Table::clone(&*cx.table(&name)?)),
    };
    Ok(job.entry.insert(entry).clone())
}

fn first_shard(shards: &[ShardId]) -> DdlResult<ShardId> {
    Ok(*shards.first().ok_or_else(router::plan::no_shards)?)
}

/// Reads and checks a new table or view.
pub(super) async fn describe(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    after: &JobProgress,
) -> DdlResult {
    let is_view = matches!(job.plan.change, CatalogChange::View(_));
    let is_final = job.progress.position.step > job.plan.point_of_no_return();
    let table = match entry(cx, job).await {
        Err(failure) if is_view && is_final && failure.kind() == FailureKind::Rejected => {
            // One of its tables was dropped meanwhile, and the view that it has replaced is gone too.
            publication::drop_unusable_view(cx, job, after).await?;
            return Err(failure);
        }
        entry => entry?.table,
    };
    if is_view
        && cx
            .find(&table.name)
            .is_none_or(|old| old.placement != table.placement)
    {
        dependents::gather_views_of(cx, &table.name).await?;
    }
    change_stream::publish_pending_table(cx, job, &table).await
}

async fn new_table(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    new: &NewTableEntry,
) -> DdlResult<NewEntry> {
    let name = job.plan.subject();
    let definition = cx
        .read_definition(first_shard(&job.plan.scope.shards)?, &name)
        .await?;
    let catalog = cx.catalog();
    let invalid = |why| invalid_rule(&name, why);
    let rule = new
        .rule
        .as_deref()
        .map(|clause| parse_clause(cx, &name, clause))
        .transpose()?;
    let placement = match (&new.placement, &rule) {
        (Some(record), _) => catalog.resolve_placement(record.clone())?,
        (None, Some(rule)) => {
            rule::placement(&catalog, cx.database(), rule, &definition).map_err(invalid)?
        }
        (None, None) => return Err(router::plan::no_shards().into()),
    };
    side_effects::check_defaults(&placement, &definition).map_err(invalid)?;
    let options = match &rule {
        Some(rule) => rule::table_options(rule, &definition).map_err(invalid)?,
        None => new.options.clone(),
    };
    let mut table = Table {
        // Job ids are never table ids.
        id: TableId(if new.takes_job_id { job.id.0 } else { 0 }),
        name: name.clone(),
        placement,
        auto_increment: key::auto_increment(&definition),
        definition: definition.into(),
        options: options.into(),
    };
    new.foreign_keys.apply(&mut table);
    check_indexed_keys(&catalog, &table).map_err(invalid)?;
    if job.plan.steps.contains(&Step::Fill) {
        check_references(cx, &table, ForwardReferences::MustBeLocal)?;
    } else if job.progress.position.step <= job.plan.point_of_no_return() {
        check_references(cx, &table, ForwardReferences::ResolvedLater)?;
    }
    let index_tables = create_index_tables(cx, job, &mut table, IndexState::Public).await?;
    Ok(NewEntry {
        table,
        index_tables,
    })
}

async fn altered_table(
    cx: &DdlContext<'_>,
    old: &Table,
    entry: &AlteredTableEntry,
) -> DdlResult<Table> {
    let parsed = ParsedDdl::new(&entry.sql, cx.requester.mode, cx.flavor())?;
    let altered = AlteredTable {
        old,
        change: Alteration {
            actions: &actions_of(&parsed.ddl),
            statement: parsed.text().cursor(),
        },
        foreign_keys: entry.foreign_keys.as_ref(),
    };
    let definition = cx
        .read_definition(first_shard(&cx.shards_of(old))?, &old.name)
        .await?;
    Ok(altered.entry(&cx.catalog(), definition))
}

async fn new_view(cx: &DdlContext<'_>, job: &ActiveJob, view: &ViewEntry) -> DdlResult<Table> {
    let name = job.plan.subject();
    let first = first_shard(&view.shards)?;
    let definition = cx.read_definition(first, &name).await?;
    let parsed = ParsedDdl::new(&view.sql, cx.requester.mode, cx.flavor())?;
    let Ddl::CreateView { query, .. } = parsed.ddl else {
        return Err(DdlFailure::Earlier("expected CREATE VIEW".to_string()));
    };
    let location = locate_view(cx, &name, query, parsed.text())?;
    // Without the view's query, the proxy cannot plan statements on it.
    if location.shards != view.shards || location.rows.is_some() && definition.view.is_none() {
        let table = name.to_string();
        return Err(DdlError::UnsupportedView { table }.into());
    }
    Ok(Table {
        id: TableId(0),
        name,
        placement: location.placement(view_context(cx, &cx.catalog()), first, &definition),
        definition: definition.into(),
        auto_increment: None,
        options: Default::default(),
    })
}
