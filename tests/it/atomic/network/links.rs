//! A second network, and two links to it that a test can cut or slow down (`tests/servers/network.sh`).

use crate::configured::Site;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/network.sh");
/// Set in the process that has a network of its own.
const IS_APART: &str = "SHARDWRIGHT_TEST_IS_APART";
/// The address of the far network.
pub const FAR: &str = "10.0.0.2";

/// True in a process that has a network of its own. Any other runs the test in such a one, or says that it
/// cannot.
pub fn is_apart(module: &str, test: &str) -> bool {
    if std::env::var_os(IS_APART).is_some() {
        return true;
    }
    let check = Command::new(SCRIPT).arg("check").output().unwrap();
    if !check.status.success() {
        let why = String::from_utf8_lossy(&check.stderr);
        // Not by eprintln!, which the harness hides for tests that pass.
        let line = format!("NOT TESTED: cuts in a real network ({})\n", why.trim());
        std::io::stderr().write_all(line.as_bytes()).unwrap();
        return false;
    }
    // It may have to be built, which cannot fetch anything there.
    crate::binaries::shardctl();
    let name = format!("{}::{test}", module.split_once("::").unwrap().1);
    let out = Command::new(SCRIPT)
        .arg("apart")
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", &name, "--show-output"])
        .env(IS_APART, "1")
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success() && said.contains(" 1 passed"), "{said}");
    println!("{said}");
    false
}

/// Which link.
#[derive(Debug, Clone, Copy)]
pub enum Link {
    /// Between the far network and the shards.
    Shards,
    /// To clients, the metadata service and other proxies.
    Rest,
}

/// Which packets of a link.
#[derive(Debug, Clone, Copy)]
pub enum Way {
    FromFar,
    ToFar,
}

/// The far network. It lasts as long as a process that ends with this value, or with the test.
pub struct Links(Child);

impl Links {
    pub fn new(shard_ports: &[u16]) -> Links {
        let mut holder = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let is_there = holder.stdout.as_mut().unwrap().read_exact(&mut [0]);
        is_there.unwrap();
        let wired = Command::new(SCRIPT)
            .args(["wire", &holder.id().to_string()])
            .args(shard_ports.iter().map(u16::to_string))
            .status();
        assert!(wired.unwrap().success());
        Links(holder)
    }

    pub fn site(&self) -> Site {
        let enter = ["nsenter", "--net", "--target", &self.0.id().to_string()];
        Site {
            enter: enter.map(String::from).to_vec(),
            host: FAR,
            loopback: "127.0.0.2",
        }
    }

    fn queue(&self, link: Link, way: Way, discipline: &str) {
        let link = format!("{link:?}").to_lowercase();
        let enter = match way {
            Way::FromFar => self.site().enter.join(" "),
            Way::ToFar => String::new(),
        };
        let tc = format!("{enter} tc qdisc replace dev {link} root {discipline}");
        let done = Command::new("sh").args(["-c", &tc]).status();
        assert!(done.unwrap().success(), "{tc}");
    }

    /// Packets vanish, and neither end is notified.
    pub fn cut(&self, link: Link, way: Way) {
        self.queue(link, way, "blackhole");
    }

    /// Packets wait in a long queue. Many kernels have no netem, which would delay them by a fixed time.
    pub fn slow_down(&self, link: Link, way: Way) {
        self.queue(link, way, "tbf rate 200kbit burst 1600 limit 1000000");
    }

    pub fn heal(&self, link: Link) {
        for way in [Way::FromFar, Way::ToFar] {
            self.queue(link, way, "pfifo limit 10000");
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
