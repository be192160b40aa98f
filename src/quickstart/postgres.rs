//! The quickstart's PostgreSQL servers, set up as the manual asks: SCRAM, and a management account that is no
//! superuser.

use super::processes::has_process;
use super::scale_out::{REQUEST_TIMEOUT, wait_for};
use super::server_program;
use super::servers::{free_port, is_free, port_in, subdirectories};
use crate::cli::QuickstartArgs;
use admin_types::command::{AdminCommand, CommandRequest, CommandResponse};
use admin_types::shard::{PostgresShardRequest, ShardView};
use anyhow::{Context, Result, anyhow, bail};
use control::PostgresConfig;
use meta_client::http::Http;
use meta_client::token;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use supervisor::Backoff;

/// The name of the management account and of its database.
pub(super) const OWNER: &str = "shardwright";
/// The file with the management account's password.
const PASSWORD_FILE: &str = "postgres_password";
/// Where Debian installs each major version.
const DEBIAN_VERSIONS: &str = "/usr/lib/postgresql";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const SETTINGS: [&str; 5] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "max_connections=150",
    "max_prepared_transactions=150",
    "shared_buffers=256MB",
];

/// A running server.
pub(super) struct Server {
    pub(super) name: String,
    pub(super) port: u16,
}

fn server_dirs(dir: &Path) -> Vec<PathBuf> {
    subdirectories(&dir.join("postgres"))
}

/// Returns the arguments with READ COMMITTED as the default of all shards, if the cluster has PostgreSQL.
pub(super) fn with_isolation_level(args: &QuickstartArgs, dir: &Path) -> QuickstartArgs {
    let mut args = args.clone();
    if args.postgres > 0 || !args.fresh && !server_dirs(dir).is_empty() {
        args.shard_option
            .insert(0, "transaction-isolation=READ-COMMITTED".to_string());
    }
    args
}

/// Returns the management account, which is the same on all servers.
pub(super) fn account(dir: &Path) -> Option<PostgresConfig> {
    let file = Some(dir.join(PASSWORD_FILE)).filter(|file| file.exists())?;
    Some(PostgresConfig {
        manager_user: OWNER.to_string(),
        manager_password_file: Some(file),
        ..Default::default()
    })
}

/// Like [`account`], with the password.
pub(super) fn login(dir: &Path) -> Result<instance::InstanceLogin> {
    let password = token::read(&dir.join(PASSWORD_FILE))?;
    Ok(instance::InstanceLogin {
        user: OWNER.to_string(),
        password,
        tls_ca: None,
    })
}

