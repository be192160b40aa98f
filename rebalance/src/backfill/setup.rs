//! Prepares the backfill: creates the empty shadow tables and determines the binlog position at which
//! catch-up starts on each source.

use crate::ReshardError;
use crate::backfill::checkpoint::{Checkpoint, CheckpointSource};
use crate::catch_up::change_log;
use crate::ddl::table_definition::{shadow_definition, unsupported_feature};
use crate::ddl::{check_constraints, triggers};
use crate::model::copy_plan::CopyPlan;
use crate::model::table_names::{Layout, MOVE_DATABASE};
use crate::server::connections::{Role, Servers};
use crate::server::external_claim;
use crate::server::primaries::Primaries;
use catalog::{Capability, SameName, ShardId};
use schema::foreign_key_text::with_indexes;
use shard::{BinlogPosition, ResumePoint, ServerConn};
use sql::Flavor;
use sql::ident::quote_name;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Duration;
use supervisor::Backoff;

/// How long to wait for XA branches that were prepared before the start position.
const PREPARED_TIMEOUT: Duration = Duration::from_secs(60);
const PREPARED_POLL: Duration = Duration::from_millis(50);

/// Where catch-up starts.
#[derive(Default)]
pub(crate) struct CatchUpStart {
    /// By source shard.
    pub points: BTreeMap<ShardId, ResumePoint>,
    /// True if a shard has had another primary since the shadow tables were created or last repaired.
    pub needs_repair: bool,
}

/// Creates the shadow tables unless the job has a checkpoint. Returns `None` if a checkpoint is missing in
/// the rollback window.
pub(crate) async fn prepare(
    servers: &Servers,
    plan: &CopyPlan,
    checkpoint: Checkpoint,
    primaries: &Primaries,
) -> Result<Option<CatchUpStart>, ReshardError> {
    let mut known = CatchUpStart::default();
    for shard in plan.sources() {
        let source = CheckpointSource::of(servers, primaries, shard);
        let mut conn = servers.open(source.store, Role::Prepare).await?;
        if let Some((point, needs_repair)) = checkpoint
            .resume_point(&mut conn, &source, primaries)
            .await?
        {
            known.points.insert(shard, point);
            known.needs_repair |= needs_repair;
        }
    }
    if known.points.len() == plan.sources().len() {
        return Ok(Some(known));
    }
    if plan.serving == Layout::New {
        return Ok(None);
    }
    discard_checkpoints(servers, plan, checkpoint, primaries).await?;
    let catalog = servers.catalog();
    triggers::create_definers(servers, &catalog, plan).await?;
    create_shadow_tables(servers, plan).await?;
    let mut out = CatchUpStart::default();
    for shard in plan.sources() {
        let mut conn = servers.open(shard, Role::Prepare).await?;
        for table in plan
            .tables
            .iter()
            .filter(|table| table.sources.contains(&shard))
        {
            change_log::start(&mut conn, servers.job, table.id, &table.name).await?;
        }
        let point = start_point(&mut conn).await?;
        let source = CheckpointSource::of(servers, primaries, shard);
        if source.store != shard {
            conn = servers.open(source.store, Role::Prepare).await?;
        }
        checkpoint
            .set_start_point(&mut conn, &source, &point, primaries)
            .await?;
        out.points.insert(shard, point);
    }
    Ok(Some(out))
}

/// Deletes the checkpoints of all sources, so that the shadow tables count as empty.
pub(crate) async fn discard_checkpoints(
    servers: &Servers,
    plan: &CopyPlan,
    checkpoint: Checkpoint,
    primaries: &Primaries,
) -> Result<(), ReshardError> {
    for shard in plan.sources() {
        let store = CheckpointSource::of(servers, primaries, shard).store;
        checkpoint
            .clear(&mut servers.open(store, Role::Prepare).await?)
            .await?;
    }
    Ok(())
}

