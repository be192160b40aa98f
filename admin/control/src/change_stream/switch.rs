//! Enables and disables the stream, together with its tables.

use crate::connection::connect;
use crate::refusal::refused;
use crate::{Cluster, probe, stream_checks};
use admin_types::stream::StreamOptions;
use catalog::stream::{NewStream, StreamCommand, StreamRetention};
use catalog::{Catalog, Change, ChangeResult, Command, Privilege, Rejected, Shard};
use meta_client::MetaError;
use shard::ServerConn;
use stream::identity::UUID_PREFIX;
use stream::store;

const DEFAULT_RETENTION: StreamRetention = StreamRetention {
    age_s: 7 * 86_400,
    bytes: 10 << 30,
};
/// Not 0, in which a MariaDB replica logs its own writes, such as the dump that seeds it.
const GTID_DOMAIN: u32 = 1;
const LOCK_WAIT_S: u64 = 25;

type Outcome = Result<(ChangeResult, Vec<String>), MetaError>;

/// Who enables or disables the stream, and on which terms.
pub(crate) struct StreamSwitch {
    pub(crate) who: String,
    pub(crate) dry_run: bool,
    pub(crate) expected_epoch: Option<u64>,
}

impl StreamSwitch {
    /// Enables the stream, or changes the retention of one that is on.
    pub(crate) async fn enable(&self, cluster: &Cluster, options: StreamOptions) -> Outcome {
        let catalog = cluster.meta.confirmed_catalog().await?;
        let current = catalog.stream.as_ref().map(|stream| &stream.spec);
        let base = current.map_or(DEFAULT_RETENTION, |spec| spec.retention);
        let retention = StreamRetention {
            age_s: options.keep_s.unwrap_or(base.age_s),
            bytes: options.keep_bytes.unwrap_or(base.bytes),
        };
        if retention.age_s == 0 || retention.bytes == 0 {
            return Err(refused("the change stream's retention cannot be zero"));
        }
        let storage = storage_shard(&catalog, options.shard.as_deref())?;
        if let Some(current) = current {
            let obstacle = if !catalog.is_streaming() {
                "has stopped"
            } else if options.shard.is_some() && storage.id != current.storage {
                "cannot move to another shard"
            } else {
                let result = self
                    .submit(cluster, StreamCommand::SetRetention(retention))
                    .await?;
                return Ok((
                    result,
                    vec!["the change stream was already on; it keeps its positions".into()],
                ));
            };
            return Err(refused(format!(
                "the change stream {obstacle}: run shardctl stream disable first"
            )));
        }
        let spec = new_stream(storage, retention)?;
        let server_id = spec.server_id;
        let command = StreamCommand::Enable(spec);
        catalog.apply(&Command::Stream(command.clone()))?;
        let findings = stream_checks::inspect(cluster).await;
        probe::refuse_critical(&findings)?;
        let mut conn = lock_tables(cluster, storage).await?;
        if !self.dry_run {
            store::create_tables(&mut conn, server_id)
                .await
                .map_err(refused)?;
        }
        let result = self.submit(cluster, command).await?;
        conn.quit().await;
        let mut notes = probe::notes(&findings);
        notes.push(format!(
            "these accounts can read all changes of all tables: {}",
            readers(&catalog)
        ));
        if storage.replicas().is_empty() {
            notes.push(format!(
                "shard {} stores the stream, and has no replica",
                storage.name
            ));
        }
        Ok((result, notes))
    }

    /// Disables the stream and drops its tables. If it is off, drops what an interrupted command has left.
    pub(crate) async fn disable(&self, cluster: &Cluster) -> Outcome {
        let catalog = cluster.meta.confirmed_catalog().await?;
        let storage = catalog.stream.as_ref().map(|stream| stream.spec.storage);
        let result = match storage {
            Some(_) => self.submit(cluster, StreamCommand::Disable).await?,
            None => ChangeResult::Done {
                epoch: catalog.epoch,
            },
        };
        let mut notes = Vec::new();
        let may_store = |shard: &&Shard| {
            shard.has(catalog::Capability::SystemTables) && storage.is_none_or(|id| id == shard.id)
        };
        for shard in catalog
            .shards
            .values()
            .filter(may_store)
            .filter(|_| !self.dry_run)
        {
            if let Err(why) = drop_tables(cluster, shard).await {
                notes.push(format!(
                    "repeat the command to delete the events on {}: {why}",
                    shard.name
                ));
            }
        }
        Ok((result, notes))
    }

    async fn submit(
        &self,
        cluster: &Cluster,
        command: StreamCommand,
    ) -> Result<ChangeResult, MetaError> {
        if self.dry_run {
            let epoch = cluster.catalog().epoch;
            return Ok(ChangeResult::Done { epoch });
        }
        let change = Change::Catalog(Command::Stream(command));
        cluster
            .meta
            .submit(&self.who, change, self.expected_epoch)
            .await
    }
}

/// Returns the named shard, or else the first that has a replica, or else the first.
fn storage_shard<'c>(catalog: &'c Catalog, name: Option<&str>) -> Result<&'c Shard, Rejected> {
    let candidates = catalog
        .shards
        .values()
        .filter(|shard| name.is_none_or(|name| name == shard.name));
    let best = candidates.min_by_key(|shard| shard.replicas().is_empty());
    best.ok_or_else(|| {
        Rejected::Missing(format!("shard {}", name.unwrap_or("for the change stream")))
    })
}

/// Draws a new identity, so that no GTID of an earlier stream is valid.
fn new_stream(storage: &Shard, retention: StreamRetention) -> Result<NewStream, MetaError> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| refused("cannot generate random numbers"))?;
    let random = u128::from_be_bytes(bytes);
    let digits = format!("{random:032x}");
    let groups = [8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]);
    Ok(NewStream {
        uuid: format!("{UUID_PREFIX}{}", groups.join("-")),
        // Above the ids that people choose, and within the signed integer of some consumers.
        server_id: (1 << 30) | (random as u32 >> 2),
        domain: GTID_DOMAIN,
        storage: storage.id,
        retention,
    })
}

/// Lists the users and roles with REPLICATION SLAVE, also through a role.
fn readers(catalog: &Catalog) -> String {
    let holders = catalog.users.iter().filter(|(_, user)| {
        let grants = catalog.privileges_of(user, &user.roles.keys().cloned().collect());
        grants.global().has(Privilege::ReplicationSlave)
    });
    let names = holders.map(|(name, _)| name.as_str());
    Vec::from_iter(names.chain(["the [[users]] of the proxies' configuration"])).join(", ")
}

async fn drop_tables(cluster: &Cluster, shard: &Shard) -> Result<(), MetaError> {
    let mut conn = lock_tables(cluster, shard).await?;
    store::drop_tables(&mut conn).await.map_err(refused)?;
    conn.quit().await;
    Ok(())
}

/// Returns a connection that may replace the shard's stream tables: while it is open, no stream uses them.
async fn lock_tables(cluster: &Cluster, shard: &Shard) -> Result<ServerConn, MetaError> {
    let handle = cluster.shard_handle(&shard.name)?;
    let mut conn = connect(handle.privileged_login()).await.map_err(refused)?;
    conn.run(&format!("SET SESSION lock_wait_timeout = {LOCK_WAIT_S}"))
        .await
        .map_err(refused)?;
    let is_locked = conn.get_internal_lock("stream_tables", LOCK_WAIT_S).await;
    if !is_locked.map_err(refused)? || cluster.meta.confirmed_catalog().await?.stream.is_some() {
        return Err(refused(
            "another command is enabling or disabling the change stream",
        ));
    }
    Ok(conn)
}
