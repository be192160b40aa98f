//! `shardwright quickstart`: starts a local cluster with shards, a proxy and a demo database.

mod certificate;
mod change_stream;
mod demo;
mod load;
mod meta_nodes;
mod postgres;
mod processes;
mod replicas;
mod restore;
mod scale_out;
mod server_program;
mod server_setup;
pub(crate) mod servers;
mod time_zones;

use crate::cli::{QuickstartArgs, print_line};
use crate::config::{AdminConfig, Config};
use crate::role;
use anyhow::{Result, anyhow, bail};
use control::ShardConfig;
use meta::MetaConfig;
use meta_client::token;
use meta_nodes::Nodes;
use peers::PeersConfig;
use proxy::config::{PoolConfig, ProxyConfig, UserConfig};
use server_program::{SERVER_FILE, ServerProgram};
use server_setup::TEMPLATE_DIR;
use servers::Server;
use stats::config::{HistoryConfig, SlowLogConfig};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use supervisor::Backoff;

/// File in which a running quickstart records its admin port.
const ADMIN_PORT_FILE: &str = "admin_port";
/// How long a detached start may report no progress.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for a killed process to disappear.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Slow log threshold. It is low because the demo has no really slow statements.
const SLOW_MS: u64 = 100;
/// Slow log threshold with `--load`, between the workload's fast and slow statements.
const LOAD_SLOW_MS: u64 = 200;
/// Longer than the default, because the servers share the machine with whatever else runs there.
const CONNECT_TIMEOUT_MS: u64 = 10_000;
/// Timeout for stopping.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `shardwright quickstart`.
pub(crate) fn run(args: &QuickstartArgs) -> Result<()> {
    let dir = std::path::absolute(&args.dir)?;
    if args.stop {
        return stop(&dir);
    }
    if let Some(cluster_dir) = &args.join {
        return join(args, &dir, &std::path::absolute(cluster_dir)?);
    }
    let args = &postgres::with_isolation_level(args, &dir);
    if (args.add_shards.is_some() || args.start_servers) && running(&dir).is_none() {
        bail!("no quickstart is running in {}", dir.display());
    }
    if let Some(count) = args.add_shards {
        return scale_out::add_shards(args, &dir, count, print_line);
    }
    if args.start_servers {
        let shards = servers::start(&dir, 0, &args.shard_option, print_line)?;
        postgres::start(&dir, 0, print_line)?;
        return replicas::start(args, &dir, &shards, 0, print_line).map(drop);
    }
    if let Some(pid) = still_running(&dir) {
        bail!(
            "{} is in use by process {pid}; stop it with: shardwright quickstart --stop --dir {}",
            dir.display(),
            args.dir.display()
        );
    }
    let program = args
        .server
        .as_deref()
        .map(ServerProgram::find)
        .transpose()?;
    if let Some(account) = external_account(args) {
        // Reports an unusable file before anything is deleted or started.
        account.privileged_login(Default::default())?;
    }
    if args.fresh {
        servers::stop_all(&dir)?;
        remove(&dir)?;
    }
    std::fs::create_dir_all(&dir).map_err(|e| anyhow!("{}: {e}", dir.display()))?;
    if let Some(program) = program {
        program.record(&dir)?;
    }
    if args.detach {
        return detach(args, &dir);
    }
    foreground(args, &dir)
}

fn pid_file(dir: &Path) -> PathBuf {
    dir.join("quickstart.pid")
}

fn running(dir: &Path) -> Option<i32> {
    let text = std::fs::read_to_string(pid_file(dir)).ok()?;
    text.trim()
        .parse()
        .ok()
        .filter(|pid| processes::is_running(*pid))
}

/// Like `running`, but gives a process that was just killed time to exit.
fn still_running(dir: &Path) -> Option<i32> {
    let mut retries = Backoff::fixed(Duration::from_millis(50)).within(EXIT_TIMEOUT);
    while running(dir).is_some() && retries.wait_blocking() {}
    running(dir)
}

