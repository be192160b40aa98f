//! Before a row is copied: what stands in the way, the empty copies, and the place in each log from which on
//! changes are followed.

use crate::Trouble;
use crate::conns::{Role, Servers};
use crate::names::{Copy, MOVE_DATABASE, quoted};
use crate::store::Place;
use crate::table::{MovingTable, Route};
use crate::{arrival, checks, triggers};
use catalog::SameName;
use catalog::{Catalog, Reshard, ShardId, TableName};
use router::traits::is_word;
use schema::foreign_key::without;
use shard::{LogPosition, ServerConn};
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long branches that were prepared before are waited for.
const PREPARED_TIME: Duration = Duration::from_secs(60);
const STEP: Duration = Duration::from_millis(50);

/// Makes the next copies, unless they are there from before, and gives for each source the place in its log
/// from which on changes are to be followed.
pub(crate) async fn prepare(
    servers: &Servers,
    route: &Route,
    place: Place,
) -> Result<Option<BTreeMap<ShardId, LogPosition>>, Trouble> {
    let mut known = BTreeMap::new();
    for shard in route.sources() {
        let mut conn = servers.open(shard, Role::Prepare).await?;
        if let Some(position) = place.followed(&mut conn).await? {
            known.insert(shard, position);
        }
    }
    if known.len() == route.sources().len() {
        return Ok(Some(known));
    }
    if route.serving == Copy::New {
        return Ok(None);
    }
    let catalog = servers.meta.watch().borrow().clone();
    triggers::let_define(servers, &catalog, route).await?;
    make_copies(servers, route).await?;
    let mut out = BTreeMap::new();
    for shard in route.sources() {
        let mut conn = servers.open(shard, Role::Prepare).await?;
        place.forget(&mut conn).await?;
        let position = begin_to_follow(&mut conn).await?;
        place.set_followed(&mut conn, &position, false).await?;
        out.insert(shard, position);
    }
    Ok(Some(out))
}

async fn make_copies(servers: &Servers, route: &Route) -> Result<(), Trouble> {
    // Also where copies only leave: they are renamed into it.
    for shard in route.concerned() {
        let make = format!(
            "CREATE DATABASE IF NOT EXISTS {}",
            quote_name(MOVE_DATABASE)
        );
        servers.open(shard, Role::Prepare).await?.run(&make).await?;
    }
    for table in &route.tables {
        let Some(model) = table.sources.first().or(table.holders.first()) else {
            continue;
        };
        let mut conn = servers.plain(*model).await?;
        let create = definition(&mut conn, table).await?;
        // Reference tables for a new shard were not examined before.
        let flavor = Flavor::from_version(&conn.version);
        if let Some(why) = beyond_copies(&create, flavor) {
            return Err(Trouble::new(format!("{} {why}", table.name)));
        }
        let create = match &table.crossing {
            Some(c) => format!("CREATE TABLE {} {}", table.next(), c.translation.create),
            None => checks::of_copy(&create, table, flavor),
        };
        for shard in &table.targets {
            let mut conn = servers.open(*shard, Role::Prepare).await?;
            if conn.is_guest {
                // Shards have every database of the catalog; a guest has not.
                let database = quote_name(&table.name.database);
                let make = format!("CREATE DATABASE IF NOT EXISTS {database}");
                conn.run(&make).await?;
            }
            conn.run(&format!("DROP TABLE IF EXISTS {}", table.next()))
                .await?;
            let made = conn.run(&create).await;
            made.map_err(|e| checks::explained(e.into(), table))?;
            triggers::try_on(&mut conn, table).await?;
        }
    }
    Ok(())
}

/// What a copy of a table could not have.
pub(crate) fn beyond_copies(create: &str, flavor: Flavor) -> Option<&'static str> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
    let has = |word: &[u8]| {
        let mut tokens = lexed.tokens.iter();
        tokens.any(|t| is_word(create.as_bytes(), *t, word))
    };
    if has(b"VERSIONING") {
        return Some(
            "is system-versioned, and its history would be lost: drop the versioning first",
        );
    }
    if has(b"PERIOD") {
        return Some("has a period, which rows could not be copied into one by one: drop it first");
    }
    has(b"nextval").then_some(
        "has a DEFAULT from a sequence, which lives on one shard: take the DEFAULT out first",
    )
}

/// SHOW CREATE TABLE, with all that it does not show.
pub(crate) async fn exact_definition(
    conn: &mut ServerConn,
    name: &TableName,
) -> Result<String, Trouble> {
    let read = schema::exact::definition(conn, name).await;
    read.map_err(|e| Trouble::from(e).about(&format!("the exact definition of {name}")))
}

