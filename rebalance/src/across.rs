//! Tables that move between a guest and the shards: what they are on the other kind of server. That server is
//! asked: an empty table is made there, read back and dropped.

use crate::Trouble;
use crate::conns::Servers;
use crate::names::{MOVE_DATABASE, quoted};
use crate::prepare::exact_definition;
use crate::table::Route;
use catalog::guest::Translation;
use catalog::{Catalog, JobId, ShardId, Table, TableDefinition, TableName};
use meta_client::MetaService;
use schema::translate::{Collations, Draft, DraftItem, obstacles, unlike};
use schema::weights::charset_of;
use schema::{difference, read};
use shard::{ServerConn, ShardDirectory, ShardError};
use sql::Flavor;
use sql::ident::{quote_name, quote_string};
use std::collections::BTreeSet;
use std::sync::Arc;

/// ER_KEY_COLUMN_DOES_NOT_EXITS, ER_BAD_FIELD_ERROR, ER_CHECK_CONSTRAINT_REFERS_UNKNOWN_COLUMN.
const LACKS_COLUMN: [u16; 3] = [1072, 1054, 3820];

/// A translation, or everything that stands in its way.
pub type Translated = Result<Translation, Vec<String>>;

/// What a table of the server `from` is on the server `to`, with these collations instead of others.
pub async fn translate(
    (meta, shards): (Arc<dyn MetaService>, Arc<ShardDirectory>),
    table: &Table,
    (from, to): (ShardId, ShardId),
    collations: &Collations,
) -> Result<Translated, Trouble> {
    let servers = Servers {
        shards,
        meta,
        job: JobId(0),
        driver: 0,
    };
    let (name, before) = (&table.name, &table.definition);
    let (mut source, mut target) = (servers.plain(from).await?, servers.plain(to).await?);
    let (create, default) = as_it_is(&mut source, name).await?;
    if let Some(why) = changed(&mut source, table).await? {
        return Ok(Err(vec![why]));
    }
    let mut found = obstacles(name, before, collations);
    let mut usable = collations.clone();
    let columns = before.columns.iter().map(|c| c.collation.as_str());
    let used: BTreeSet<_> = columns.chain([&*default]).collect();
    for collation in used.into_iter().filter(|c| !c.is_empty()) {
        if let Some(why) = lacking(&mut target, collation, collations).await? {
            found.push(why);
            // With one that every server has, what else is in the way is found too.
            let charset = charset_of(collation).unwrap_or("utf8mb4");
            usable.insert(collation, &format!("{charset}_bin"));
        }
    }
    let flavors = [&source, &target].map(|c| Flavor::from_version(&c.version));
    let draft = Draft::of(&create, (before, &default), flavors, &usable);
    let unread = || Trouble::new(format!("the definition of {name} could not be read"));
    let draft = draft.ok_or_else(unread)?;
    let mut trial = Trial::on(target).await?;
    let (create, shard) = (draft.create(), trial.conn.shard.clone());
    let mut after = match trial.read_back(&create).await? {
        Ok(after) => after,
        Err((_, whole)) => {
            let mut refused = trial.refused_items(&draft).await?;
            if refused.is_empty() {
                refused.push(format!("its options or partitions ({whole})"));
            }
            let text = |what| format!("{name}: {shard} does not take {what}: change that first");
            found.extend(refused.into_iter().map(text));
            return Ok(Err(found));
        }
    };
    let text = |what| format!("{name} would not be the same on {shard}: {what}");
    found.extend(unlike(before, &after, &usable).into_iter().map(text));
    after.foreign_keys.clone_from(&before.foreign_keys);
    Ok(match found.is_empty() {
        true => Ok(Translation {
            create,
            before: before.clone(),
            after: Arc::new(after),
        }),
        false => Err(found),
    })
}

/// SHOW CREATE TABLE, and the collation that new columns get.
async fn as_it_is(conn: &mut ServerConn, name: &TableName) -> Result<(String, String), Trouble> {
    let create = exact_definition(conn, name).await?;
    let ask = format!(
        "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
        quote_string(&name.database, false),
        quote_string(&name.table, false)
    );
    let default = conn.run(&ask).await?.text_rows()?.concat().pop();
    let missing = || Trouble::new(format!("{name} is no table on {}", conn.shard));
    Ok((create, default.ok_or_else(missing)?))
}