fn remove(dir: &Path) -> Result<()> {
    // Remove only what a quickstart creates, so that a wrong --dir does not destroy other files.
    let _ = std::fs::remove_file(dir.join(SERVER_FILE));
    for name in [
        "shards",
        "replicas",
        "postgres",
        "meta",
        "history",
        TEMPLATE_DIR,
    ] {
        let path = dir.join(name);
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(|e| anyhow!("{}: {e}", path.display()))?;
        }
    }
    Ok(())
}

fn stop(dir: &Path) -> Result<()> {
    match running(dir) {
        Some(pid) => {
            processes::terminate(pid);
            let mut retries = Backoff::fixed(Duration::from_millis(50)).within(STOP_TIMEOUT);
            while processes::is_running(pid) {
                if !retries.wait_blocking() {
                    bail!("timed out waiting for process {pid} to exit");
                }
            }
        }
        None => print_line(&format!("nothing was running in {}", dir.display())),
    }
    // A killed quickstart leaves its shards running.
    servers::stop_all(dir)?;
    print_line("stopped");
    Ok(())
}

/// Re-executes this program in the background and waits until it prints `ready`.
fn detach(args: &QuickstartArgs, dir: &Path) -> Result<()> {
    use std::os::unix::process::CommandExt;
    let log_path = dir.join("quickstart.log");
    let log =
        std::fs::File::create(&log_path).map_err(|e| anyhow!("{}: {e}", log_path.display()))?;
    let exe = std::env::current_exe()?;
    let child_args: Vec<_> = std::env::args_os()
        .skip(1)
        .filter(|a| a != "--detach" && a != "--fresh")
        .collect();
    let mut child = Command::new(exe)
        .args(child_args)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log)
        .process_group(0)
        .spawn()?;
    let Some(out) = child.stdout.take() else {
        bail!("cannot read the output of the background process");
    };
    let (sender, lines) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(out).lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    loop {
        match lines.recv_timeout(START_TIMEOUT) {
            Ok(line) => {
                print_line(&line);
                if line == "ready" {
                    print_line(&format!(
                        "running in the background; stop it with: shardwright quickstart \
                              --stop --dir {}",
                        args.dir.display()
                    ));
                    return Ok(());
                }
            }
            Err(_) => {
                let log = std::fs::read_to_string(&log_path).unwrap_or_default();
                processes::terminate(child.id() as i32);
                bail!("the quickstart did not become ready\n{log}");
            }
        }
    }
}

fn foreground(args: &QuickstartArgs, dir: &Path) -> Result<()> {
    let pid = pid_file(dir);
    std::fs::write(&pid, std::process::id().to_string())
        .map_err(|e| anyhow!("{}: {e}", pid.display()))?;
    let result = serve(args, dir);
    let stopped = servers::stop_all(dir);
    let _ = std::fs::remove_file(&pid);
    result.and(stopped)
}

