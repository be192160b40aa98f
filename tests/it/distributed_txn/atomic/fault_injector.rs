//! A TCP relay between the proxies and a shard's server that injects a fault at a chosen request or its
//! response.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The fault that a rule injects when its request is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultAction {
    /// Drops the request and closes the connection.
    LoseRequest,
    /// Lets the request execute, then drops its response and closes the connection.
    LoseResponse,
    /// Kills the given process before the request arrives.
    KillBefore(i32),
    /// Kills the given process after the request has executed, before the response arrives.
    KillAfter(i32),
    /// Kills the server before the request arrives.
    KillServerBefore,
    /// Kills the server after it has responded, and drops the response.
    KillServerAfter,
    /// Partitions the network to this server for a while. No connection closes, and all data arrives
    /// afterwards.
    Cut(Duration),
    /// Suspends the server for a while, then resumes it.
    FreezeServer(Duration),
    /// Suspends the given proxy for a while. Its request arrives when it resumes.
    Freeze(i32, Duration),
}

impl FaultAction {
    /// Whether the server must be restarted afterwards.
    pub fn kills_server(self) -> bool {
        matches!(
            self,
            FaultAction::KillServerBefore | FaultAction::KillServerAfter
        )
    }
}

/// Injects a fault when a request from a proxy contains `text`.
#[derive(Debug, Clone)]
pub struct FaultRule {
    pub text: &'static str,
    /// Number of matching requests to let through first.
    pub after: u32,
    pub action: FaultAction,
}

/// The queue of fault rules that all relays of a test share. One rule is armed at a time, and the next when
/// it has fired.
#[derive(Clone, Default)]
pub struct FaultInjector {
    armed: Arc<Mutex<VecDeque<FaultRule>>>,
    awaits_full_responses: Arc<AtomicBool>,
}

/// The relay's target server, and the time until which its traffic is held.
#[derive(Clone)]
struct Relay {
    server: u16,
    pid_file: Arc<Path>,
    cut_until: Arc<Mutex<Instant>>,
}

impl Relay {
    async fn wait_for_heal(&self) {
        loop {
            let until = *self.cut_until.lock().unwrap();
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until.into()).await;
        }
    }
}

impl FaultInjector {
    pub fn arm(&self, faults: impl IntoIterator<Item = FaultRule>) {
        *self.armed.lock().unwrap() = faults.into_iter().collect();
    }

    /// Removes all rules and returns how many had not fired.
    pub fn disarm(&self) -> usize {
        std::mem::take(&mut *self.armed.lock().unwrap()).len()
    }

    /// From now on, treats a request as executed only when its last statement has finished, not at the first
    /// byte of the response.
    pub fn await_full_responses(&self) {
        self.awaits_full_responses.store(true, Ordering::Relaxed);
    }

