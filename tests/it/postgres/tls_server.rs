//! A PostgreSQL server that is set up as `docs/guides/postgresql.md` says, and accepts only TLS.

use crate::harness::ports::free_port;
use crate::harness::wait::eventually;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const PASSWORD: &str = "pg-pw";
const NOBODY: u32 = 65534;

/// The server, which is ended when dropped. Its certificate is for `localhost`.
pub struct TlsServer {
    pub port: u16,
    home: PathBuf,
    child: Child,
}

/// Prepares a server program of Debian's PostgreSQL, which refuses to run as root.
fn command(home: &Path, program: &str) -> Command {
    let versions = std::fs::read_dir("/usr/lib/postgresql").unwrap();
    let programs = versions.map(|version| version.unwrap().path().join("bin").join(program));
    let mut command = Command::new(programs.filter(|file| file.exists()).max().unwrap());
    command
        .current_dir(home)
        .uid(home.metadata().unwrap().uid());
    command.stdout(Stdio::null());
    command
}

impl TlsServer {
    pub async fn start(dir: &Path) -> Self {
        let home = dir.join("postgres");
        let port = free_port();
        std::fs::create_dir(&home).unwrap();
        let owner = (home.metadata().unwrap().uid() == 0).then_some(NOBODY);
        chown(&home, owner, None).unwrap();
        assert!(
            command(&home, "initdb")
                .args([
                    "--no-sync",
                    "-U",
                    "postgres",
                    "-E",
                    "UTF8",
                    "-A",
                    "trust",
                    "data"
                ])
                .status()
                .unwrap()
                .success()
        );
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
        let access = "local all postgres trust\nhostssl all all all scram-sha-256\n";
        for (name, text) in [
            ("server.crt", made.cert.pem()),
            ("server.key", made.signing_key.serialize_pem()),
            ("pg_hba.conf", access.to_string()),
        ] {
            let file = home.join("data").join(name);
            std::fs::write(&file, text).unwrap();
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
            chown(file, owner, None).unwrap();
        }
        let mut server = command(&home, "postgres");
        server
            .args(["-D", "data", "-p", &port.to_string(), "-k"])
            .arg(&home);
        server.args([
            "--ssl=on",
            "--max_prepared_transactions=100",
            "--log_min_messages=fatal",
        ]);
        let child = server.spawn().unwrap();
        let server = Self { port, home, child };
        eventually("PostgreSQL runs", async || server.run("SELECT 1")).await;
        let guide = include_str!("../../../docs/guides/postgresql.md");
        let statements = guide
            .lines()
            .skip_while(|line| !line.starts_with("CREATE ROLE"));
        for sql in statements.take_while(|line| *line != "```") {
            assert!(server.run(&sql.replace("...", PASSWORD)), "{sql}");
        }
        server
    }

    fn run(&self, sql: &str) -> bool {
        let mut psql = Command::new("psql");
        psql.args([
            "-X",
            "-U",
            "postgres",
            "-p",
            &self.port.to_string(),
            "-c",
            sql,
            "-h",
        ])
        .arg(&self.home);
        psql.output().unwrap().status.success()
    }

    /// Returns the section of a proxy's configuration for this server.
    pub fn configuration(&self) -> String {
        format!(
            "[postgres]\nmanager_user = 'shardwright'\nmanager_password = '{PASSWORD}'\ntls_ca = '{}'\n",
            self.home.join("data/server.crt").display()
        )
    }
}

impl Drop for TlsServer {
    fn drop(&mut self) {
        super::failover::quit(&self.child.id().to_string());
        let _ = self.child.wait();
    }
}
