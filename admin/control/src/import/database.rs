//! Every table that a shard has in a database enters the catalog as it is. So a server that has served alone
//! becomes a part of a cluster; its rows are spread afterwards, while it serves.

use super::{Broken, Wanted, import, refused};
use crate::Cluster;
use crate::probe::connect;
use catalog::{Answer, Placement, TableName};
use meta_client::MetaError;
use schema::read;
use sql::shard_by::{Rule, ShardBy};

/// What is to be imported, by whom.
pub(crate) struct WholeDatabase {
    pub name: String,
    /// The shard that has its tables.
    pub shard: String,
    /// Who asks.
    pub who: String,
    /// Only look.
    pub dry_run: bool,
}

/// Imports what the catalog does not know yet, one table after the other. What is there when one is refused
/// stays, and the next time begins with that one.
pub(crate) async fn import_database(
    cluster: &Cluster,
    wanted: WholeDatabase,
) -> Result<(Answer, Vec<String>), MetaError> {
    let (catalog, shard) = (cluster.catalog(), &wanted.shard);
    let handle = cluster.shards.shard_or_guest(shard);
    let handle = handle.filter(|_| catalog.server_named(shard).is_some());
    let handle = handle.ok_or_else(|| refused(format!("there is no shard {shard}")))?;
    let found = async {
        let mut conn = connect(handle.strongest()).await?;
        read::database(&mut conn, &wanted.name).await
    };
    let found = found.await.map_err(Broken::from)?;
    let mut answer = Answer::Done {
        epoch: catalog.epoch,
    };
    let (mut notes, mut taken, mut imported) = (Vec::new(), Vec::new(), 0);
    for (table, info) in found {
        let name = TableName::new(&wanted.name, &table);
        if let Some(known) = catalog.tables.get(&name) {
            let is_another = match &known.placement {
                Placement::Single(id) | Placement::View(id) => catalog.shard_name(*id) != shard,
                _ => catalog.guest_named(shard).is_some(),
            };
            taken.extend(is_another.then_some(name.to_string()));
            continue;
        }
        if info.definition.view.is_some() {
            notes.push(format!(
                "{name} is a view: CREATE OR REPLACE VIEW through a proxy makes it known"
            ));
            continue;
        }
        let by = ShardBy::Single {
            shard: Some(shard.clone()),
        };
        let rule = Rule { by, with: None };
        let one = Wanted {
            name: name.clone(),
            clause: rule.to_string(),
            rule,
            who: wanted.who.clone(),
            dry_run: wanted.dry_run,
        };
        let done = import(cluster, one).await;
        answer = done
            .map_err(|e| {
                refused(format!(
                    "{name}: {e}; {imported} tables before it are imported"
                ))
            })?
            .answer;
        notes.push(format!("{name}: on {shard}"));
        imported += 1;
    }
    let left_out =
        |name| format!("{name} is NOT imported: the cluster has another table of that name");
    let taken: Vec<_> = taken.iter().map(left_out).collect();
    notes.extend(taken.iter().cloned());
    match imported {
        0 if !taken.is_empty() => Err(refused(taken.join("; "))),
        0 => Err(refused(format!(
            "{shard} has no table in {} that the catalog does not know",
            wanted.name
        ))),
        _ => Ok((answer, notes)),
    }
}
