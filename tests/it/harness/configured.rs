//! A proxy started from a configuration file, in front of servers that are already running.

use crate::harness::cluster::Cluster;
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use std::fmt::Write;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// Maximum time for the proxy to start.
const START: Duration = crate::harness::wait::DEADLINE;

/// A running `shardwright proxy`, killed when dropped.
pub struct ProxyProcess {
    /// Port for MySQL clients.
    pub port: u16,
    /// Port of the admin endpoint.
    pub admin: u16,
    child: Child,
    dir: TestDir,
}

/// A shard's server in the proxy's configuration.
pub struct Server {
    /// Port on loopback.
    pub port: u16,
    /// Account with which the proxy logs in.
    pub user: &'static str,
    /// Password of that account.
    pub password: &'static str,
    /// Whether this is a manager account, which creates a new account for each start of the proxy.
    pub manages: bool,
}

/// The network namespace in which a proxy runs.
pub struct Netns {
    /// Command prefix that enters the namespace.
    pub enter: Vec<String>,
    /// Address at which clients reach the proxy.
    pub host: &'static str,
    /// A loopback address inside the namespace.
    pub loopback: &'static str,
}

impl Netns {
    /// The namespace of the test process.
    pub const LOCAL: Netns = Netns {
        enter: Vec::new(),
        host: "127.0.0.1",
        loopback: "127.0.0.1",
    };

    fn command(&self, program: &str) -> Command {
        let mut words = self.enter.iter().map(String::as_str).chain([program]);
        let mut command = Command::new(words.next().unwrap());
        command.args(words);
        command
    }
}

/// The servers of a quickstart's first `shards` shards.
pub fn servers_of(cluster: &Cluster, shards: u16) -> Vec<Server> {
    let port = |n| std::fs::read_to_string(cluster.dir.join(format!("shards/s{n}/port"))).unwrap();
    (1..=shards)
        .map(|n| Server {
            port: port(n).trim().parse().unwrap(),
            user: "root",
            password: "",
            manages: false,
        })
        .collect()
}

/// The two password verifiers that `shardwright hash-password` prints, the native one first.
pub fn verifiers(password: &str) -> [String; 2] {
    wire::password::verifiers(password).unwrap()
}

impl ProxyProcess {
    /// Starts a proxy; `users` is the text of the `[[users]]` tables.
    pub fn start(name: &str, servers: &[Server], users: &str) -> ProxyProcess {
        Self::start_with_meta(name, servers, users, "")
    }

    /// Like [`Self::start`], with additional environment variables.
    pub fn start_with_env(
        name: &str,
        servers: &[Server],
        users: &str,
        settings: &[(&str, &str)],
    ) -> ProxyProcess {
        Self::start_at(&Netns::LOCAL, name, servers, users, "", settings)
    }

    /// Like [`Self::start`], with `meta` as the body of the `[meta]` section instead of an embedded node.
    pub fn start_with_meta(
        name: &str,
        servers: &[Server],
        users: &str,
        meta: &str,
    ) -> ProxyProcess {
        Self::start_at(&Netns::LOCAL, name, servers, users, meta, &[])
    }

    /// Starts a proxy with all options, in the given network namespace.
    pub fn start_at(
        netns: &Netns,
        name: &str,
        servers: &[Server],
        users: &str,
        meta: &str,
        settings: &[(&str, &str)],
    ) -> ProxyProcess {
        let dir = TestDir::new(name);
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
        std::fs::write(dir.join("cert.pem"), made.cert.pem()).unwrap();
        std::fs::write(dir.join("key.pem"), made.signing_key.serialize_pem()).unwrap();
        let port = free_port();
        let admin = free_port();
        let at = dir.display();
        let embedded = format!("dir = \"{at}/meta\"\n");
        let meta = if meta.is_empty() { &embedded } else { meta };
        let Netns { host, loopback, .. } = *netns;
        let mut text = format!(
            "[proxy]\nname = \"{name}\"\nlisten = \"{host}:{port}\"\n\
             tls_cert = \"{at}/cert.pem\"\n\
             tls_key = \"{at}/key.pem\"\n[meta]\n{meta}\
             [admin]\nlisten = \"{loopback}:{admin}\"\n"
        );
        for (i, s) in servers.iter().enumerate() {
            let n = i + 1;
            let port = s.port;
            let user = s.user;
            let password = s.password;
            let of = if s.manages { "manager_" } else { "" };
            writeln!(
                text,
                "[[shards]]\nname = \"s{n}\"\nhost = \"127.0.0.1\"\nport = {port}\n\
                 {of}user = \"{user}\"\n{of}password = \"{password}\""
            )
            .unwrap();
        }
        text.push_str(users);
        let file = dir.join("shardwright.toml");
        std::fs::write(&file, text).unwrap();
        let mut child = netns
            .command(crate::harness::binaries::SHARDWRIGHT)
            .args(["proxy", "--config", file.to_str().unwrap()])
            .env("SHARDWRIGHT_ADMIN__CONNECTIONS_MAX", "20")
            .envs(settings.iter().copied())
            .spawn()
            .unwrap();
        let until = Instant::now() + START;
        while std::net::TcpStream::connect((host, port)).is_err() {
            assert!(Instant::now() < until, "the proxy is not listening");
            assert!(child.try_wait().unwrap().is_none(), "the proxy exited");
            std::thread::sleep(Duration::from_millis(20));
        }
        ProxyProcess {
            port,
            admin,
            child,
            dir,
        }
    }
}

impl ProxyProcess {
    /// Process id of the proxy.
    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Path of the configuration file.
    pub fn file(&self) -> PathBuf {
        self.dir.join("shardwright.toml")
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
