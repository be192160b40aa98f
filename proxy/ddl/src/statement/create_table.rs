//! CREATE TABLE: chooses the placement, and checks the statement against it.

use super::collations::check_charsets;
use super::foreign_keys::{add_parent_keys, plan_keys, resolve_forward_references};
use super::sharding_rule::{pending_rule, rule_for};
use super::{drop, shards_with_table, table_exists, warnings};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::TableSpread;
use crate::plan::catalog_change::{DeclaredKeys, NewTableEntry};
use crate::plan::shard_statement::DdlAccount;
use crate::plan::table::{CreationKind, TableCreation};
use crate::text::{DdlText, ParsedDdl};
use catalog::global_index::INDEX_TABLE_PREFIX;
use catalog::{Capability, Placement, ShardId, Table, TableName, TableRecord};
use errors::{AvailabilityError, ClientError, DdlError};
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::plan::ddl::check::{check_definition, check_replaced, check_sequences};
use router::plan::ddl::steps::shards_by;
use router::plan::ddl::text::NewTable;
use router::plan::engine_limits::TableFeature;
use schema::foreign_key_ddl::KeyStatement;
use schema::show_create;
use schema::trial_copy::drop_copy;
use shard::ShardError;
use sql::ddl::CreateTable;
use sql::shard_by::{Rule, ShardBy};
use std::sync::Arc;

/// Where a new table goes.
struct Location {
    shards: Vec<ShardId>,
    /// `None` if the rule gives the placement, once the columns are known.
    placement: Option<Placement>,
}

pub(super) async fn run(cx: &DdlContext<'_>, create: &CreateTable, text: DdlText<'_>) -> DdlResult {
    let name = cx.full_name(&create.table)?;
    check_database(cx, &name)?;
    let old = cx.find(&name);
    if let Some(old) = &old {
        if create.if_not_exists {
            cx.report().note(table_exists(&name));
            return Ok(());
        }
        check_replaceable(cx, create, old)?;
    }
    if create.query.is_some() && cx.catalog().is_streaming() {
        let table = name.to_string();
        return Err(DdlError::SelectWhileStreaming { table }.into());
    }
    let (reservation, mut creation) = prepare(cx, create, &name, text).await?;
    let found = shards_with_table(cx, &name, &reservation.scope.shards).await?;
    if create.or_replace && (old.is_some() || !found.is_empty()) {
        creation.kind = CreationKind::Replaced;
        try_on_adapters(cx, &name, &creation.sql, &reservation.scope.shards).await?;
    } else if !found.is_empty() {
        // The existing table's rows follow no rule and are in no stream. On the default shard it is usable.
        let catalog = cx.catalog();
        let is_adoptable = creation.spread.is_none() && !catalog.is_streaming();
        let default_shard = catalog.default_shard(Some(&name.database));
        if !create.if_not_exists
            || !is_adoptable && !found.into_iter().any(|s| Some(s) == default_shard)
        {
            return Err(table_exists(&name).into());
        }
        if !is_adoptable {
            cx.report().note(table_exists(&name));
            return Ok(());
        }
        creation.kind = CreationKind::Adopted;
    }
    let plan = reservation
        .planner()
        .create_table(reservation.scope.clone(), &creation);
    if let Err(failure) = reservation.run(cx, &text.sql(), &plan).await {
        if let Some(old) = old {
            Box::pin(drop::forget_if_dropped(cx, &old)).await;
        }
        return Err(failure);
    }
    if let Some(table) = cx.find(&name).filter(|_| !cx.requester.is_dry_run) {
        warnings::note_index_costs(cx, &table, |_| true);
        warnings::warn_if_immovable(cx, &table);
        Box::pin(resolve_forward_references(cx, &name)).await?;
    }
    Ok(())
}