async fn create_shadow_tables(servers: &Servers, plan: &CopyPlan) -> Result<(), ReshardError> {
    // Shards that only give up tables need the database too: the tables are renamed into it.
    for shard in plan.affected_shards() {
        let mut conn = servers.open(shard, Role::Prepare).await?;
        if !conn.is_external {
            let copies = plan
                .tables
                .iter()
                .flat_map(|table| [&table.away, &table.shadow]);
            let databases = copies
                .map(|copy| copy.database.as_str())
                .chain([MOVE_DATABASE]);
            for database in BTreeSet::from_iter(databases) {
                let database = quote_name(database);
                conn.run(&format!("CREATE DATABASE IF NOT EXISTS {database}"))
                    .await?;
            }
        } else if plan.targets().contains(&shard) {
            external_claim::acquire(servers, &mut conn).await?;
        }
    }
    for table in &plan.tables {
        let Some(model) = table.sources.first().or(table.holders.first()) else {
            continue;
        };
        let mut conn = servers.connect(*model).await?;
        let create = shadow_definition(&mut conn, table).await?;
        // Reference tables copied to a joining shard have had no preflight check.
        let flavor = Flavor::from_version(&conn.version);
        if let Some(why) = unsupported_feature(&create, flavor) {
            return Err(ReshardError::new(format!("{} {why}", table.name)));
        }
        let create = match table.conversion.as_ref().and_then(|c| c.create.as_ref()) {
            Some(altered) => format!("CREATE TABLE {} {altered}", table.shadow_sql()),
            None => create,
        };
        let create = match &table.cross_engine {
            Some(c) => format!(
                "CREATE TABLE {} {}",
                table.shadow_sql(),
                c.translation.create
            ),
            None => check_constraints::for_shadow_table(&create, table, flavor),
        };
        // The cutover has no time to build the indexes of colocated and restored keys.
        let unique = &table.foreign_key_changes.parent_keys;
        let keys = [
            table.colocated_keys(),
            table.foreign_key_changes.restored.clone(),
        ]
        .concat();
        let unique = if plan.serving == Layout::Old {
            &unique[..]
        } else {
            &[]
        };
        let create = with_indexes(&create, unique, &keys).unwrap_or(create);
        for shard in &table.targets {
            let mut conn = servers.open(*shard, Role::Prepare).await?;
            if conn.is_external {
                // Shards have every database of the catalog; an external server may not.
                let database = quote_name(&table.name.database);
                let make = format!("CREATE DATABASE IF NOT EXISTS {database}");
                conn.run(&make).await?;
            }
            conn.run(&format!("DROP TABLE IF EXISTS {}", table.shadow_sql()))
                .await?;
            let made = conn.run(&create).await;
            made.map_err(|e| check_constraints::with_hint(e.into(), table))?;
            triggers::validate(&mut conn, table).await?;
            if !table.keeps_source {
                // The rollback window needs the changes from the first moment after the cutover.
                change_log::start(&mut conn, servers.job, table.id, &table.shadow).await?;
            }
        }
    }
    Ok(())
}

/// Returns a point in the binlog such that every earlier change is visible to subsequent reads.
async fn start_point(conn: &mut ServerConn) -> Result<ResumePoint, ReshardError> {
    let none = || ReshardError::new("the binary log is disabled (log_bin is off)");
    // On MySQL, logged changes may not be committed yet; each chunk waits for that.
    let mut point = conn.binlog_end().await?.ok_or_else(none)?;
    if !conn.has(Capability::Binlog) {
        return Ok(point);
    }
    if conn.version.contains("MariaDB") {
        conn.run("START TRANSACTION WITH CONSISTENT SNAPSHOT")
            .await?;
        let sql = "SHOW STATUS WHERE Variable_name IN \
                       ('Binlog_snapshot_file', 'Binlog_snapshot_position')";
        let result = conn.run(sql).await?;
        let rows = result.text_rows()?;
        conn.run("ROLLBACK").await?;
        let value = |name: &str| {
            let mut rows = rows.iter();
            let row = rows.find(|r| r.first().is_some_and(|n| n.is_name(name)))?;
            row.get(1).cloned()
        };
        let file = value("Binlog_snapshot_file").filter(|f| !f.is_empty());
        let offset = value("Binlog_snapshot_position").and_then(|p| p.parse().ok());
        let (file, offset) = file.zip(offset).ok_or_else(none)?;
        // The GTIDs may be slightly ahead, but commits are ordered: the checkpoint's own waits for theirs.
        point.position = Some(BinlogPosition::new(&file, offset));
    }
    // Rows of prepared branches are in the binlog before this position, but not yet visible.
    let before = conn.prepared_branches().await?;
    let mut retries = Backoff::fixed(PREPARED_POLL).within(PREPARED_TIMEOUT);
    loop {
        let now = conn.prepared_branches().await?;
        match before.iter().find(|b| now.contains(b)) {
            None => return Ok(point),
            Some([.., name]) if !retries.wait().await => {
                let text = format!("a transaction is still prepared on {}: {name}", conn.shard);
                return Err(ReshardError::new(text));
            }
            Some(_) => {}
        }
    }
}