/// Why a collation cannot be had on a server, as it is or as what was chosen for it.
async fn lacking(
    conn: &mut ServerConn,
    collation: &str,
    chosen: &Collations,
) -> Result<Option<String>, Trouble> {
    let charset = charset_of(collation).unwrap_or("utf8mb4");
    let wanted = chosen.of(collation);
    let ask = format!(
        "SELECT CONVERT('' USING {charset}) COLLATE {}",
        quote_name(wanted)
    );
    let is_there = match conn.run(&ask).await {
        // Where MariaDB has these names of MySQL, they stand for collations of a later Unicode.
        Ok(_) => chosen.has(collation) || !wanted.contains("_0900_"),
        Err(ShardError::Server { .. }) => false,
        Err(e) => return Err(e.into()),
    };
    let shard = &conn.shard;
    Ok((!is_there).then(|| {
        format!(
            "{shard} has no collation {wanted} for {charset}: choose one that it has, by which texts are \
             compared and sorted from then on, with --collation {collation}=NAME"
        )
    }))
}

/// A server's code and text.
type Refused = (u16, String);

/// Makes empty tables and drops them again.
struct Trial {
    conn: ServerConn,
    name: TableName,
}

impl Trial {
    async fn on(mut conn: ServerConn) -> Result<Trial, Trouble> {
        let database = quote_name(MOVE_DATABASE);
        conn.run(&format!("CREATE DATABASE IF NOT EXISTS {database}"))
            .await?;
        // What a server would change in silence is refused.
        let strict =
            "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION'";
        conn.run(strict).await?;
        let name = TableName::new(MOVE_DATABASE, format!("trial_{}", conn.thread_id));
        let mut trial = Trial { conn, name };
        trial.drop_table().await?;
        Ok(trial)
    }

    async fn drop_table(&mut self) -> Result<(), Trouble> {
        let sql = format!("DROP TABLE IF EXISTS {}", quoted(&self.name));
        Ok(self.conn.run(&sql).await.map(drop)?)
    }

    async fn read_back(
        &mut self,
        create: &str,
    ) -> Result<Result<TableDefinition, Refused>, Trouble> {
        let sql = format!("CREATE TABLE {} {create}", quoted(&self.name));
        match self.conn.run(&sql).await {
            Ok(_) => {}
            Err(ShardError::Server { err, .. }) => return Ok(Err((err.code, err.message))),
            Err(e) => return Err(e.into()),
        }
        let found = read::table(&mut self.conn, &self.name).await?;
        self.drop_table().await?;
        let gone = || Trouble::new(format!("{} was dropped while it was read", self.name));
        Ok(Ok(found.ok_or_else(gone)?.definition))
    }

    /// Columns, keys and checks that the server refuses, each tried beside the columns that it takes.
    async fn refused_items(&mut self, draft: &Draft) -> Result<Vec<String>, Trouble> {
        let (mut columns, mut out) = (Vec::<&DraftItem>::new(), Vec::new());
        for item in draft.in_order_of_need() {
            let with_it = Draft::alone(columns.iter().copied().chain([item]));
            match self.read_back(&with_it).await? {
                Ok(_) => columns.extend(item.is_column().then_some(item)),
                // Only the trial's table lacks it.
                Err((code, _)) if shard::LACKS_PRIMARY_KEY.contains(&code) => {
                    columns.extend(item.is_column().then_some(item))
                }
                // It uses a column that is named already.
                Err((code, _)) if LACKS_COLUMN.contains(&code) && !out.is_empty() => {}
                Err((_, why)) => out.push(format!("{} ({why})", item.text)),
            }
        }
        Ok(out)
    }
}

/// What has come in the way of tables that change the kind of server: the applications of a guest may change
/// its tables, and make others.
pub(crate) async fn in_the_way(
    servers: &Servers,
    catalog: &Catalog,
    route: &Route,
) -> Result<Vec<String>, Trouble> {
    let mut out = Vec::new();
    for table in route.tables.iter().filter(|t| t.crossing.is_some()) {
        let name = &table.name;
        for shard in &table.targets {
            let mut conn = servers.plain(*shard).await?;
            let (found, at) = (read::table(&mut conn, name).await?, &conn.shard);
            out.extend(found.map(|_| format!("{at} has a table {name} already: drop it there")));
        }
        if let Some((shard, known)) = table.sources.first().zip(catalog.tables.get(name)) {
            out.extend(changed(&mut servers.plain(*shard).await?, known).await?);
        }
    }
    Ok(out)
}

/// In what a server's table is not the one of the catalog.
async fn changed(conn: &mut ServerConn, known: &Table) -> Result<Option<String>, Trouble> {
    let name = &known.name;
    let (found, at) = (read::table(conn, name).await?, &conn.shard);
    let what = found.and_then(|f| difference(&f.definition, &known.definition, "the catalog"));
    Ok(what.map(|what| {
        format!(
            "{name} was changed on {at} ({what}): shardctl table refresh, while it does not move"
        )
    }))
}
