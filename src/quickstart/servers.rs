//! The quickstart's MariaDB or MySQL servers. Each has its own data directory, listens on loopback only, and
//! stops with the quickstart.

use super::processes::{ServerProcess, has_pid_file, has_process, is_running};
use super::server_program::ServerProgram;
use super::server_setup::ServerSetup;
use crate::cli::QUICKSTART_SERVER_PORTS_FROM;
use anyhow::{Result, anyhow, bail};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;
use supervisor::Backoff;

/// File that records the first port to try, so that shards added later use it too.
pub(super) const PORTS_FROM_FILE: &str = "server_ports_from";
/// File with the shard name of a restored server, which need not follow its number.
pub(super) const NAME_FILE: &str = "name";
/// Number of ports to try.
const PORTS: usize = 1000;
/// Timeout for a server to accept connections.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of attempts to start a server, if its port gets taken.
const PORT_TRIES: u32 = 5;
/// Timeout for a server to shut down.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The distance between the server ids of a shard's servers.
const SERVER_ID_STEP: usize = 1000;

/// Identifies a server by two numbers that start at 1: `s2-3` is the third server of the second shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServerNumber {
    pub(super) shard: usize,
    /// The first server is the shard's primary until a failover or switchover.
    pub(super) instance: usize,
}

impl ServerNumber {
    /// Returns the server's directory in the quickstart's.
    pub(super) fn dir(self, dir: &Path) -> PathBuf {
        match self.instance {
            1 => dir.join(format!("shards/s{}", self.shard)),
            n => dir.join(format!("replicas/s{}-{n}", self.shard)),
        }
    }

    fn label(self) -> String {
        match self.instance {
            1 => format!("shard s{}", self.shard),
            n => format!("replica s{}-{n}", self.shard),
        }
    }
}

/// A running server.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    /// Name of the shard.
    pub(crate) name: String,
    /// Port on 127.0.0.1.
    pub(crate) port: u16,
    pub(super) number: ServerNumber,
}

fn shard_dirs(dir: &Path) -> Vec<PathBuf> {
    subdirectories(&dir.join("shards"))
}

/// Returns the directories that contain those of the servers.
fn parent_dirs(dir: &Path) -> [PathBuf; 3] {
    ["shards", "replicas", "postgres"].map(|name| dir.join(name))
}

fn server_dirs(dir: &Path) -> Vec<PathBuf> {
    parent_dirs(dir)
        .map(|parent| subdirectories(&parent))
        .concat()
}

pub(super) fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut out: Vec<_> = entries.map(|e| e.path()).filter(|p| p.is_dir()).collect();
    out.sort();
    out
}

/// Stops all servers under a directory and waits for them to exit.
pub(crate) fn stop_all(dir: &Path) -> Result<()> {
    let parents = parent_dirs(dir);
    stop(|server_dir| {
        parents
            .iter()
            .any(|parent| server_dir.parent() == Some(parent))
    })
}

/// Stops the servers whose directory is selected, and waits for them to exit.
fn stop(is_selected: impl Fn(&Path) -> bool) -> Result<()> {
    let processes =
        Vec::from_iter(ServerProcess::all().filter(|process| is_selected(&process.dir)));
    processes.iter().for_each(ServerProcess::request_stop);
    let mut retries = Backoff::fixed(Duration::from_millis(20)).within(STOP_TIMEOUT);
    for ServerProcess { pid, .. } in processes {
        while is_running(pid) {
            if !retries.wait_blocking() {
                bail!("timed out waiting for the shard server with PID {pid} to exit");
            }
        }
    }
    Ok(())
}

/// Stops a server that was not added as a shard, and removes its directory.
pub(crate) fn discard(dir: &Path, name: &str) -> Result<()> {
    let shard_dir = dir.join("shards").join(name);
    stop(|server_dir| server_dir == shard_dir)?;
    std::fs::remove_dir_all(&shard_dir).map_err(|e| anyhow!("{}: {e}", shard_dir.display()))
}

/// Options that users may not override: a server's locations and who can reach it.
const RESERVED_OPTIONS: [&str; 8] = [
    "datadir",
    "pid-file",
    "tmpdir",
    "port",
    "socket",
    "server-id",
    "bind-address",
    "user",
];

/// Validates a server option (`name=value` or a bare name).
pub(crate) fn option(text: &str) -> Result<String> {
    let name = text.split('=').next().unwrap_or_default();
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let starts = name.starts_with(|c: char| c.is_ascii_alphabetic());
    if !starts || !name.chars().all(fits) {
        bail!("{text:?} is not NAME=VALUE, such as innodb-buffer-pool-size=4G");
    }
    if RESERVED_OPTIONS.contains(&&*name.replace('_', "-").to_ascii_lowercase()) {
        bail!("{name} is set by the quickstart and cannot be overridden");
    }
    Ok(text.to_string())
}

/// Returns true if the cluster under a directory came from a backup.
pub(super) fn is_restored(dir: &Path) -> bool {
    dir.join("shards/s1").join(NAME_FILE).exists()
}

/// Number of shards under a directory.
pub(crate) fn count(dir: &Path) -> usize {
    shard_dirs(dir).len()
}

/// Starts the first servers of at least `count` shards; see [`start_all`].
pub(crate) fn start(
    dir: &Path,
    count: u16,
    options: &[String],
    print_line: fn(&str),
) -> Result<Vec<Server>> {
    let count = usize::from(count).max(shard_dirs(dir).len());
    let numbers = (1..=count).map(|shard| ServerNumber { shard, instance: 1 });
    start_all(dir, &Vec::from_iter(numbers), options, print_line)
}

