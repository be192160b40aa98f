//! Translates table definitions for moves between an external server and shards that run different
//! engines (MySQL and MariaDB). The target server validates the translation: an empty table is created there,
//! read back and dropped.

use crate::ReshardError;
use crate::ddl::table_definition::exact_definition;
use crate::model::copy_plan::CopyPlan;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use catalog::external_server::Translation;
use catalog::{Catalog, Placement, ShardId, Table, TableDefinition, TableName};
use errors::number::{
    ER_BAD_FIELD_ERROR, ER_CHECK_CONSTRAINT_REFERS_UNKNOWN_COLUMN, ER_KEY_COLUMN_DOES_NOT_EXITS,
};
use meta_client::MetaService;
use schema::collation_weights::charset_of;
use schema::translate::{CollationMap, TranslatedItem, TranslatedTable, mismatches, obstacles};
use schema::{difference, read};
use shard::{ServerConn, ShardDirectory, ShardError};
use sql::Flavor;
use sql::ident::quote_name;
use sql::literal::quote_string;
use std::collections::BTreeSet;
use std::sync::Arc;

const UNKNOWN_COLUMN: [u16; 3] = [
    ER_KEY_COLUMN_DOES_NOT_EXITS,
    ER_BAD_FIELD_ERROR,
    ER_CHECK_CONSTRAINT_REFERS_UNKNOWN_COLUMN,
];

/// A translated definition, or every obstacle to the translation. Servers of the same kind need none.
pub type TranslationResult = Result<Option<Translation>, Vec<String>>;

/// Translates a table from server `from` to server `to`, applying the substitutions in `collations`.
pub async fn translate(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    table: &Table,
    from: ShardId,
    to: ShardId,
    collations: &CollationMap,
) -> Result<TranslationResult, ReshardError> {
    let servers = Servers::without_job(meta, shards);
    let name = &table.name;
    let before = &table.definition;
    let mut source = servers.connect(from).await?;
    let mut target = servers.connect(to).await?;
    let flavors = [&source, &target].map(|c| Flavor::from_version(&c.version));
    if flavors[0].mariadb == flavors[1].mariadb {
        return Ok(Ok(None));
    }
    let (create, default) = read_definition(&mut source, name).await?;
    if let Some(why) = schema_drift(&mut source, table).await? {
        return Ok(Err(vec![why]));
    }
    let mut found = obstacles(name, before, collations);
    let mut usable = collations.clone();
    let columns = before.columns.iter().map(|c| c.collation.as_str());
    let used: BTreeSet<_> = columns.chain([&*default]).collect();
    for collation in used.into_iter().filter(|c| !c.is_empty()) {
        if let Some(why) = missing_collation(&mut target, collation, collations).await? {
            found.push(why);
            // Substitute a collation that every server has, so that the other obstacles are found too.
            let charset = charset_of(collation).unwrap_or("utf8mb4");
            usable.insert(collation, &format!("{charset}_bin"));
        }
    }
    let draft = TranslatedTable::of(&create, before, &default, flavors, &usable);
    let unreadable = || ReshardError::new(format!("the definition of {name} could not be read"));
    let draft = draft.ok_or_else(unreadable)?;
    let mut trial = TrialTable::on(target).await?;
    let create = draft.create();
    let shard = trial.conn.shard.clone();
    let mut after = match trial.read_back(&create).await? {
        Ok(after) => after,
        Err((_, message)) => {
            let mut refused = trial.refused_items(&draft).await?;
            if refused.is_empty() {
                refused.push(format!("its table options or partitioning ({message})"));
            }
            let text = |what| format!("{name}: {shard} does not accept {what}: change that first");
            found.extend(refused.into_iter().map(text));
            return Ok(Err(found));
        }
    };
    let text = |what| format!("{name} would differ on {shard}: {what}");
    found.extend(mismatches(before, &after, &usable).into_iter().map(text));
    after.foreign_keys.clone_from(&before.foreign_keys);
    Ok(if found.is_empty() {
        Ok(Some(Translation {
            create,
            before: before.clone(),
            after: Arc::new(after),
        }))
    } else {
        Err(found)
    })
}

/// Returns the table's `CREATE TABLE` statement and its default collation.
async fn read_definition(
    conn: &mut ServerConn,
    name: &TableName,
) -> Result<(String, String), ReshardError> {
    let create = exact_definition(conn, name).await?;
    let sql = format!(
        "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
        quote_string(&name.database),
        quote_string(&name.table)
    );
    let default = conn.run(&sql).await?.text_rows()?.concat().pop();
    let missing = || ReshardError::new(format!("table {name} does not exist on {}", conn.shard));
    Ok((create, default.ok_or_else(missing)?))
}

