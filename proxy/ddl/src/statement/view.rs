//! CREATE VIEW. A view is created on one shard, or on all if each can evaluate it for its own rows.

use super::collations::check_charsets;
use super::definer::{definition_of, query_of_view};
use super::table_exists;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::catalog_change::ViewEntry;
use crate::step::dependents::adopt_for_view;
use crate::text::DdlText;
use catalog::{Catalog, ShardId, TableName};
use errors::number::{
    ER_COLUMNACCESS_DENIED_ERROR, ER_DBACCESS_DENIED_ERROR, ER_PROCACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR, ER_VIEW_INVALID,
};
use router::PlanContext;
use router::analyze::program::Program;
use router::analyze::table_references::referenced_tables;
use router::plan::ddl::view::ViewLocation;
use shard::ShardError;
use sql::ddl::Ddl;

/// Server error codes for a missing privilege.
const ACCESS_DENIED_CODES: [u16; 5] = [
    ER_DBACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
    ER_COLUMNACCESS_DENIED_ERROR,
    ER_VIEW_INVALID,
    ER_PROCACCESS_DENIED_ERROR,
];

pub(super) async fn create(cx: &DdlContext<'_>, ddl: &Ddl, text: DdlText<'_>) -> DdlResult {
    let Ddl::CreateView {
        view,
        replace,
        query,
        if_not_exists,
    } = ddl
    else {
        return Ok(());
    };
    let name = cx.full_name(view)?;
    let old = cx.find(&name);
    if *if_not_exists && old.is_some() {
        cx.report().note(table_exists(&name));
        return Ok(());
    }
    if old.as_ref().is_some_and(|t| !replace || !t.is_view()) {
        return Err(table_exists(&name).into());
    }
    check_not_resharding(cx, *query, text)?;
    let ViewLocation { shards, rows } = locate_view(cx, &name, *query, text)?;
    if let Some(rows) = rows.filter(|_| !cx.requester.is_dry_run) {
        Box::pin(adopt_for_view(cx, &name, &rows)).await?;
    }
    let first = *shards.first().ok_or_else(router::plan::no_shards)?;
    if cx.management_login(first).is_some() {
        check_privileges(cx, query_of_view(*query, text), first).await?;
    }
    let definition = definition_of(cx, text, &shards).await?;
    check_charsets(cx, &text.sql(), &shards).await?;
    let mut all = shards.clone();
    all.extend(
        old.iter()
            .flat_map(|old| cx.shards_of(old))
            .filter(|shard| !shards.contains(shard)),
    );
    let reservation = Reservation::take(cx, vec![name], &all).await?;
    let entry = ViewEntry {
        sql: text.sql(),
        shards,
    };
    let plan = reservation
        .planner()
        .create_view(reservation.scope.clone(), &definition, entry);
    reservation.run(cx, &text.sql(), &plan).await
}

/// A resharding job has placed only the views that existed when it started.
fn check_not_resharding(cx: &DdlContext<'_>, query: usize, text: DdlText<'_>) -> DdlResult {
    let catalog = cx.catalog();
    let tokens = text.tokens.get(query..).unwrap_or_default();
    let names = referenced_tables(&catalog, cx.database(), text.text, tokens);
    let tables: Vec<_> = names.tables.iter().map(|t| t.name.clone()).collect();
    Ok(catalog.check_not_resharding(&tables)?)
}

/// Locates the view whose query starts at token `query`.
pub(crate) fn locate_view(
    cx: &DdlContext<'_>,
    name: &TableName,
    query: usize,
    text: DdlText<'_>,
) -> DdlResult<ViewLocation> {
    let program = Program::new(text.text, text.tokens.get(query..).unwrap_or_default());
    Ok(ViewLocation::of(
        view_context(cx, &cx.catalog()),
        name,
        program,
        query_of_view(query, text),
    )?)
}

pub(crate) fn view_context<'c>(cx: &'c DdlContext<'_>, catalog: &'c Catalog) -> PlanContext<'c> {
    PlanContext {
        in_virtual_database: false,
        catalog,
        database: cx.database(),
        mode: cx.requester.mode,
        flavor: cx.flavor(),
    }
}

/// Prepares a view's query on a shard to check it against the user's own privileges, as a server does for
/// CREATE VIEW.
async fn check_privileges(cx: &DdlContext<'_>, query: &[u8], shard: ShardId) -> DdlResult {
    match cx.client.prepare(shard, query).await? {
        Some(err) if ACCESS_DENIED_CODES.contains(&err.code) => {
            let shard = cx.catalog().shard_name(shard).to_string();
            Err(ShardError::Server { shard, err }.into())
        }
        // CREATE VIEW itself will report any other error.
        _ => Ok(()),
    }
}
