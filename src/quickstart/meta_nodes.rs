//! Runs metadata nodes as separate processes and restarts them when they exit.

use super::{processes, servers};
use anyhow::{Result, anyhow};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// Delay before restarting a node.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// The metadata nodes and the threads that supervise them.
pub(crate) struct Nodes {
    /// Host and port of each node.
    pub(crate) endpoints: Vec<String>,
    stopping: Arc<AtomicBool>,
    supervisors: Vec<JoinHandle<()>>,
}

/// Data directory of node `n`.
pub(crate) fn node_dir(dir: &Path, n: u16) -> PathBuf {
    dir.join("meta").join(format!("n{n}"))
}

/// Number of nodes that an earlier run created.
pub(crate) fn known(dir: &Path) -> u16 {
    (1..).take_while(|n| node_dir(dir, *n).is_dir()).count() as u16
}

/// Starts `count` nodes; the first bootstraps the service and the others join it.
pub(crate) fn start(
    dir: &Path,
    count: u16,
    token_file: &Path,
    print_line: fn(&str),
) -> Result<Nodes> {
    let stopping = Arc::new(AtomicBool::new(false));
    let mut nodes = Nodes {
        endpoints: Vec::new(),
        stopping: stopping.clone(),
        supervisors: Vec::new(),
    };
    for n in 1..=count {
        let node_dir = node_dir(dir, n);
        std::fs::create_dir_all(&node_dir).map_err(|e| anyhow!("{}: {e}", node_dir.display()))?;
        let port_file = node_dir.join("port");
        let saved = std::fs::read_to_string(&port_file).ok();
        // Other nodes identify this one by its address, so its port must not change.
        let port: u16 = match saved.and_then(|p| p.trim().parse().ok()) {
            Some(port) => port,
            None => servers::free_port(dir)?,
        };
        std::fs::write(&port_file, port.to_string())?;
        let address = format!("127.0.0.1:{port}");
        print_line(&format!("starting metadata node {n} on port {port}"));
        let exe = std::env::current_exe()?;
        let mut args: Vec<String> = ["meta", "--until-stdin-closes", "--id"]
            .map(String::from)
            .into();
        args.extend([
            n.to_string(),
            "--dir".into(),
            node_dir.display().to_string(),
        ]);
        args.extend(["--listen".into(), address.clone()]);
        args.extend(["--token-file".into(), token_file.display().to_string()]);
        match nodes.endpoints.first() {
            None => args.push("--init".into()),
            Some(first) => args.extend(["--join".into(), first.clone()]),
        }
        let start = move || spawn(&exe, &args, &node_dir);
        let first = start()?;
        let stopping = stopping.clone();
        let supervisor = std::thread::spawn(move || supervise(first, start, &stopping));
        nodes.supervisors.push(supervisor);
        nodes.endpoints.push(address);
    }
    Ok(nodes)
}

fn spawn(exe: &Path, args: &[String], node_dir: &Path) -> Result<Child> {
    use std::os::unix::process::CommandExt;
    let mut options = std::fs::OpenOptions::new();
    let log = options.create(true).append(true).open(node_dir.join("log"));
    let log = log.map_err(|e| anyhow!("{}: {e}", node_dir.display()))?;
    let child = Command::new(exe)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(log)
        .process_group(0)
        .spawn()?;
    // Write and rename, so that readers never see a partial PID.
    let pid = node_dir.join("pid");
    let new = node_dir.join("pid.new");
    std::fs::write(&new, child.id().to_string())
        .and_then(|()| std::fs::rename(&new, &pid))
        .map_err(|e| anyhow!("{}: {e}", pid.display()))?;
    Ok(child)
}

/// Restarts a node whenever it exits, until the quickstart stops.
fn supervise(mut child: Child, start: impl Fn() -> Result<Child>, stopping: &AtomicBool) {
    loop {
        while let Ok(None) = child.try_wait() {
            if stopping.load(Ordering::Acquire) {
                processes::terminate(child.id() as i32);
                let _ = child.wait();
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        if stopping.load(Ordering::Acquire) {
            return;
        }
        tracing::warn!(pid = child.id(), "a metadata node exited; restarting it");
        std::thread::sleep(RESTART_DELAY);
        match start() {
            Ok(again) => child = again,
            Err(error) => {
                tracing::error!(%error, "cannot restart the metadata node");
                std::thread::sleep(RESTART_DELAY * 10);
            }
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Release);
        for k in self.supervisors.drain(..) {
            let _ = k.join();
        }
    }
}
