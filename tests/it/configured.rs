//! A proxy from a configuration file, over servers that run already.

use crate::cluster::Cluster;
use crate::folder::Folder;
use crate::ports::free_port;
use std::fmt::Write;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// How long a start may take.
const START: Duration = crate::wait::DEADLINE;

/// A running `shardwright proxy`, killed when dropped.
pub struct Configured {
    /// Port for clients.
    pub port: u16,
    /// Port of the admin endpoint.
    pub admin: u16,
    child: Child,
    dir: Folder,
}

/// A server that a proxy is to use.
pub struct Server {
    /// Port on loopback.
    pub port: u16,
    /// Account.
    pub user: &'static str,
    /// Its password.
    pub password: &'static str,
    /// The account makes others, one for each start of the proxy.
    pub manages: bool,
}

/// The network in which a proxy runs.
pub struct Site {
    /// What is put in front of its command.
    pub enter: Vec<String>,
    /// Where clients reach it.
    pub host: &'static str,
    /// A loopback address that it has there.
    pub loopback: &'static str,
}

impl Site {
    /// That of the test.
    pub const HERE: Site = Site {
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

/// The shards of a quickstart.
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

/// What `shardwright hash-password` prints for a password: the two verifiers, native first.
pub fn verifiers(password: &str) -> [String; 2] {
    wire::password::verifiers(password).unwrap()
}

impl Configured {
    /// Starts one; `users` is the text of the `[[users]]` tables.
    pub fn start(name: &str, servers: &[Server], users: &str) -> Configured {
        Self::start_with(name, servers, users, "")
    }

    /// The same with settings of the environment.
    pub fn start_set(
        name: &str,
        servers: &[Server],
        users: &str,
        settings: &[(&str, &str)],
    ) -> Configured {
        Self::start_at(&Site::HERE, name, servers, users, "", settings)
    }

    /// The same with a `[meta]` section of these lines instead of an embedded node.
    pub fn start_with(name: &str, servers: &[Server], users: &str, meta: &str) -> Configured {
        Self::start_at(&Site::HERE, name, servers, users, meta, &[])
    }

    /// All of that, in any network.
    pub fn start_at(
        site: &Site,
        name: &str,
        servers: &[Server],
        users: &str,
        meta: &str,
        settings: &[(&str, &str)],
    ) -> Configured {
        let dir = Folder::new(name);
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
        std::fs::write(dir.join("cert.pem"), made.cert.pem()).unwrap();
        std::fs::write(dir.join("key.pem"), made.signing_key.serialize_pem()).unwrap();
        let (port, admin, at) = (free_port(), free_port(), dir.display());
        let embedded = format!("dir = \"{at}/meta\"\n");
        let meta = if meta.is_empty() { &embedded } else { meta };
        let Site { host, loopback, .. } = *site;
        let mut text = format!(
            "[proxy]\nlisten = \"{host}:{port}\"\n\
             explicit_ids = true\ntls_cert = \"{at}/cert.pem\"\n\
             tls_key = \"{at}/key.pem\"\n[meta]\n{meta}\
             [admin]\nlisten = \"{loopback}:{admin}\"\n"
        );
        for (i, s) in servers.iter().enumerate() {
            let (n, port, user, password) = (i + 1, s.port, s.user, s.password);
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
        let mut child = site
            .command(crate::binaries::SHARDWRIGHT)
            .args(["proxy", "--config", file.to_str().unwrap()])
            .env("SHARDWRIGHT_ADMIN__CONNECTIONS_MAX", "20")
            .env("SHARDWRIGHT_ADMIN__HEAD_TIMEOUT_MS", "1000")
            .envs(settings.iter().copied())
            .spawn()
            .unwrap();
        let until = Instant::now() + START;
        while std::net::TcpStream::connect((host, port)).is_err() {
            assert!(Instant::now() < until, "the proxy does not listen");
            assert!(child.try_wait().unwrap().is_none(), "the proxy ended");
            std::thread::sleep(Duration::from_millis(20));
        }
        Configured {
            port,
            admin,
            child,
            dir,
        }
    }
}

impl Configured {
    /// Its process.
    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// True if its process is gone.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Its configuration file.
    pub fn file(&self) -> PathBuf {
        self.dir.join("shardwright.toml")
    }
}

impl Drop for Configured {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
