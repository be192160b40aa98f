//! Processes on hosts of their own: network namespaces joined by a router that can drop their packets.

use super::disk::Disk;
use crate::harness::cluster::{cached_install_env, open_session};
use crate::harness::management_account::{TRUST_CREATORS, grant};
use crate::harness::signal::signal;
use crate::harness::wait::eventually;
use mysql_async::{Conn, OptsBuilder};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const SERVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers");
/// The management account on all servers.
pub const MANAGER: (&str, &str) = ("sw", "pw");

/// Runs a command of `tests/servers/network.sh`.
pub fn network(args: &[&str]) {
    let done = Command::new(format!("{SERVERS}/network.sh"))
        .args(args)
        .status();
    assert!(done.unwrap().success(), "network.sh {args:?}");
}

/// Sets how many files a process may have open.
pub fn limit_files(pid: u32, count: u32) {
    let limit = [format!("--pid={pid}"), format!("--nofile={count}:")];
    Command::new("prlimit").args(limit).output().unwrap();
}

/// A host with one process, which is killed on drop.
pub struct Host {
    pub address: String,
    pub dir: PathBuf,
    /// The command line of its process.
    pub command: Vec<String>,
    /// The disk of its server, if it has one of its own.
    pub disk: Option<Disk>,
    namespace: Child,
    process: Option<Child>,
}

impl Host {
    /// Creates host number `n`, with a directory under `dir`.
    pub fn new(dir: &Path, n: usize) -> Host {
        let mut namespace = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        namespace
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        let address = format!("127.1.0.{n}");
        let dir = dir.join(n.to_string());
        network(&["site", &namespace.id().to_string(), &address]);
        std::fs::create_dir_all(&dir).unwrap();
        Host {
            address,
            dir,
            command: Vec::new(),
            disk: None,
            namespace,
            process: None,
        }
    }

    /// Installs and starts a database server with default replication settings. `mysql` is the directory of
    /// a MySQL installation, or `None` for MariaDB.
    pub fn with_server(dir: &Path, n: usize, mysql: Option<&Path>) -> Host {
        Self::install_server(Host::new(dir, n), n, mysql)
    }

    /// Like [`Self::with_server`], on a disk of its own.
    pub fn with_server_on_disk(dir: &Path, n: usize, mysql: Option<&Path>) -> Host {
        let mut host = Host::new(dir, n);
        host.disk = Some(Disk::mount(&host.dir).unwrap());
        Self::install_server(host, n, mysql)
    }

    /// Returns the data directory of the host's server.
    pub fn data_dir(&self) -> PathBuf {
        self.disk
            .as_ref()
            .map_or(&self.dir, |disk| &disk.path)
            .join("data")
    }

    fn install_server(mut host: Host, n: usize, mysql: Option<&Path>) -> Host {
        let at = host.dir.display().to_string();
        let (user, password) = MANAGER;
        let accounts = format!(
            "SET sql_log_bin = 0;\nCREATE USER IF NOT EXISTS {user}@'%' IDENTIFIED BY '{password}';\n\
             {};\n",
            grant(mysql, user)
        );
        std::fs::write(host.dir.join("init.sql"), accounts).unwrap();
        let data = host.data_dir();
        let files = format!(
            "--datadir={} --tmpdir={}",
            data.display(),
            data.parent().unwrap().display()
        );
        let (mut install, program) = match mysql {
            None => {
                let mut install = Command::new("mariadb-install-db");
                let options = format!("--no-defaults --innodb-log-file-size=16M {files}");
                install.args(options.split(' ')).envs(cached_install_env());
                install.args(["--skip-test-db", "--auth-root-authentication-method=normal"]);
                (install, format!("mariadbd {options} --log-slave-updates"))
            }
            Some(root) => {
                let mut install = Command::new(format!("{SERVERS}/mysql.sh"));
                install.arg("install").args([root, &data]);
                let program = format!(
                    "{}/root/bin/mysqld --no-defaults {files} --innodb-redo-log-capacity=16M --mysqlx=OFF \
                     --gtid-mode=ON --enforce-gtid-consistency=ON --innodb-log-writer-threads=OFF \
                     --plugin-load-add=semisync_source.so;semisync_replica.so;mysql_clone.so \
                     {TRUST_CREATORS}",
                    root.display()
                );
                (install, program)
            }
        };
        assert!(install.stdout(Stdio::null()).status().unwrap().success());
        host.run(&format!(
            "{program} --user=root --server-id={n} --bind-address={} --socket=s --skip-name-resolve \
             --log-bin=binlog --relay-log=relay --binlog-format=ROW --sync-binlog=1 \
             --init-file={at}/init.sql",
            host.address
        ));
        host
    }

    /// Starts a command line, split at spaces.
    pub fn run(&mut self, command: &str) {
        self.command = command.split(' ').map(String::from).collect();
        self.revive();
    }

    /// Starts the process again if it has exited, as a service manager would.
    pub fn revive(&mut self) {
        if self
            .process
            .as_mut()
            .is_some_and(|p| p.try_wait().unwrap().is_none())
        {
            return;
        }
        // Killed with a closed binlog, MariaDB may refuse to start until it has run once with this option.
        let recovery = (self.process.is_some() && self.asks_for_heuristic_recovery())
            .then_some("--tc-heuristic-recover=rollback");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("log"));
        let process = Command::new("nsenter")
            .args(["--net", "--target", &self.namespace.id().to_string()])
            .args(&self.command)
            .args(recovery)
            .envs(cached_install_env())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn();
        self.process = Some(process.unwrap());
    }

    fn asks_for_heuristic_recovery(&self) -> bool {
        let log = self.log();
        let mut last_lines = log.lines().rev().take(2);
        last_lines.any(|line| line.contains("--tc-heuristic-recover switch"))
    }

    /// Kills the process with `kill -9`.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Sends a signal, such as `-STOP`, to the process if there is one.
    pub fn signal(&self, name: &str) {
        self.process
            .iter()
            .for_each(|p| signal(name, p.id() as i32));
    }

    /// Sets how many files the process may have open.
    pub fn limit_files(&self, count: u32) {
        limit_files(self.process.as_ref().unwrap().id(), count);
    }

    /// Logs in to the host's server as its DBA.
    pub async fn connect_as_root(&self) -> Conn {
        let socket = self.data_dir().join("s").display().to_string();
        Conn::new(
            OptsBuilder::default()
                .socket(Some(socket))
                .user(Some("root")),
        )
        .await
        .unwrap()
    }

    /// Returns all that the host's processes have logged.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.dir.join("log")).unwrap()).into_owned()
    }

    /// Logs in to the host's server or proxy, once it accepts connections.
    pub async fn connect(&self) -> Conn {
        let mut conn = None;
        let accepts = async || {
            conn = try_connect(&self.address).await.ok();
            conn.is_some()
        };
        eventually(&format!("{} accepts connections", self.address), accepts).await;
        conn.unwrap()
    }
}

/// Logs in to a server or proxy.
pub async fn try_connect(address: &str) -> Result<Conn, mysql_async::Error> {
    let options = OptsBuilder::default()
        .ip_or_hostname(address)
        .prefer_socket(false);
    open_session(options.user(Some(MANAGER.0)).pass(Some(MANAGER.1))).await
}

impl Drop for Host {
    fn drop(&mut self) {
        // Not even `kill -9` ends a write to a frozen disk.
        self.disk.iter().for_each(Disk::repair);
        self.kill();
        let _ = self.namespace.kill();
        let _ = self.namespace.wait();
    }
}