/// Creates the table under another name first if an adapter could refuse it, because the dialect shard would
/// have dropped the old table by then.
async fn try_on_adapters(
    cx: &DdlContext<'_>,
    name: &TableName,
    sql: &str,
    shards: &[ShardId],
) -> DdlResult {
    let catalog = cx.catalog();
    let is_native = |shard: &ShardId| catalog.shard_has(*shard, Capability::NativeSql);
    if shards.iter().all(is_native) || cx.requester.is_dry_run {
        return Ok(());
    }
    let parsed = ParsedDdl::new(sql, cx.requester.mode, cx.flavor())?;
    let mut cursor = parsed.text().cursor();
    cursor.eat("CREATE");
    cursor.eat_all(&["OR", "REPLACE"]);
    cursor.eat("TABLE");
    cursor.object_name();
    let unique = crc32fast::hash(name.table.as_bytes());
    let trial = format!("{INDEX_TABLE_PREFIX}replace_{unique:08x}");
    let trial = TableName::new(&name.database, trial);
    let definition = sql.get(cursor.end_of_last()..).unwrap_or_default();
    let create = format!("CREATE OR REPLACE TABLE {} {definition}", trial.quoted());
    let mut outcome = Ok(());
    for shard in shards {
        let mut user = cx.connect_as(*shard, DdlAccount::User).await?;
        if let Err(mut error) = user.conn.run(&create).await {
            if let ShardError::Server { err, .. } = &mut error {
                err.message = err.message.replace(&trial.table, &name.table);
            }
            // The dialect shard may object to the name alone, and speaks for itself later.
            outcome = if is_native(shard) { Ok(()) } else { Err(error) };
            break;
        }
    }
    for shard in shards {
        drop_copy(&mut cx.connect_privileged(*shard).await?, &trial).await?;
    }
    Ok(outcome?)
}

pub(super) fn check_database(cx: &DdlContext<'_>, name: &TableName) -> DdlResult {
    if cx.catalog().databases.contains_key(&name.database) {
        return Ok(());
    }
    Err(ClientError::unknown_database(&name.database).into())
}

fn check_replaceable(cx: &DdlContext<'_>, create: &CreateTable, old: &Table) -> DdlResult {
    if !create.or_replace {
        return Err(table_exists(&old.name).into());
    }
    if let Some(external) = cx.catalog().external_server_of(&old.placement) {
        let server = external.name.clone();
        return Err(AvailabilityError::OnExternalServer { server }.into());
    }
    if !matches!(old.placement, Placement::Single(_)) {
        let table = old.name.to_string();
        return Err(DdlError::ReplaceSharded { table }.into());
    }
    Ok(())
}

/// Checks the statement, gives the parents of its foreign keys what they need, and reserves the name.
pub(super) async fn prepare(
    cx: &DdlContext<'_>,
    create: &CreateTable,
    name: &TableName,
    text: DdlText<'_>,
) -> DdlResult<(Reservation, TableCreation)> {
    let catalog = cx.catalog();
    let rule = rule_for(cx, create, name, text.text)?;
    let rules = [rule.clone(), create.rule.clone(), pending_rule(cx, name)?];
    let rules = Vec::from_iter(rules.into_iter().flatten());
    let like = create
        .like
        .as_ref()
        .map(|like| cx.table(&cx.full_name(like)?))
        .transpose()?;
    let Location { shards, placement } = match like.as_ref().filter(|_| rule.is_none()) {
        Some(like) => Location {
            shards: cx.shards_of(like),
            placement: Some(like.placement.clone()),
        },
        None => locate(cx, create, name, rule.as_ref(), text)?,
    };
    if let Some(old) = cx.find(name) {
        check_replaced(&catalog, &old, &shards)?;
    }
    check_definition(
        text.text,
        text.tokens,
        placement == Some(Placement::Reference),
    )?;
    let plan_create =
        |statement: &KeyStatement<'_>| statement.create(name, placement.as_ref(), &rules);
    let keys = plan_keys(cx, name, text, plan_create)?;
    let mut splices = keys.splices.clone();
    if let Some(range) = create.clause.clone() {
        splices.replace(range, "");
    }
    let sql = match expand_like(cx, create, name, like.as_ref(), &shards).await? {
        Some(sql) => sql,
        None => String::from_utf8_lossy(&splices.apply(text.text)).into_owned(),
    };
    check_charsets(cx, &sql, &shards).await?;
    add_parent_keys(cx, &keys).await?;
    let reservation = Reservation::take(cx, vec![name.clone()], &shards).await?;
    let creation = TableCreation {
        sql,
        spread: placement
            .as_ref()
            .map_or(Some(TableSpread::Sharded), |p| TableSpread::of(&catalog, p)),
        entry: NewTableEntry {
            placement: placement.map(|placement| record_of(name, placement)),
            rule: rule.map(|rule| rule.to_string()),
            options: like.map(|like| like.options.for_copy()).unwrap_or_default(),
            foreign_keys: DeclaredKeys::of(&keys),
            takes_job_id: false,
        },
        kind: CreationKind::New,
        sets_next_id: text.sets_next_id(),
    };
    Ok((reservation, creation))
}

