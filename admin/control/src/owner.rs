//! Whose a server is. Two clusters that were given the same one would end each other's accounts, and take
//! each other's transactions for forgotten ones: the second is refused.

use crate::accounts::random_text;
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Command, ShardId};
use meta_client::MetaService;
use shard::account::Manager;
use shard::{Login, ShardError};

/// Gives the cluster its name if it has none. One whose metadata service cannot be reached gets it later.
pub(crate) async fn name_cluster(meta: &dyn MetaService) -> Result<(), String> {
    if meta.watch().borrow().cluster.is_empty() {
        let name = random_text()?;
        let named = meta.propose(Command::NameCluster { name }, None).await;
        if let Err(error) = named {
            tracing::debug!(%error, "the cluster has no name yet");
        }
    }
    Ok(())
}

fn of_another(shard: &str) -> String {
    format!(
        "shard {shard} belongs to another Shardwright cluster, whose proxies would lose their accounts \
         there; proxies of one cluster share a metadata service ([meta] endpoints). If that cluster is \
         gone for good, say so on the server: DELETE FROM shardwright_sys.owner"
    )
}

/// Fails if a server belongs to another cluster; one that no cluster has is this one's from now on.
pub(crate) async fn check(m: &mut Manager, shard: &str, catalog: &Catalog) -> Result<(), String> {
    match m.belongs_to(&catalog.cluster).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(of_another(shard)),
        Err(e) => Err(e.to_string()),
    }
}

/// The same before a proxy uses a shard at all, and that the server has the rows of that shard. What cannot
/// be asked now is looked at when it can.
pub(crate) async fn refuse_foreign(manager: &Login, catalog: &Catalog) -> Result<(), String> {
    let shard = catalog.shard_named(&manager.shard).map(|s| s.id.0);
    let looked = async {
        let mut m = Manager::connect(manager).await?;
        m.prepare_system().await?;
        if !m.belongs_to(&catalog.cluster).await? {
            return Ok(Some(of_another(&manager.shard)));
        }
        let Some(shard) = shard else { return Ok(None) };
        let is_it = m.is_place_of(shard).await?;
        let known = m.place().await?.filter(|_| !is_it);
        Ok::<_, ShardError>(known.map(|known| {
            let (host, port) = (&manager.host, manager.port);
            let (name, other) = (&manager.shard, name_of(catalog, known));
            format!(
                "the server at {host}:{port} has the rows of {other}, not those of shard {name}"
            )
        }))
    };
    match looked.await {
        Ok(Some(why)) => Err(why),
        _ => Ok(()),
    }
}

fn name_of(catalog: &Catalog, shard: u32) -> String {
    match catalog.shards.get(&ShardId(shard)) {
        Some(shard) => format!("shard {}", shard.name),
        None => "a shard that has left the cluster".to_string(),
    }
}

/// What an inspection says of a server that is to take a shard's place, and has not its rows.
pub(crate) async fn inspect_place(
    subject: &str,
    login: &Login,
    (catalog, shard): (&Catalog, ShardId),
) -> Result<Option<Finding>, ShardError> {
    let place = Manager::connect(login).await?.place().await?;
    let text = match place {
        Some(known) if known == shard.0 => return Ok(None),
        Some(other) => format!("it has the rows of {}", name_of(catalog, other)),
        None => "it has never been this shard, nor a copy of it".to_string(),
    };
    let advice =
        "give the address of a replica or of a copy of its server; --force takes it as it is";
    Ok(Some(Finding::new(
        Severity::Critical,
        subject,
        text,
        advice,
    )))
}

/// Makes a server this cluster's, whosever it was.
pub(crate) async fn take(manager: &Login, catalog: &Catalog) -> Result<(), ShardError> {
    let mut m = Manager::connect(manager).await?;
    m.prepare_system().await?;
    m.take_for(&catalog.cluster).await
}

/// What an inspection says of a server that another cluster has.
pub(crate) async fn inspect(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<Finding>, ShardError> {
    let owner = Manager::connect(login).await?.owner().await?;
    Ok(owner.filter(|o| *o != catalog.cluster).map(|_| {
        let text = "it belongs to another Shardwright cluster";
        let advice = "take another server; if that cluster is gone for good, or is to lose it, --force \
             takes it";
        Finding::new(Severity::Critical, subject, text, advice)
    }))
}