fn serve(args: &QuickstartArgs, dir: &Path) -> Result<()> {
    let runtime = role::proxy::runtime()?;
    let program = ServerProgram::of(dir)?;
    let token_file = dir.join("token");
    token::read_or_create(&token_file)?;
    let first = args.server_ports_from.to_string();
    std::fs::write(dir.join(servers::PORTS_FROM_FILE), first)?;
    if let Some(location) = &args.restore {
        runtime.block_on(restore::run(args, dir, location, program.flavor))?;
    }
    let nodes = start_nodes(args, dir, &token_file)?;
    let count = if servers::is_restored(dir) {
        0
    } else {
        args.shards
    };
    let servers = servers::start(dir, count, &args.shard_option, print_line)?;
    let wanted = args.replicas.unwrap_or(0).into();
    let replicas = replicas::start(args, dir, &servers, wanted, print_line)?;
    let postgres = postgres::start(dir, args.postgres, print_line)?;
    let port = args.admin_port.to_string();
    std::fs::write(dir.join(ADMIN_PORT_FILE), port)?;
    runtime.block_on(async {
        print_line("starting the proxy");
        let tls = if args.tls_self_signed {
            Some(certificate::self_signed()?)
        } else {
            None
        };
        let mut proxy =
            role::proxy::start(config(args, dir, &servers, &nodes.endpoints), tls).await?;
        let admin = format!("127.0.0.1:{}", args.admin_port);
        let instances = replicas::attach(dir, &admin, &replicas, print_line).await?;
        let has_demo = !args.no_demo && !servers::is_restored(dir);
        if has_demo {
            demo::create(proxy.address, print_line).await?;
        }
        postgres::attach(dir, &admin, &postgres, print_line).await?;
        if args.stream {
            print_line("enabling the change stream");
            change_stream::enable(dir, &admin).await?;
        }
        let mut signals = role::Signals::install()?;
        let primary = |first| replicas::primary(first, &replicas, &instances).clone();
        let primaries = Vec::from_iter(servers.iter().map(primary));
        let mut text = welcome(args, &program.client(), &proxy.address, &primaries);
        if let Some(first) = primaries.first().filter(|_| !replicas.is_empty()) {
            text += &replicas::commands(args, first);
        }
        print_line(&(text + &postgres::commands(dir, &postgres)));
        print_line("ready");
        let workload = load::run(proxy.address);
        let served = tokio::select! {
            served = proxy.serve_until(&mut signals) => served,
            () = role::stdin_closed(), if args.until_stdin_closes => Ok(()),
            () = workload, if args.load && has_demo => Ok(()),
        };
        print_line("stopping");
        proxy.stop().await;
        served
    })
}

/// Runs another proxy for the quickstart in `cluster_dir`. Tests need it because a configuration file cannot
/// have a user without a password.
fn join(args: &QuickstartArgs, dir: &Path, cluster_dir: &Path) -> Result<()> {
    let node_port = servers::port_in(&meta_nodes::node_dir(cluster_dir, 1).join("port"));
    let Some(node_port) = running(cluster_dir).and(node_port) else {
        bail!(
            "no quickstart with --meta is running in {}",
            cluster_dir.display()
        );
    };
    let servers = servers::start(cluster_dir, 0, &args.shard_option, print_line)?;
    let mut config = config(args, dir, &servers, &[format!("127.0.0.1:{node_port}")]);
    config.meta.token_file = Some(cluster_dir.join("token"));
    config.shards_just_started = false;
    std::fs::create_dir_all(&config.meta.dir)?;
    let tls = args
        .tls_self_signed
        .then(certificate::self_signed)
        .transpose()?;
    role::proxy::runtime()?.block_on(async {
        let mut proxy = role::proxy::start(config, tls).await?;
        let mut signals = role::Signals::install()?;
        print_line("ready");
        let served = tokio::select! {
            served = proxy.serve_until(&mut signals) => served,
            () = role::stdin_closed() => Ok(()),
        };
        proxy.stop().await;
        served
    })
}

/// Starts the standalone metadata nodes, if there are any.
fn start_nodes(args: &QuickstartArgs, dir: &Path, token: &Path) -> Result<Nodes> {
    let count = args.meta.max(meta_nodes::known(dir));
    if count > 0 && dir.join("meta/meta.redb").exists() {
        bail!(
            "the quickstart in {} uses an embedded metadata node; --meta requires a new cluster (--fresh)",
            dir.display()
        );
    }
    meta_nodes::start(dir, count, token, print_line)
}