/// CREATE TABLE of the next copy, as a shard has the serving one.
pub(crate) async fn definition(
    conn: &mut ServerConn,
    table: &MovingTable,
) -> Result<String, Trouble> {
    let create = exact_definition(conn, &table.name).await?;
    let name = format!("CREATE TABLE {} ", quote_name(&table.name.table));
    let rest = create.strip_prefix(&name);
    let rest = rest.ok_or_else(|| Trouble::new(format!("{} is no table there", table.name)))?;
    let own = without(rest).ok_or_else(|| {
        let text = format!("the definition of {} could not be read", table.name);
        Trouble::new(text)
    })?;
    Ok(format!("CREATE TABLE {} {own}", table.next()))
}

/// A place in the log before which every change is there for whoever reads rows from now on.
async fn begin_to_follow(conn: &mut ServerConn) -> Result<LogPosition, Trouble> {
    let none = || Trouble::new("the server writes no binary log (log_bin is off)");
    let position = match conn.version.contains("MariaDB") {
        true => {
            conn.run("START TRANSACTION WITH CONSISTENT SNAPSHOT")
                .await?;
            let sql = "SHOW STATUS WHERE Variable_name IN \
                       ('Binlog_snapshot_file', 'Binlog_snapshot_position')";
            let answer = conn.run(sql).await?;
            let rows = answer.text_rows()?;
            conn.run("ROLLBACK").await?;
            let value = |name: &str| {
                let mut rows = rows.iter();
                let row = rows.find(|r| r.first().is_some_and(|n| n.is_name(name)))?;
                row.get(1).cloned()
            };
            let file = value("Binlog_snapshot_file").filter(|f| !f.is_empty());
            let offset = value("Binlog_snapshot_position").and_then(|p| p.parse().ok());
            let (file, offset) = file.zip(offset).ok_or_else(none)?;
            LogPosition::new(&file, offset)
        }
        // What the log shows already may not be committed yet: each stretch waits for that.
        false => conn.log_position().await?.ok_or_else(none)?,
    };
    // Rows of prepared branches stand in the log before this place, and are nowhere else yet.
    let before = conn.prepared_branches().await?;
    let until = Instant::now() + PREPARED_TIME;
    loop {
        let now = conn.prepared_branches().await?;
        match before.iter().find(|b| now.contains(b)) {
            None => return Ok(position),
            Some([.., name]) if Instant::now() > until => {
                let text = format!("a transaction stays prepared on {}: {name}", conn.shard);
                return Err(Trouble::new(text));
            }
            Some(_) => tokio::time::sleep(STEP).await,
        }
    }
}

/// Drops the copies that do not serve, and what was written down of the job.
pub(crate) async fn clean_up(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
) -> Result<(), Trouble> {
    // Also of a job that could never begin.
    let shards = match Route::of(catalog, servers.job, reshard) {
        Ok(route) => route.concerned(),
        Err(_) => [catalog.shard_ids(), reshard.asked.joins.clone()].concat(),
    };
    for shard in shards {
        match clean_up_on(servers, catalog, reshard, shard).await {
            // A shard that does not join after all may well be gone, and so may a guest.
            Err(e) if catalog.joining.contains_key(&shard) || is_gone_guest(servers, shard, &e) => {
                tracing::warn!(shard = servers.name(shard), error = %e, "copies are left on a shard");
            }
            done => done?,
        }
    }
    Ok(())
}

fn is_gone_guest(servers: &Servers, shard: ShardId, trouble: &Trouble) -> bool {
    servers.is_guest(shard) && !trouble.is_refusal()
}

async fn clean_up_on(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
    shard: ShardId,
) -> Result<(), Trouble> {
    let (job, mut conn) = (servers.job, servers.open(shard, Role::Prepare).await?);
    // The copy that serves must not be among those that are dropped.
    arrival::on((servers, catalog), reshard, (shard, &mut conn)).await?;
    let moved = reshard.asked.tables.iter();
    let ids = moved.filter_map(|t| Some(catalog.tables.get(&t.name)?.id));
    for id in ids {
        for copy in [Copy::Old, Copy::New] {
            let name = quoted(&copy.name(job, id));
            conn.run(&format!("DROP TABLE IF EXISTS {name}")).await?;
        }
    }
    for serving in [Copy::Old, Copy::New] {
        Place { job, serving }.forget(&mut conn).await?;
    }
    Ok(())
}
