//! A MariaDB server that no proxy manages.

use crate::harness::cluster::cached_install_env;
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::DEADLINE;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A running server, killed when dropped.
pub struct BareServer {
    pub port: u16,
    process: Child,
    _dir: TestDir,
}

impl BareServer {
    /// Starts an empty server with a row-based binlog, and waits until it listens.
    pub fn start(name: &str) -> BareServer {
        Self::start_with_files(name, &[])
    }

    /// Like [`Self::start`], with copies of `files` in the data directory.
    pub fn start_with_files(name: &str, files: &[PathBuf]) -> BareServer {
        let dir = TestDir::new(name);
        let port = free_port();
        let command = |program| {
            let mut command = Command::new(program);
            let at = dir.display();
            command
                .envs(cached_install_env())
                .args(["--no-defaults", "--innodb-log-file-size=16M"])
                .args([format!("--datadir={at}/data"), format!("--tmpdir={at}")])
                .stdout(Stdio::null())
                .stderr(std::fs::File::create(dir.join("log")).unwrap());
            command
        };
        let install = command("mariadb-install-db")
            .args(["--skip-test-db", "--auth-root-authentication-method=normal"])
            .status();
        assert!(install.unwrap().success());
        for file in files {
            std::fs::copy(file, dir.join("data").join(file.file_name().unwrap())).unwrap();
        }
        let process = command("mariadbd")
            .args([format!("--port={port}"), format!("--server-id={port}")])
            .args(["--bind-address=127.0.0.1", "--socket=s", "--user=root"])
            .args([
                "--log-bin=binlog",
                "--binlog-format=ROW",
                "--skip-name-resolve",
                "--character-set-server=utf8mb4",
                "--collation-server=utf8mb4_general_ci",
            ])
            .spawn()
            .unwrap();
        let server = BareServer {
            port,
            process,
            _dir: dir,
        };
        let until = Instant::now() + DEADLINE;
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(Instant::now() < until, "server {name} did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        server
    }
}

impl Drop for BareServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