fn config(args: &QuickstartArgs, dir: &Path, servers: &[Server], nodes: &[String]) -> Config {
    let shards = servers.iter().map(|s| ShardConfig {
        name: s.name.clone(),
        host: "127.0.0.1".to_string(),
        port: s.port,
        manager_user: "root".to_string(),
        ..Default::default()
    });
    Config {
        proxy: ProxyConfig {
            listen: SocketAddr::from(([127, 0, 0, 1], args.mysql_port)),
            workers: args.workers,
            tls_cert: args.tls_cert.clone(),
            tls_key: args.tls_key.clone(),
            ..Default::default()
        },
        pool: PoolConfig {
            connections_per_shard: (args.connections.unwrap_or(0) as u64).into(),
            pipelines_per_profile: args.pipelines_per_profile,
            connect_timeout_ms: CONNECT_TIMEOUT_MS,
            ..Default::default()
        },
        transactions: Default::default(),
        meta: MetaConfig {
            dir: dir.join("meta"),
            endpoints: nodes.to_vec(),
            token_file: Some(dir.join("token")),
            ..Default::default()
        },
        peers: PeersConfig::default(),
        admin: AdminConfig {
            listen: SocketAddr::from(([127, 0, 0, 1], args.admin_port)),
            open: true,
            ..Default::default()
        },
        slow_log: slow_log(args, dir),
        history: HistoryConfig {
            dir: Some(dir.join("history")),
            ..Default::default()
        },
        alerts: Default::default(),
        tracing: Default::default(),
        audit: Default::default(),
        backup: Default::default(),
        log: Default::default(),
        shards: shards.collect(),
        shards_just_started: true,
        is_reshard_worker: false,
        source: None,
        removed_keys: Vec::new(),
        // Any local server that accepts root without a password can be added.
        new_shards: Some(ShardConfig {
            name: "new".to_string(),
            host: "127.0.0.1".to_string(),
            port: 3306,
            manager_user: "root".to_string(),
            ..Default::default()
        }),
        external_account: external_account(args),
        postgres: postgres::account(dir),
        users: vec![UserConfig {
            name: "root".to_string(),
            password: Vec::new(),
        }],
    }
}

fn external_account(args: &QuickstartArgs) -> Option<ShardConfig> {
    Some(ShardConfig {
        manager_user: args.external_user.clone()?,
        manager_password_file: args.external_password_file.clone(),
        tls_ca: args.external_tls_ca.clone(),
        ..Default::default()
    })
}

fn slow_log(args: &QuickstartArgs, dir: &Path) -> SlowLogConfig {
    let threshold_ms = if args.load { LOAD_SLOW_MS } else { SLOW_MS };
    SlowLogConfig {
        threshold_ms: threshold_ms.into(),
        samples_per_second_max: args.samples_per_second.into(),
        file: Some(dir.join("slow.log")),
        ..Default::default()
    }
}

fn welcome(
    args: &QuickstartArgs,
    client: &str,
    address: &SocketAddr,
    servers: &[Server],
) -> String {
    let mut out = String::new();
    let mut line = |s: &str| {
        out.push_str(s);
        out.push('\n');
    };
    line("");
    line("Shardwright is running.");
    line("");
    // Without the demo there is no database yet.
    let has_demo = !args.no_demo && !servers::is_restored(&args.dir);
    let database = if has_demo { " shop" } else { "" };
    line(&format!(
        "  connect      {client} --host 127.0.0.1 --port PORT --user root{database}"
    ));
    line("               (user root, no password, this machine only)");
    line("  dashboard    http://127.0.0.1:ADMIN/");
    if args.load && has_demo {
        line("               (a demo workload is running, with some slow queries)");
    }
    for s in servers {
        line(&format!(
            "  shard {:<6} {client} --host 127.0.0.1 --port {} --user root     (behind the proxy)",
            s.name, s.port
        ));
    }
    line("");
    line("  Try:");
    line("    SHOW SHARDS; SHOW INSTANCES; SHOW SHARDED TABLES;");
    if has_demo {
        [
            "SELECT * FROM users WHERE id = 3;               -- one shard",
            "EXPLAIN SHARD SELECT * FROM orders WHERE user_id = 3;",
            "SELECT u.name, o.total FROM users u JOIN orders o ON o.user_id = u.id WHERE u.id = 3;",
            "INSERT INTO orders (user_id, total) VALUES (3, 9.99), (4, 5.00);  -- generated IDs",
            "SELECT * FROM events WHERE day < '2026-01-01';  -- one range",
        ]
        .iter()
        .for_each(|sql| line(&format!("    {sql}")));
    }
    line("    CREATE TABLE mine (id BIGINT PRIMARY KEY, v TEXT) SHARD BY HASH (id);");
    line("");
    let port = address.port().to_string();
    let out = out.replace("PORT", &port);
    out.replace("ADMIN", &args.admin_port.to_string()) + &scale_out::commands(args, servers.len())
}
