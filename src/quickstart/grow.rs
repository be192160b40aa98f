//! More private servers for a quickstart that runs: each becomes a shard, as one of a DBA's would.

use super::{ADMIN_PORT_FILE, servers};
use crate::cli::{QUICKSTART_ADMIN_PORT, QUICKSTART_DIR, QuickstartArgs};
use crate::role;
use admin_types::order::{Order, OrderReply, OrderRequest};
use admin_types::reshard::ReshardView;
use admin_types::shard::ShardView;
use meta_client::http::Http;
use meta_client::token;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long a request may take: a shard is inspected and gets every table.
const ORDER_TIME: Duration = Duration::from_secs(60);
/// How long the reference tables may take to be copied.
const JOIN_TIME: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(200);

/// Starts so many servers and adds them.
pub(super) fn add_shards(
    args: &QuickstartArgs,
    dir: &Path,
    count: u16,
    say: fn(&str),
) -> Result<(), String> {
    let runtime = role::proxy::runtime()?;
    let admin = admin_address(args, dir);
    let token = token::read(&dir.join("token"))?;
    let client = || Http::new(&token, None).map(|http| http.in_name_of("quickstart"));
    // Before servers are made for a proxy that does not answer.
    runtime.block_on(until_joined(&client()?, &admin))?;
    let known = u16::try_from(servers::count(dir)).unwrap_or(u16::MAX);
    let all = servers::start(dir, known.saturating_add(count), &args.shard_option, |_| {})?;
    // The admin port may have closed the first one's connection while the servers started.
    let http = client()?;
    let mut new = all.iter().skip(known.into());
    let added = runtime.block_on(async {
        for server in new.by_ref() {
            say(&format!(
                "adding shard {} on port {}",
                server.name, server.port
            ));
            let order = Order::PutShard {
                name: server.name.clone(),
                host: "127.0.0.1".to_string(),
                port: server.port,
                force: false,
                guest: false,
            };
            let request = OrderRequest {
                order,
                dry_run: false,
                expected_epoch: None,
            };
            let reply = http.post(&admin, "/v1/orders", &request, ORDER_TIME).await;
            let reply: Result<OrderReply, _> = reply;
            if let Err(e) = reply {
                if !is_taken(&http, &admin, &server.name).await {
                    servers::discard(dir, &server.name)?;
                }
                return Err(format!("adding {}: {e}", server.name));
            }
            wait_for(&http, &admin, &server.name).await?;
        }
        Ok(())
    });
    // What comes behind one that could not be added is no shard.
    new.try_for_each(|server| servers::discard(dir, &server.name))?;
    added?;
    if args.spread {
        say("spreading the rows over all shards");
        return spread(dir, &admin);
    }
    say("Spread the rows over all of them, while applications go on:");
    say("  shardctl reshard start --spread --auto --wait");
    Ok(())
}

/// Runs the command that a DBA would, which shows the bars.
fn spread(dir: &Path, admin: &str) -> Result<(), String> {
    let own = std::env::current_exe().map(|own| own.with_file_name("shardctl"));
    let shardctl = own.ok().filter(|beside| beside.exists());
    let done = Command::new(shardctl.unwrap_or_else(|| "shardctl".into()))
        .args(["reshard", "start", "--spread", "--auto", "--wait", "--yes"])
        .args(["--endpoint", admin, "--token-file"])
        .arg(dir.join("token"))
        .env_remove("SHARDWRIGHT_TLS_CA")
        .status();
    let why = match done {
        Ok(status) if status.success() => return Ok(()),
        Ok(_) => "shardctl has failed".to_string(),
        Err(e) => format!("shardctl does not start: {e}"),
    };
    Err(format!(
        "the shards are added, but the rows are not spread ({why}); go on with: shardctl reshard start \
         --spread --auto --wait --endpoint {admin}"
    ))
}

/// The commands that add two shards to so many servers, and take them out again, ready to be pasted.
pub(super) fn commands(args: &QuickstartArgs, servers: usize) -> String {
    let own = std::env::args_os().next().map(PathBuf::from);
    let own = own.unwrap_or_else(|| "shardwright".into());
    let mut grow = format!("{} quickstart --add-shards 2 --spread", own.display());
    if args.dir != Path::new(QUICKSTART_DIR) {
        grow += &format!(" --dir {}", args.dir.display());
    }
    let (shardctl, a, b) = (own.with_file_name("shardctl"), servers + 1, servers + 2);
    let mut shrink = format!(
        "{} shard remove s{a} s{b} --drain --yes",
        shardctl.display()
    );
    if args.admin_port != QUICKSTART_ADMIN_PORT {
        shrink += &format!(" --endpoint 127.0.0.1:{}", args.admin_port);
    }
    format!(
        "  Grow by two shards while applications go on, and shrink back:\n    {grow}\n    {shrink}\n"
    )
}

/// Where the running quickstart has its admin port.
fn admin_address(args: &QuickstartArgs, dir: &Path) -> String {
    let saved = std::fs::read_to_string(dir.join(ADMIN_PORT_FILE)).ok();
    let saved = saved.and_then(|p| p.trim().parse().ok());
    format!("127.0.0.1:{}", saved.unwrap_or(args.admin_port))
}

/// True if the cluster may have taken a shard, whatever went wrong behind that.
async fn is_taken(http: &Http, admin: &str, name: &str) -> bool {
    let shards: Result<Vec<ShardView>, _> = http.get(admin, "/v1/shards", ORDER_TIME).await;
    let jobs: Result<Vec<ReshardView>, _> = http.get(admin, "/v1/reshards", ORDER_TIME).await;
    let (Ok(shards), Ok(jobs)) = (shards, jobs) else {
        return true;
    };
    shards.iter().any(|s| s.name == name) || jobs.iter().any(|r| r.joins)
}

/// Waits until no other new shard gets the reference tables: there can be one at a time.
async fn until_joined(http: &Http, admin: &str) -> Result<(), String> {
    let until = Instant::now() + JOIN_TIME;
    loop {
        let jobs = http.get(admin, "/v1/reshards", ORDER_TIME).await;
        let jobs: Vec<ReshardView> = jobs.map_err(|e| e.to_string())?;
        let joins = |r: &ReshardView| r.joins && !r.is_switched();
        if !jobs.iter().any(joins) || Instant::now() > until {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Waits until statements use the shard.
async fn wait_for(http: &Http, admin: &str, name: &str) -> Result<(), String> {
    let until = Instant::now() + JOIN_TIME;
    loop {
        let shards = http.get(admin, "/v1/shards", ORDER_TIME).await;
        let shards: Vec<ShardView> = shards.map_err(|e| e.to_string())?;
        if shards.iter().any(|s| s.name == name) {
            return until_joined(http, admin).await;
        }
        if Instant::now() > until {
            return Err(format!(
                "shard {name} still waits for the reference tables; see: shardctl reshard status"
            ));
        }
        tokio::time::sleep(LOOK).await;
    }
}
