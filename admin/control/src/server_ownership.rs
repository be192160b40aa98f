//! Records which cluster owns a server. Two clusters sharing a server would drop each other's accounts and
//! treat each other's transactions as abandoned, so the second one is refused.

use crate::random::random_string;
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Command, ShardId};
use meta_client::MetaService;
use shard::account::ManagementConn;
use shard::{Login, ShardError};

/// Assigns the cluster a random name if it has none. If the metadata service is unreachable, a later call
/// does it.
pub(crate) async fn name_cluster(meta: &dyn MetaService) -> Result<(), String> {
    if meta.watch().borrow().cluster.is_empty() {
        let name = random_string()?;
        let named = meta.propose(Command::NameCluster { name }, None).await;
        if let Err(error) = named {
            tracing::debug!(%error, "cannot name the cluster yet");
        }
    }
    Ok(())
}

fn foreign_owner_error(shard: &str) -> String {
    format!(
        "shard {shard} belongs to another Shardwright cluster, whose proxies would lose their accounts \
         there; proxies of one cluster must share a metadata service ([meta] endpoints). If that cluster no \
         longer exists, run this on the server: DELETE FROM shardwright_sys.owner"
    )
}

/// Fails if a server belongs to another cluster. An unowned server is claimed for this cluster.
pub(crate) async fn check(
    conn: &mut ManagementConn,
    shard: &str,
    catalog: &Catalog,
) -> Result<(), String> {
    match conn.belongs_to(&catalog.cluster).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(foreign_owner_error(shard)),
        Err(e) => Err(e.to_string()),
    }
}

/// Checks, before a proxy first uses a shard, that the server belongs to this cluster and holds that shard's
/// data. An unreachable server passes and is checked later.
pub(crate) async fn refuse_foreign(manager: &Login, catalog: &Catalog) -> Result<(), String> {
    let shard = catalog.shard_named(&manager.shard).map(|s| s.id.0);
    let checked = async {
        let mut conn = ManagementConn::connect(manager).await?;
        conn.prepare_system().await?;
        if !conn.belongs_to(&catalog.cluster).await? {
            return Ok(Some(foreign_owner_error(&manager.shard)));
        }
        let Some(shard) = shard else { return Ok(None) };
        let is_same_shard = conn.claim_shard_number(shard).await?;
        let known = conn.shard_number().await?.filter(|_| !is_same_shard);
        Ok::<_, ShardError>(known.map(|known| {
            let host = &manager.host;
            let port = manager.port;
            let name = &manager.shard;
            let other = name_of(catalog, known);
            format!(
                "the server at {host}:{port} holds the data of {other}, not that of shard {name}"
            )
        }))
    };
    match checked.await {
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

/// Returns a critical finding if a replacement server for a shard does not hold that shard's data.
pub(crate) async fn inspect_identity(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
    shard: ShardId,
) -> Result<Option<Finding>, ShardError> {
    let place = ManagementConn::connect(login).await?.shard_number().await?;
    let text = match place {
        Some(known) if known == shard.0 => return Ok(None),
        Some(other) => format!("the server holds the data of {}", name_of(catalog, other)),
        None => "the server has never been this shard or a copy of it".to_string(),
    };
    let advice = "give the address of a replica or a copy of the shard's server; --force accepts the server \
        as it is";
    Ok(Some(Finding::new(
        Severity::Critical,
        subject,
        text,
        advice,
    )))
}

/// Claims a server for this cluster, regardless of its previous owner.
pub(crate) async fn claim(manager: &Login, catalog: &Catalog) -> Result<(), ShardError> {
    let mut conn = ManagementConn::connect(manager).await?;
    conn.prepare_system().await?;
    conn.force_owner(&catalog.cluster).await
}

/// Returns a critical finding if a prospective external server is an instance of a shard, in any cluster.
pub(crate) async fn inspect_external(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<Finding>, ShardError> {
    if let Some(foreign) = inspect(subject, login, catalog).await? {
        return Ok(Some(foreign));
    }
    let number = ManagementConn::connect(login).await?.shard_number().await?;
    let shard = number.and_then(|number| catalog.shards.get(&ShardId(number)));
    Ok(shard.map(|shard| {
        let text = format!("the server holds the data of shard {}", shard.name);
        Finding::new(
            Severity::Critical,
            subject,
            text,
            "use a server outside the cluster",
        )
    }))
}

/// Returns a critical finding if the server belongs to another cluster.
pub(crate) async fn inspect(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<Finding>, ShardError> {
    let owner = ManagementConn::connect(login).await?.owner().await?;
    Ok(owner.filter(|o| *o != catalog.cluster).map(|_| {
        let text = "the server belongs to another Shardwright cluster";
        let advice = "use another server; if that cluster no longer exists or should lose the server, use \
            --force";
        Finding::new(Severity::Critical, subject, text, advice)
    }))
}