/// Prepares a program of PostgreSQL, which refuses to run as root. `setpriv` then runs it as `nobody`, still
/// able to reach a directory below root's home.
fn command(program: &str) -> Result<Command> {
    let mut versions = subdirectories(Path::new(DEBIAN_VERSIONS));
    versions.sort_by_key(|version| {
        version
            .file_name()
            .and_then(|n| n.to_str()?.parse::<u32>().ok())
    });
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path)
        .chain(versions.iter().rev().map(|version| version.join("bin")));
    let Some(found) = dirs
        .map(|dir| dir.join(program))
        .find(|file| file.is_file())
    else {
        bail!(
            "{program} is not installed; `make quickstart` installs it, or: apt-get install postgresql"
        );
    };
    if !server_program::is_root() {
        return Ok(Command::new(found));
    }
    let mut command = server_program::command("setpriv");
    command
        .args([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")])
        .arg("--clear-groups");
    command
        .args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override"])
        .arg(found);
    Ok(command)
}

/// The user and group id of `nobody`.
const NOBODY: u32 = 65534;

fn run(mut command: Command, input: &str, what: &str) -> Result<()> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| what.to_string())?;
    child
        .stdin
        .take()
        .map(|mut stdin| stdin.write_all(input.as_bytes()))
        .transpose()?;
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("{what} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

/// Creates a data directory with the management account and its database. The superuser has its password.
fn install(dir: &Path, server: &Path) -> Result<()> {
    let password_file = dir.join(PASSWORD_FILE);
    let staged = server.join("new");
    let password = token::read_or_create(&password_file)?;
    if staged.exists() {
        std::fs::remove_dir_all(&staged)?;
    }
    std::fs::create_dir_all(&staged).with_context(|| staged.display().to_string())?;
    if server_program::is_root() {
        std::os::unix::fs::chown(&staged, Some(NOBODY), Some(NOBODY))?;
    }
    let mut initdb = command("initdb")?;
    initdb.args([
        "--username=postgres",
        "--auth=scram-sha-256",
        "--encoding=UTF8",
        "--locale=C",
        "--no-sync",
        "--pwfile",
    ]);
    initdb.arg(&password_file).arg(&staged);
    run(initdb, "", "initdb")?;
    let mut single = command("postgres")?;
    single
        .args([
            "--single",
            "-c",
            "exit_on_error=on",
            "-c",
            "log_min_error_statement=panic",
            "-F",
            "-D",
        ])
        .arg(&staged)
        .arg("postgres");
    let sql = format!(
        "CREATE ROLE {OWNER} LOGIN CREATEROLE PASSWORD '{password}'\nCREATE DATABASE {OWNER} OWNER {OWNER}\n\
         GRANT pg_signal_backend, pg_read_all_stats TO {OWNER} WITH ADMIN OPTION\n\
         GRANT SET ON PARAMETER session_replication_role TO {OWNER} WITH GRANT OPTION\n"
    );
    run(single, &sql, "creating the management account")?;
    Ok(std::fs::rename(staged, server.join("data"))?)
}

/// Starts at least `count` servers, reusing those that are running, and waits until they accept connections.
pub(super) fn start(dir: &Path, count: u16, print_line: fn(&str)) -> Result<Vec<Server>> {
    let names = server_dirs(dir)
        .into_iter()
        .filter_map(|server| Some(server.file_name()?.to_str()?.to_string()));
    let names =
        std::collections::BTreeSet::from_iter(names.chain((1..=count).map(|n| format!("pg{n}"))));
    names
        .into_iter()
        .map(|name| start_one(dir, name, print_line))
        .collect()
}

pub(super) fn start_one(dir: &Path, name: String, print_line: fn(&str)) -> Result<Server> {
    let server = dir.join("postgres").join(&name);
    let data = server.join("data");
    let saved = port_in(&server.join("port"));
    if let Some(port) = saved.filter(|_| has_process(&server)) {
        return Ok(Server { name, port });
    }
    if !data.exists() {
        print_line(&format!("creating shard {name}"));
        install(dir, &server)?;
    }
    let until = Instant::now() + START_TIMEOUT;
    let mut retries = Backoff::fixed(Duration::from_millis(200)).until(until);
    // Another process may take the port, and the children of a killed server keep its memory for a moment.
    loop {
        let port = saved
            .filter(|port| is_free(*port))
            .map_or_else(|| free_port(dir), Ok)?;
        std::fs::write(server.join("port"), port.to_string())?;
        print_line(&format!("starting shard {name} on port {port}"));
        if try_start(&server, port, until)? {
            return Ok(Server { name, port });
        }
        let log = std::fs::read_to_string(server.join("log")).unwrap_or_default();
        let is_transient = log.contains("in use") || log.contains("already exists");
        if !is_transient || !retries.wait_blocking() {
            bail!("shard {name} failed to start:\n{log}");
        }
    }
}

/// Returns false if the server exits, or is not ready in time.
fn try_start(server: &Path, port: u16, until: Instant) -> Result<bool> {
    let log = std::fs::File::create(server.join("log"))?;
    let data = server.join("data");
    let mut postgres = command("postgres")?;
    postgres
        .arg("-D")
        .arg(&data)
        .arg(format!("--port={port}"))
        .args(SETTINGS.map(|setting| format!("--{setting}")));
    postgres
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0);
    let mut child = postgres.spawn().context("postgres")?;
    let pid = child.id().to_string();
    std::fs::write(server.join("pid"), &pid)?;
    let mut retries = Backoff::fixed(Duration::from_millis(20)).until(until);
    while retries.wait_blocking() && child.try_wait()?.is_none() {
        let state = std::fs::read_to_string(data.join("postmaster.pid")).unwrap_or_default();
        if state.lines().next() == Some(&pid) && state.lines().any(|line| line.trim() == "ready") {
            // A server does not start beside the zombie of its predecessor.
            std::thread::spawn(move || child.wait());
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds the servers as shards, or records their new ports.
pub(super) async fn attach(
    dir: &Path,
    admin: &str,
    servers: &[Server],
    print_line: fn(&str),
) -> Result<()> {
    for Server { name, port } in servers {
        let http = Http::new(&token::read(&dir.join("token"))?, None)?.on_behalf_of("quickstart");
        let known: Vec<ShardView> = http.get(admin, "/v1/shards", REQUEST_TIMEOUT).await?;
        if known
            .iter()
            .any(|shard| (&shard.name, shard.port) == (name, *port))
        {
            continue;
        }
        print_line(&format!("adding shard {name}"));
        let shard = PostgresShardRequest {
            name: name.clone(),
            hosts: vec![("127.0.0.1".to_string(), *port)],
            database: OWNER.to_string(),
            force: false,
            // Only the port can have changed.
            accept_data_loss: true,
        };
        let command = AdminCommand::PutPostgresShard { shard };
        let request = CommandRequest::new(command);
        let response: Result<CommandResponse, _> = http
            .post(admin, "/v1/commands", &request, REQUEST_TIMEOUT)
            .await;
        response.map_err(|e| anyhow!("cannot add shard {name}: {e}"))?;
        wait_for(&http, admin, name).await?;
    }
    Ok(())
}

/// Returns ready-to-paste commands that put a table on the servers and look at it there.
pub(super) fn commands(dir: &Path, servers: &[Server]) -> String {
    let Some(first) = servers.first() else {
        return String::new();
    };
    let names = Vec::from_iter(servers.iter().map(|server| server.name.as_str())).join(", ");
    format!(
        "  Keep a table on PostgreSQL, and see it there:\n    \
         CREATE TABLE notes (id BIGINT PRIMARY KEY, v TEXT) SHARD BY HASH (id) ON ({names});\n    \
         PGPASSWORD=$(cat {}) psql --host 127.0.0.1 --port {} {OWNER} {OWNER}\n",
        dir.join(PASSWORD_FILE).display(),
        first.port
    )
}