    /// Waits until all rules have fired. Returns false on timeout.
    pub async fn fired(&self, limit: Duration) -> bool {
        let until = Instant::now() + limit;
        while !self.armed.lock().unwrap().is_empty() {
            if Instant::now() > until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        true
    }

    fn match_request(&self, sent: &[u8]) -> Option<FaultAction> {
        let mut armed = self.armed.lock().unwrap();
        let rule = armed.front_mut()?;
        let text = rule.text.as_bytes();
        if !sent.windows(text.len()).any(|w| w == text) {
            return None;
        }
        if rule.after > 0 {
            rule.after -= 1;
            return None;
        }
        armed.pop_front().map(|rule| rule.action)
    }

    /// Starts a relay to a server whose process id is in `pid_file`, and returns the relay's port.
    pub async fn start_relay(&self, server: u16, pid_file: PathBuf) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let faults = self.clone();
        let relay = Relay {
            server,
            pid_file: pid_file.into(),
            cut_until: Arc::new(Mutex::new(Instant::now())),
        };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let faults = faults.clone();
                let relay = relay.clone();
                tokio::spawn(async move { faults.pass(client, &relay).await });
            }
        });
        port
    }

    async fn pass(&self, mut client: TcpStream, relay: &Relay) -> std::io::Result<()> {
        relay.wait_for_heal().await;
        let mut server = TcpStream::connect(("127.0.0.1", relay.server)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut up = vec![0; 65536];
        let mut down = vec![0; 65536];
        loop {
            tokio::select! {
                n = client.read(&mut up) => {
                    // A partition also holds back the closing of a connection.
                    relay.wait_for_heal().await;
                    let n = n?;
                    if n == 0 {
                        return Ok(());
                    }
                    let action = self.match_request(&up[..n]);
                    if !relay.inject_before(action).await {
                        return Ok(());
                    }
                    server.write_all(&up[..n]).await?;
                    if let Some(
                        after @ (FaultAction::LoseResponse
                        | FaultAction::KillAfter(_)
                        | FaultAction::KillServerAfter),
                    ) = action {
                        if self.awaits_full_responses.load(Ordering::Relaxed) {
                            read_full_response(&mut server).await?;
                        } else {
                            let _discarded = server.read(&mut down).await?;
                        }
                        relay.inject_after(after);
                        return Ok(());
                    }
                }
                n = server.read(&mut down) => {
                    relay.wait_for_heal().await;
                    let n = n?;
                    if n == 0 {
                        return Ok(());
                    }
                    client.write_all(&down[..n]).await?;
                }
            }
        }
    }
}

impl Relay {
    /// Applies the part of a fault that precedes the request. Returns false if the request is dropped.
    async fn inject_before(&self, action: Option<FaultAction>) -> bool {
        match action {
            Some(FaultAction::LoseRequest) => return false,
            Some(FaultAction::KillBefore(pid)) => {
                signal("-9", pid);
                return false;
            }
            Some(FaultAction::KillServerBefore) => {
                signal("-9", read_pid(&self.pid_file));
                return false;
            }
            Some(FaultAction::Cut(time)) => {
                *self.cut_until.lock().unwrap() = Instant::now() + time;
                self.wait_for_heal().await;
            }
            Some(FaultAction::FreezeServer(time)) => {
                let pid = read_pid(&self.pid_file);
                signal("-STOP", pid);
                tokio::spawn(async move {
                    tokio::time::sleep(time).await;
                    signal("-CONT", pid);
                });
            }
            Some(FaultAction::Freeze(pid, time)) => {
                signal("-STOP", pid);
                tokio::time::sleep(time).await;
                signal("-CONT", pid);
            }
            Some(
                FaultAction::LoseResponse
                | FaultAction::KillAfter(_)
                | FaultAction::KillServerAfter,
            )
            | None => {}
        }
        true
    }

    /// Applies the part of a fault that follows the server's response.
    fn inject_after(&self, action: FaultAction) {
        match action {
            FaultAction::KillAfter(pid) => signal("-9", pid),
            FaultAction::KillServerAfter => signal("-9", read_pid(&self.pid_file)),
            _ => {}
        }
    }
}

/// Waits until a server has executed everything sent so far, by sending an invalid statement and waiting for
/// the error that quotes it.
async fn read_full_response(server: &mut TcpStream) -> std::io::Result<()> {
    const SENTINEL: &[u8] = b"end_of_the_answer";
    let head = [SENTINEL.len() as u8 + 1, 0, 0, 0, 3];
    server.write_all(&[&head, SENTINEL].concat()).await?;
    let mut response = Vec::new();
    while !response.windows(SENTINEL.len()).any(|w| w == SENTINEL) {
        if server.read_buf(&mut response).await? == 0 {
            break;
        }
    }
    Ok(())
}

fn read_pid(file: &Path) -> i32 {
    std::fs::read_to_string(file)
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

fn signal(name: &str, pid: i32) {
    let mut kill = std::process::Command::new("kill");
    let _ = kill.args([name, &pid.to_string()]).status();
}