fn record_of(name: &TableName, placement: Placement) -> catalog::table_record::PlacementRecord {
    let table = Table {
        id: catalog::TableId(0),
        name: name.clone(),
        placement,
        definition: Arc::default(),
        auto_increment: None,
        options: Arc::default(),
    };
    TableRecord::from(&table).placement
}

fn locate(
    cx: &DdlContext<'_>,
    create: &CreateTable,
    name: &TableName,
    rule: Option<&Rule>,
    text: DdlText<'_>,
) -> DdlResult<Location> {
    let catalog = cx.catalog();
    let shards = shards_by(&catalog, rule, name).unwrap_or_default();
    // An unsharded table is on the last of its shards; the dialect shard may come before it.
    let last = *shards.last().ok_or_else(router::plan::no_shards)?;
    let placement = match rule {
        None => {
            if create.query.is_some() {
                check_query_placement(cx, last, text)?;
            }
            Some(Placement::Single(last))
        }
        Some(_) if create.query.is_some() => {
            let table = name.to_string();
            return Err(DdlError::SelectIntoSharded { table }.into());
        }
        Some(Rule { by, .. }) => {
            schema::rule::check_shard_names(&catalog, by)?;
            if matches!(by, ShardBy::Single { .. }) {
                Some(Placement::Single(last))
            } else {
                check_sequences(text.text, text.tokens)?;
                (*by == ShardBy::Reference).then_some(Placement::Reference)
            }
        }
    };
    Ok(Location { shards, placement })
}

fn check_query_placement(
    cx: &DdlContext<'_>,
    default_shard: ShardId,
    text: DdlText<'_>,
) -> DdlResult {
    let catalog = cx.catalog();
    let names = referenced_tables(&catalog, cx.database(), text.text, text.tokens);
    if names.information_schema {
        let what = "CREATE TABLE ... SELECT";
        return Err(DdlError::InformationSchemaInDdl { what }.into());
    }
    TableFeature::ForwardedCreateSelect.require(&catalog, &Placement::Single(default_shard))?;
    match names.common_placement() {
        CommonPlacement::NoTables | CommonPlacement::Reference => Ok(()),
        CommonPlacement::OneShard(s) if s == default_shard => Ok(()),
        _ => Err(DdlError::SelectFromOtherShards.into()),
    }
}

/// Expands CREATE TABLE ... LIKE to the full definition; `None` if the statement works on every shard.
async fn expand_like(
    cx: &DdlContext<'_>,
    create: &CreateTable,
    name: &TableName,
    source: Option<&Arc<Table>>,
    shards: &[ShardId],
) -> DdlResult<Option<String>> {
    let Some(source) = source else {
        return Ok(None);
    };
    let source_shards = cx.shards_of(source);
    // A concurrent change of the source could reach the change stream in another order.
    let is_streamed = cx.catalog().is_streaming() && !create.or_replace;
    let is_needed = is_streamed || shards.iter().any(|s| !source_shards.contains(s));
    let Some(from) = source_shards.first().filter(|_| is_needed) else {
        return Ok(None);
    };
    let shown = cx.show_create(*from, &source.name).await?;
    let definition = show_create::like(&shown, &source.name.table, cx.flavor().mariadb);
    let new = NewTable {
        if_not_exists: create.if_not_exists,
        ..NewTable::default()
    };
    let definition = definition.map(|d| schema::for_mode(&d, cx.requester.mode));
    Ok(definition.map(|definition| new.text(&name.quoted(), &definition)))
}
