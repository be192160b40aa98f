//! A second network namespace, and two links to it that a test can cut or throttle
//! (`tests/servers/network.sh`).

use crate::harness::configured::Netns;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/network.sh");
/// Environment variable that is set in the process that runs in its own network namespace.
const IN_NAMESPACE: &str = "SHARDWRIGHT_TEST_IS_APART";
/// The address of the remote namespace.
pub const REMOTE: &str = "10.0.0.2";

/// Returns true in a process that has its own network namespace. Any other process reruns the test in such a
/// namespace, or reports that it cannot, and returns false.
pub fn enter_namespace(module: &str, test: &str) -> bool {
    if std::env::var_os(IN_NAMESPACE).is_some() {
        return true;
    }
    let check = Command::new(SCRIPT).arg("check").output().unwrap();
    if !check.status.success() {
        let why = String::from_utf8_lossy(&check.stderr);
        // Not `eprintln!`, whose output the harness hides for passing tests.
        let line = format!("NOT TESTED: cuts in a real network ({})\n", why.trim());
        std::io::stderr().write_all(line.as_bytes()).unwrap();
        return false;
    }
    // Build `shardctl` now if needed: the namespace has no network access for downloads.
    crate::harness::binaries::shardctl();
    let name = format!("{}::{test}", module.split_once("::").unwrap().1);
    let out = Command::new(SCRIPT)
        .arg("apart")
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", &name, "--show-output"])
        .env(IN_NAMESPACE, "1")
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&out.stdout);
    assert!(
        out.status.success() && output.contains(" 1 passed"),
        "{output}"
    );
    println!("{output}");
    false
}

/// One of the two links of the remote namespace.
#[derive(Debug, Clone, Copy)]
pub enum Link {
    /// The link to the shards.
    Shards,
    /// The link to clients, the metadata service and other proxies.
    Rest,
}

/// The direction of traffic on a link.
#[derive(Debug, Clone, Copy)]
pub enum Direction {
    FromRemote,
    ToRemote,
}

/// The remote namespace. It exists as long as a holder process, which exits when this value is dropped or the
/// test ends.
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

    pub fn netns(&self) -> Netns {
        let enter = ["nsenter", "--net", "--target", &self.0.id().to_string()];
        Netns {
            enter: enter.map(String::from).to_vec(),
            host: REMOTE,
            loopback: "127.0.0.2",
        }
    }

    fn queue(&self, link: Link, direction: Direction, discipline: &str) {
        let link = format!("{link:?}").to_lowercase();
        let enter = match direction {
            Direction::FromRemote => self.netns().enter.join(" "),
            Direction::ToRemote => String::new(),
        };
        let tc = format!("{enter} tc qdisc replace dev {link} root {discipline}");
        let done = Command::new("sh").args(["-c", &tc]).status();
        assert!(done.unwrap().success(), "{tc}");
    }

    /// Drops all packets without notifying either end.
    pub fn cut(&self, link: Link, direction: Direction) {
        self.queue(link, direction, "blackhole");
    }

    /// Delays packets in a long queue. netem would give a fixed delay, but many kernels lack it.
    pub fn slow_down(&self, link: Link, direction: Direction) {
        self.queue(link, direction, "tbf rate 200kbit burst 1600 limit 1000000");
    }

    pub fn heal(&self, link: Link) {
        for direction in [Direction::FromRemote, Direction::ToRemote] {
            self.queue(link, direction, "pfifo limit 10000");
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
