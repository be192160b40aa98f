//! `quickstart --add-shards`: starts more local servers and adds them as shards through the admin API.

use super::{ADMIN_PORT_FILE, replicas, servers};
use crate::cli::{QUICKSTART_ADMIN_PORT, QUICKSTART_DIR, QuickstartArgs};
use crate::role;
use admin_types::command::{AdminCommand, CommandRequest, CommandResponse};
use admin_types::reshard::ReshardView;
use admin_types::shard::ShardView;
use anyhow::{Result, anyhow, bail};
use meta_client::http::Http;
use meta_client::token;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use supervisor::Backoff;

/// Timeout for an admin request. Adding a shard inspects it and creates every table on it.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for copying the reference tables to a new shard.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts `count` servers and adds them as shards.
pub(super) fn add_shards(
    args: &QuickstartArgs,
    dir: &Path,
    count: u16,
    print_line: fn(&str),
) -> Result<()> {
    let runtime = role::proxy::runtime()?;
    let admin = admin_address(args, dir);
    let token = token::read(&dir.join("token"))?;
    let client = || Http::new(&token, None).map(|http| http.on_behalf_of("quickstart"));
    // Check that the proxy responds before creating any servers.
    runtime.block_on(wait_for_pending_shards(&client()?, &admin))?;
    let known = u16::try_from(servers::count(dir)).unwrap_or(u16::MAX);
    let all = servers::start(dir, known.saturating_add(count), &args.shard_option, |_| {})?;
    // Use a new client: the admin port may have closed the idle connection while the servers started.
    let http = client()?;
    let mut new = all.iter().skip(known.into());
    let added = runtime.block_on(async {
        for server in new.by_ref() {
            print_line(&format!(
                "adding shard {} on port {}",
                server.name, server.port
            ));
            let command = AdminCommand::PutShard {
                name: server.name.clone(),
                host: "127.0.0.1".to_string(),
                port: server.port,
                force: false,
                external: false,
            };
            let request = CommandRequest::new(command);
            let reply = http
                .post(&admin, "/v1/commands", &request, REQUEST_TIMEOUT)
                .await;
            let reply: Result<CommandResponse, _> = reply;
            if let Err(e) = reply {
                if !may_be_added(&http, &admin, &server.name).await {
                    servers::discard(dir, &server.name)?;
                }
                bail!("cannot add shard {}: {e}", server.name);
            }
            wait_for(&http, &admin, &server.name).await?;
        }
        Ok(())
    });
    // Discard the servers after one that could not be added.
    new.try_for_each(|server| servers::discard(dir, &server.name))?;
    added?;
    let wanted = args
        .replicas
        .map_or_else(|| replicas::count(dir, 1), usize::from);
    let shards = all.get(usize::from(known)..).unwrap_or_default();
    let started = replicas::start(args, dir, shards, wanted, |_| {})?;
    runtime.block_on(replicas::attach(dir, &admin, &started, print_line))?;
    if args.spread {
        print_line("rebalancing the rows across all shards");
        return spread(dir, &admin);
    }
    print_line("To rebalance the rows across all shards without downtime, run:");
    print_line("  shardctl reshard start --spread --auto");
    Ok(())
}

/// Rebalances by running `shardctl reshard start`, which shows progress bars.
fn spread(dir: &Path, admin: &str) -> Result<()> {
    let exe = std::env::current_exe().map(|exe| exe.with_file_name("shardctl"));
    let shardctl = exe.ok().filter(|sibling| sibling.exists());
    let done = Command::new(shardctl.unwrap_or_else(|| "shardctl".into()))
        .args(["reshard", "start", "--spread", "--auto", "--yes"])
        .args(["--endpoint", admin, "--token-file"])
        .arg(dir.join("token"))
        .env_remove("SHARDWRIGHT_TLS_CA")
        .status();
    let why = match done {
        Ok(status) if status.success() => return Ok(()),
        Ok(_) => "shardctl failed".to_string(),
        Err(e) => format!("cannot run shardctl: {e}"),
    };
    Err(anyhow!(
        "the shards were added, but the rows were not rebalanced ({why}); continue with: shardctl reshard \
         start --spread --auto --endpoint {admin}"
    ))
}

/// Returns ready-to-paste commands that add two shards to a cluster of `servers` shards and remove them
/// again.
pub(super) fn commands(args: &QuickstartArgs, servers: usize) -> String {
    let exe = std::env::args_os().next().map(PathBuf::from);
    let exe = exe.unwrap_or_else(|| "shardwright".into());
    let mut grow = format!("{} quickstart --add-shards 2 --spread", exe.display());
    if args.dir != Path::new(QUICKSTART_DIR) {
        grow += &format!(" --dir {}", args.dir.display());
    }
    let shardctl = exe.with_file_name("shardctl");
    let a = servers + 1;
    let b = servers + 2;
    let mut shrink = format!(
        "{} shard remove s{a} s{b} --drain --yes",
        shardctl.display()
    );
    if args.admin_port != QUICKSTART_ADMIN_PORT {
        shrink += &format!(" --endpoint 127.0.0.1:{}", args.admin_port);
    }
    format!(
        "  Add two shards without downtime, then remove them again:\n    {grow}\n    {shrink}\n"
    )
}

/// Returns the admin address of the running quickstart.
fn admin_address(args: &QuickstartArgs, dir: &Path) -> String {
    let saved = std::fs::read_to_string(dir.join(ADMIN_PORT_FILE)).ok();
    let saved = saved.and_then(|p| p.trim().parse().ok());
    format!("127.0.0.1:{}", saved.unwrap_or(args.admin_port))
}

/// Returns true if the shard may have been added even though the request failed.
async fn may_be_added(http: &Http, admin: &str, name: &str) -> bool {
    let shards: Result<Vec<ShardView>, _> = http.get(admin, "/v1/shards", REQUEST_TIMEOUT).await;
    let jobs: Result<Vec<ReshardView>, _> = http.get(admin, "/v1/reshards", REQUEST_TIMEOUT).await;
    let (Ok(shards), Ok(jobs)) = (shards, jobs) else {
        return true;
    };
    shards.iter().any(|s| s.name == name) || jobs.iter().any(|r| r.adds_shard)
}

/// Waits until no new shard is receiving the reference tables; only one can be added at a time.
async fn wait_for_pending_shards(http: &Http, admin: &str) -> Result<()> {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(JOIN_TIMEOUT);
    loop {
        let jobs: Vec<ReshardView> = http.get(admin, "/v1/reshards", REQUEST_TIMEOUT).await?;
        let joins = |r: &ReshardView| r.adds_shard && !r.is_cut_over();
        if !jobs.iter().any(joins) || !retries.wait().await {
            return Ok(());
        }
    }
}

/// Waits until the shard serves statements.
pub(super) async fn wait_for(http: &Http, admin: &str, name: &str) -> Result<()> {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(JOIN_TIMEOUT);
    loop {
        let shards: Vec<ShardView> = http.get(admin, "/v1/shards", REQUEST_TIMEOUT).await?;
        if shards.iter().any(|s| s.name == name) {
            return wait_for_pending_shards(http, admin).await;
        }
        if !retries.wait().await {
            bail!(
                "shard {name} is still waiting for the reference tables; see: shardctl reshard status"
            );
        }
    }
}