/// Starts servers, reusing those that are running, and waits until they accept connections.
pub(super) fn start_all(
    dir: &Path,
    numbers: &[ServerNumber],
    options: &[String],
    print_line: fn(&str),
) -> Result<Vec<Server>> {
    let mut started = Vec::new();
    for number in numbers {
        started.push(start_one(dir, *number, options, print_line)?);
    }
    let mut servers = Vec::new();
    for (mut server, mut child) in started {
        let mut tries = 0;
        while !wait_for(&server, child.as_mut(), dir)? {
            // Another process took the port in the meantime.
            tries += 1;
            if tries == PORT_TRIES {
                bail!(failed_to_start(server.number, dir));
            }
            (server, child) = start_one(dir, server.number, options, print_line)?;
        }
        servers.push(server);
    }
    Ok(servers)
}

fn start_one(
    dir: &Path,
    number: ServerNumber,
    options: &[String],
    print_line: fn(&str),
) -> Result<(Server, Option<Child>)> {
    let first = ServerNumber {
        instance: 1,
        ..number
    };
    let name = std::fs::read_to_string(first.dir(dir).join(NAME_FILE));
    let name = name.unwrap_or(format!("s{}", number.shard));
    let label = number.label();
    let server_id = number.shard + (number.instance - 1) * SERVER_ID_STEP;
    let shard_dir = number.dir(dir);
    let data = shard_dir.join("data");
    let port_file = shard_dir.join("port");
    let saved = port_in(&port_file);
    if let Some(port) = saved.filter(|_| has_process(&shard_dir)) {
        print_line(&format!("{label} is running on port {port}"));
        return Ok((Server { name, port, number }, None));
    }
    meta_client::private_files::create_dir(&shard_dir)
        .map_err(|e| anyhow!("{}: {e}", shard_dir.display()))?;
    let program = ServerProgram::of(dir)?;
    let setup = ServerSetup {
        program: &program,
        server_dir: &shard_dir,
        options,
    };
    if !data.join("mysql").is_dir() {
        print_line(&format!("creating {label}"));
        setup.install(dir)?;
    }
    let port = saved
        .filter(|p| is_free(*p))
        .map_or_else(|| free_port(dir), Ok)?;
    std::fs::write(&port_file, port.to_string())?;
    print_line(&format!("starting {label} on port {port}"));
    let log = std::fs::File::create(shard_dir.join("log"))?;
    let err = log.try_clone()?;
    let child = setup
        .start_command()?
        .arg(format!("--port={port}"))
        .arg(format!("--server-id={server_id}"))
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(err)
        .process_group(0)
        .spawn()
        .map_err(|e| anyhow!("{}: {e}", program.path.display()))?;
    Ok((Server { name, port, number }, Some(child)))
}

pub(super) fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

/// Returns a port that is neither in use nor assigned to a server or node under this directory.
pub(crate) fn free_port(dir: &Path) -> Result<u16> {
    let nodes = (1..=super::meta_nodes::known(dir)).map(|n| super::meta_nodes::node_dir(dir, n));
    let taken: Vec<u16> = server_dirs(dir)
        .into_iter()
        .chain(nodes)
        .filter_map(|d| port_in(&d.join("port")))
        .collect();
    let first = port_in(&dir.join(PORTS_FROM_FILE)).unwrap_or(QUICKSTART_SERVER_PORTS_FROM);
    let mut ports = (first..=u16::MAX).take(PORTS);
    ports
        .find(|p| !taken.contains(p) && is_free(*p))
        .ok_or_else(|| anyhow!("no free port at or above {first}: try another --server-ports-from"))
}

pub(super) fn port_in(file: &Path) -> Option<u16> {
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Waits until the server accepts connections. Returns false if it exited because its port was taken.
fn wait_for(server: &Server, mut child: Option<&mut Child>, dir: &Path) -> Result<bool> {
    let mut retries = Backoff::fixed(Duration::from_millis(30)).within(START_TIMEOUT);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], server.port));
    let shard_dir = server.number.dir(dir);
    // The PID file is written after the port is bound, so without it the listener is some other server.
    while !has_pid_file(&shard_dir)
        || TcpStream::connect_timeout(&address, Duration::from_millis(500)).is_err()
    {
        let ended = child
            .as_mut()
            .is_some_and(|c| matches!(c.try_wait(), Ok(Some(_))));
        let log = || std::fs::read_to_string(shard_dir.join("log")).unwrap_or_default();
        if ended && log().contains("Bind on TCP/IP port") {
            let _ = std::fs::remove_file(shard_dir.join("port"));
            return Ok(false);
        }
        if ended || !retries.wait_blocking() {
            bail!(failed_to_start(server.number, dir));
        }
    }
    Ok(true)
}

fn failed_to_start(number: ServerNumber, dir: &Path) -> String {
    let log = number.dir(dir).join("log");
    let log = std::fs::read_to_string(log).unwrap_or_default();
    let tail: Vec<_> = log.lines().rev().take(15).collect();
    let tail: Vec<_> = tail.into_iter().rev().collect();
    format!("{} failed to start:\n{}", number.label(), tail.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::option;

    #[test]
    fn reserved_and_malformed_options_are_rejected() {
        for good in ["innodb-buffer-pool-size=4G", "skip_log_bin", "sql-mode="] {
            assert_eq!(option(good).unwrap(), good);
        }
        for bad in [
            "port=3306",
            "Bind_Address=0.0.0.0",
            "--port=1",
            "",
            "a b=1",
            "=1",
        ] {
            assert!(option(bad).is_err(), "{bad}");
        }
    }
}
