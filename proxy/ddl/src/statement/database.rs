//! CREATE, ALTER and DROP DATABASE.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::text::DdlText;
use catalog::{Capability, ShardId, TableName};
use errors::{ClientError, DdlError, NameError, PrivilegeError};
use futures_util::future::try_join_all;
use router::analyze::scope::{is_reserved_database, is_system_schema};
use router::analyze::system_tables::virtual_tables;
use sql::splice::Splices;
use std::ops::Range;
use wire::reply::OkPacket;

async fn reserve(cx: &DdlContext<'_>, name: &str) -> DdlResult<Reservation> {
    Reservation::take(
        cx,
        vec![TableName::new(name, "")],
        &cx.catalog().shard_ids(),
    )
    .await
}

/// `shard` is the byte range of the DEFAULT SHARD clause, and the name in it.
pub(super) async fn create(
    cx: &DdlContext<'_>,
    name: &str,
    if_not_exists: bool,
    shard: Option<&(Range<usize>, String)>,
    text: DdlText<'_>,
) -> DdlResult {
    let catalog = cx.catalog();
    let exists = || NameError::DatabaseExists {
        database: name.to_string(),
    };
    if is_reserved_database(name)
        || virtual_tables::is_own(&catalog, name)
        || catalog.databases.contains_key(name)
    {
        if !if_not_exists {
            return Err(exists().into());
        }
        let mut report = cx.report();
        report.note(exists());
        report.oks.push(OkPacket {
            // MySQL reports one affected row here, MariaDB none.
            affected_rows: u64::from(!cx.flavor().mariadb),
            ..OkPacket::default()
        });
        return Ok(());
    }
    catalog::user::check_database(name)
        .map_err(|e| DdlError::DatabaseName { why: e.to_string() })?;
    let mut splices = Splices::default();
    let default_shard = match shard {
        Some((range, shard)) => {
            splices.replace(range.clone(), "");
            let found = catalog.shard_named(shard).map(|s| s.id);
            found.ok_or_else(|| schema::rule::unknown_shard(&catalog, shard))?
        }
        None => catalog
            .default_shard(None)
            .ok_or_else(router::plan::no_shards)?,
    };
    let sql = String::from_utf8_lossy(&splices.apply(text.text)).into_owned();
    let reservation = reserve(cx, name).await?;
    let read =
        |shard: ShardId| cx.read_metadata(shard, async |conn| conn.database_collation(name).await);
    let found = try_join_all(
        catalog
            .shards_with(Capability::NativeSql)
            .into_iter()
            .map(read),
    );
    let is_new = cx.interruptible(found).await??.iter().all(Option::is_none);
    if !is_new && !if_not_exists && !text.has_word("REPLACE") {
        return Err(exists().into());
    }
    let plan = reservation.planner().create_database(
        reservation.scope.clone(),
        &sql,
        default_shard,
        is_new,
    );
    reservation.run(cx, &text.sql(), &plan).await
}

pub(super) async fn drop(
    cx: &DdlContext<'_>,
    name: &str,
    if_exists: bool,
    text: DdlText<'_>,
) -> DdlResult {
    let database = name.to_string();
    if is_system_schema(name) {
        return Err(PrivilegeError::SystemDatabase { database }.into());
    }
    if !cx.catalog().databases.contains_key(name) {
        let missing = NameError::DatabaseMissing { database };
        if !if_exists {
            return Err(missing.into());
        }
        cx.report().note(missing);
        return Ok(());
    }
    let reservation = reserve(cx, name).await?;
    let plan = reservation
        .planner()
        .drop_database(reservation.scope.clone());
    reservation.run(cx, &text.sql(), &plan).await
}

pub(super) async fn alter(cx: &DdlContext<'_>, name: Option<&str>, text: DdlText<'_>) -> DdlResult {
    let name = name
        .or(cx.database())
        .ok_or_else(ClientError::no_database)?;
    let reservation = reserve(cx, name).await?;
    let plan = reservation
        .planner()
        .alter_database(reservation.scope.clone(), &text.sql());
    reservation.run(cx, &text.sql(), &plan).await
}