/// Returns an obstacle if the server lacks the collation, or the substitute chosen for it.
async fn missing_collation(
    conn: &mut ServerConn,
    collation: &str,
    chosen: &CollationMap,
) -> Result<Option<String>, ReshardError> {
    let charset = charset_of(collation).unwrap_or("utf8mb4");
    let wanted = chosen.of(collation);
    let sql = format!(
        "SELECT CONVERT('' USING {charset}) COLLATE {}",
        quote_name(wanted)
    );
    let is_there = match conn.run(&sql).await {
        // MariaDB accepts these MySQL names as aliases for collations of a later Unicode version.
        Ok(_) => chosen.has(collation) || !wanted.contains("_0900_"),
        Err(ShardError::Server { .. }) => false,
        Err(e) => return Err(e.into()),
    };
    let shard = &conn.shard;
    Ok((!is_there).then(|| {
        format!(
            "{shard} has no collation {wanted} for {charset}: choose a replacement with --collation \
             {collation}=NAME; strings are compared and sorted by it after the move"
        )
    }))
}

/// A server's error code and message.
type ServerRefusal = (u16, String);

/// Creates and drops an empty table to test which definitions a server accepts.
struct TrialTable {
    conn: ServerConn,
    name: TableName,
}

impl TrialTable {
    async fn on(mut conn: ServerConn) -> Result<TrialTable, ReshardError> {
        let database = quote_name(MOVE_DATABASE);
        conn.run(&format!("CREATE DATABASE IF NOT EXISTS {database}"))
            .await?;
        // Make the server refuse definitions that it would otherwise adjust silently.
        let strict =
            "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION'";
        conn.run(strict).await?;
        let name = TableName::new(MOVE_DATABASE, format!("trial_{}", conn.thread_id));
        let mut trial = TrialTable { conn, name };
        trial.drop_table().await?;
        Ok(trial)
    }

    async fn drop_table(&mut self) -> Result<(), ReshardError> {
        let sql = format!("DROP TABLE IF EXISTS {}", self.name.quoted());
        Ok(self.conn.run(&sql).await.map(drop)?)
    }

    async fn read_back(
        &mut self,
        create: &str,
    ) -> Result<Result<TableDefinition, ServerRefusal>, ReshardError> {
        let sql = format!("CREATE TABLE {} {create}", self.name.quoted());
        match self.conn.run(&sql).await {
            Ok(_) => {}
            Err(ShardError::Server { err, .. }) => return Ok(Err((err.code, err.message))),
            Err(e) => return Err(e.into()),
        }
        let found = read::table(&mut self.conn, &self.name).await?;
        self.drop_table().await?;
        let gone = || ReshardError::new(format!("{} was dropped while being read", self.name));
        Ok(Ok(found.ok_or_else(gone)?.definition))
    }

    /// Lists the columns, keys and checks that the server refuses. Each is tested together with the columns
    /// accepted so far.
    async fn refused_items(
        &mut self,
        draft: &TranslatedTable,
    ) -> Result<Vec<String>, ReshardError> {
        let mut columns = Vec::<&TranslatedItem>::new();
        let mut out = Vec::new();
        for item in draft.in_dependency_order() {
            let with_item = TranslatedTable::trial_table(columns.iter().copied().chain([item]));
            match self.read_back(&with_item).await? {
                Ok(_) => columns.extend(item.is_column().then_some(item)),
                // Only the trial table lacks a primary key.
                Err((code, _)) if shard::LACKS_PRIMARY_KEY.contains(&code) => {
                    columns.extend(item.is_column().then_some(item))
                }
                // The item uses a column that was already reported.
                Err((code, _)) if UNKNOWN_COLUMN.contains(&code) && !out.is_empty() => {}
                Err((_, why)) => out.push(format!("{} ({why})", item.text)),
            }
        }
        Ok(out)
    }
}

/// Finds obstacles that have appeared for a migration: applications of an external server can alter
/// its tables and create new ones at any time.
pub(crate) async fn find_obstacles(
    servers: &Servers,
    catalog: &Catalog,
    plan: &CopyPlan,
) -> Result<Vec<String>, ReshardError> {
    let mut out = Vec::new();
    let is_external = |placement: &Placement| catalog.external_server_of(placement).is_some();
    for table in plan
        .tables
        .iter()
        .filter(|t| is_external(&t.from) || is_external(&t.to))
    {
        let name = &table.name;
        for shard in &table.targets {
            let mut conn = servers.connect(*shard).await?;
            let found = read::table(&mut conn, name).await?;
            let at = &conn.shard;
            out.extend(found.map(|_| format!("{at} already has a table {name}: drop it there")));
        }
        if let Some((shard, known)) = table.sources.first().zip(catalog.tables.get(name)) {
            out.extend(schema_drift(&mut servers.connect(*shard).await?, known).await?);
        }
    }
    Ok(out)
}

/// Describes how the server's table differs from its definition in the catalog, if it does.
pub(crate) async fn schema_drift(
    conn: &mut ServerConn,
    known: &Table,
) -> Result<Option<String>, ReshardError> {
    let name = &known.name;
    let found = read::table(conn, name).await?;
    let at = &conn.shard;
    let what = found.and_then(|f| difference(&f.definition, &known.definition, "the catalog"));
    Ok(what.map(|what| {
        format!(
            "{name} was changed on {at} ({what}): run shardctl table refresh while the table is not being \
             moved"
        )
    }))
}
