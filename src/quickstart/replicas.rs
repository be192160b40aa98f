//! `quickstart --replicas`: starts empty servers, and adds them as replicas through the admin API.

use super::servers::{self, Server, ServerNumber};
use crate::cli::{QUICKSTART_ADMIN_PORT, QuickstartArgs};
use admin_types::command::{AdminCommand, CommandRequest, CommandResponse};
use admin_types::instance::{InstanceView, ReplicationCommand};
use anyhow::{Result, anyhow, bail};
use meta_client::http::Http;
use meta_client::token;
use std::path::{Path, PathBuf};
use std::time::Duration;
use supervisor::Backoff;

/// File in a replica's directory that records that it was added, so that a removed one stays removed.
const ADDED_FILE: &str = "added";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for all instances to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the number of replicas that the quickstart has created for a shard.
pub(super) fn count(dir: &Path, shard: usize) -> usize {
    let numbers = (2..).map(|instance| ServerNumber { shard, instance });
    numbers.take_while(|n| n.dir(dir).is_dir()).count()
}

/// Starts the existing replicas of `shards`, and creates more until each has `wanted`.
pub(super) fn start(
    args: &QuickstartArgs,
    dir: &Path,
    shards: &[Server],
    wanted: usize,
    print_line: fn(&str),
) -> Result<Vec<Server>> {
    let mut numbers = Vec::new();
    for shard in shards.iter().map(|s| s.number.shard) {
        let last = 1 + wanted.max(count(dir, shard));
        numbers.extend((2..=last).map(|instance| ServerNumber { shard, instance }));
    }
    servers::start_all(dir, &numbers, &args.shard_option, print_line)
}

/// Adds the new ones among `replicas` to their shards, and waits until all instances of those shards are
/// ready. Returns these instances.
pub(super) async fn attach(
    dir: &Path,
    admin: &str,
    replicas: &[Server],
    print_line: fn(&str),
) -> Result<Vec<InstanceView>> {
    let Some(last) = replicas.iter().map(|r| r.number.instance).max() else {
        return Ok(Vec::new());
    };
    let http = Http::new(&token::read(&dir.join("token"))?, None)?.on_behalf_of("quickstart");
    // After a restart, the failover leader first has to start a new term on each shard.
    let mut instances = wait_until_ready(&http, admin, replicas).await?;
    // The shards provision in parallel, one replica each at a time.
    for instance in 2..=last {
        for replica in replicas.iter().filter(|r| r.number.instance == instance) {
            let added = replica.number.dir(dir).join(ADDED_FILE);
            let has_shard = instances.iter().any(|i| i.shard == replica.name);
            let is_known = instances.iter().any(|i| i.address == address(replica));
            if has_shard && !is_known && !added.exists() {
                print_line(&format!("adding replica {}-{instance}", replica.name));
                add(&http, admin, replica).await?;
                std::fs::write(added, "")?;
            }
        }
        instances = wait_until_ready(&http, admin, replicas).await?;
    }
    for i in instances.iter().filter(|i| i.errant.is_some()) {
        print_line(&format!(
            "{0} is {1}; run: shardctl instance rebuild {0}",
            i.name,
            i.status()
        ));
    }
    Ok(instances)
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

async fn add(http: &Http, admin: &str, replica: &Server) -> Result<()> {
    let request = CommandRequest::new(AdminCommand::Replication(ReplicationCommand::AddInstance {
        shard: replica.name.clone(),
        host: "127.0.0.1".to_string(),
        port: replica.port,
        zone: String::new(),
    }));
    let reply: Result<CommandResponse, _> = http
        .post(admin, "/v1/commands", &request, REQUEST_TIMEOUT)
        .await;
    reply
        .map(drop)
        .map_err(|e| anyhow!("cannot add a replica: {e}"))
}

async fn wait_until_ready(
    http: &Http,
    admin: &str,
    replicas: &[Server],
) -> Result<Vec<InstanceView>> {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(READY_TIMEOUT);
    // Replicas that are quarantined, or that the user has added, may never become ready.
    let is_pending = |i: &&InstanceView| {
        let is_ours = i.name.ends_with("-1") || replicas.iter().any(|r| address(r) == i.address);
        !i.ready && i.errant.is_none() && (is_ours || i.is_primary())
    };
    loop {
        let mut all: Vec<InstanceView> = http.get(admin, "/v1/instances", REQUEST_TIMEOUT).await?;
        all.retain(|i| replicas.iter().any(|r| r.name == i.shard));
        let Some(pending) = all.iter().find(is_pending) else {
            return Ok(all);
        };
        if !retries.wait().await {
            bail!(
                "instance {} did not become ready: {}",
                pending.name,
                pending.status()
            );
        }
    }
}

/// Returns the server that is now the primary of `first`'s shard.
pub(super) fn primary<'s>(
    first: &'s Server,
    replicas: &'s [Server],
    instances: &[InstanceView],
) -> &'s Server {
    let is_primary = |r: &&Server| {
        instances
            .iter()
            .any(|i| i.is_primary() && i.address == address(r))
    };
    let mut own = replicas.iter().filter(|r| r.name == first.name);
    own.find(is_primary).unwrap_or(first)
}

/// Returns ready-to-paste commands that replace `primary`.
pub(super) fn commands(args: &QuickstartArgs, primary: &Server) -> String {
    let exe = std::env::args_os()
        .next()
        .map(PathBuf::from)
        .unwrap_or_default();
    let mut shardctl = exe.with_file_name("shardctl").display().to_string();
    if args.admin_port != QUICKSTART_ADMIN_PORT {
        shardctl += &format!(" --endpoint 127.0.0.1:{}", args.admin_port);
    }
    let pid = primary.number.dir(&args.dir).join("pid");
    format!(
        "\n  Kill the primary of {shard}, and watch a replica take over:\n    kill -9 $(cat {})\n    \
         {shardctl} instance list\n  Bring it back, as a replica:\n    \
         {} quickstart --start-servers --dir {}\n  \
         Replace a primary without an error for any client:\n    {shardctl} shard switchover {shard}\n",
        pid.display(),
        exe.display(),
        args.dir.display(),
        shard = primary.name
    )
}
