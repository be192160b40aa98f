//! The way between proxies and a shard's server, on which a test can stop a certain request or its answer.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// What happens to the request that a trap waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Act {
    /// It never arrives, and the connection ends.
    LoseRequest,
    /// It is done, its answer never arrives, and the connection ends.
    LoseAnswer,
    /// A process dies before the request arrives.
    KillBefore(i32),
    /// A process dies when it is done, before the answer arrives.
    KillAfter(i32),
    /// The server dies before the request arrives.
    KillServerBefore,
    /// The server dies when it has answered, and the answer never arrives.
    KillServerAfter,
    /// The network to this server is cut for a while: nothing arrives, nothing ends, all comes later.
    Cut(Duration),
    /// The server stops for a while, then goes on as if nothing had been.
    FreezeServer(Duration),
    /// A proxy stops for a while; its request arrives when it goes on.
    Freeze(i32, Duration),
}

impl Act {
    /// True if the server has to be started again.
    pub fn kills_server(self) -> bool {
        matches!(self, Act::KillServerBefore | Act::KillServerAfter)
    }
}

/// Waits for a text in what proxies send.
#[derive(Debug, Clone)]
pub struct Trap {
    pub text: &'static str,
    /// So many requests with it pass first.
    pub after: u32,
    pub act: Act,
}

/// Where all lines of a test look. One trap is armed at a time, the next when it has sprung.
#[derive(Clone, Default)]
pub struct Traps {
    armed: Arc<Mutex<VecDeque<Trap>>>,
    awaits_whole_answers: Arc<AtomicBool>,
}

/// One server, and until when nothing passes to or from it.
#[derive(Clone)]
struct Line {
    server: u16,
    pid_file: Arc<Path>,
    cut_until: Arc<Mutex<Instant>>,
}

impl Line {
    async fn passable(&self) {
        loop {
            let until = *self.cut_until.lock().unwrap();
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until.into()).await;
        }
    }
}

impl Traps {
    pub fn arm(&self, traps: impl IntoIterator<Item = Trap>) {
        *self.armed.lock().unwrap() = traps.into_iter().collect();
    }

    /// Takes the traps away; how many had not sprung.
    pub fn disarm(&self) -> usize {
        std::mem::take(&mut *self.armed.lock().unwrap()).len()
    }

    /// From now on a request counts as done when its last statement is, not with the first byte of an answer.
    pub fn await_whole_answers(&self) {
        self.awaits_whole_answers.store(true, Ordering::Relaxed);
    }

    /// Waits until all traps have sprung; false if they have not in time.
    pub async fn sprung(&self, limit: Duration) -> bool {
        let until = Instant::now() + limit;
        while !self.armed.lock().unwrap().is_empty() {
            if Instant::now() > until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        true
    }

    fn act_on(&self, sent: &[u8]) -> Option<Act> {
        let mut armed = self.armed.lock().unwrap();
        let trap = armed.front_mut()?;
        let text = trap.text.as_bytes();
        if !sent.windows(text.len()).any(|w| w == text) {
            return None;
        }
        if trap.after > 0 {
            trap.after -= 1;
            return None;
        }
        armed.pop_front().map(|trap| trap.act)
    }

    /// Opens a line to a server whose process id is in a file; the port on which it listens.
    pub async fn line_to(&self, server: u16, pid_file: PathBuf) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (traps, line) = (
            self.clone(),
            Line {
                server,
                pid_file: pid_file.into(),
                cut_until: Arc::new(Mutex::new(Instant::now())),
            },
        );
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (traps, line) = (traps.clone(), line.clone());
                tokio::spawn(async move { traps.pass(client, &line).await });
            }
        });
        port
    }

    async fn pass(&self, mut client: TcpStream, line: &Line) -> std::io::Result<()> {
        line.passable().await;
        let mut server = TcpStream::connect(("127.0.0.1", line.server)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (mut up, mut down) = (vec![0; 65536], vec![0; 65536]);
        loop {
            tokio::select! {
                n = client.read(&mut up) => {
                    // The end of a connection does not arrive over a cut line either.
                    line.passable().await;
                    let n = n?;
                    if n == 0 {
                        return Ok(());
                    }
                    let act = self.act_on(&up[..n]);
                    if !line.befall(act).await {
                        return Ok(());
                    }
                    server.write_all(&up[..n]).await?;
                    if let Some(after @ (Act::LoseAnswer | Act::KillAfter(_) | Act::KillServerAfter)) = act {
                        match self.awaits_whole_answers.load(Ordering::Relaxed) {
                            true => whole_answer(&mut server).await?,
                            false => drop(server.read(&mut down).await?),
                        }
                        line.befall_after(after);
                        return Ok(());
                    }
                }
                n = server.read(&mut down) => {
                    line.passable().await;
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

impl Line {
    /// What happens before a request arrives; false if it never does.
    async fn befall(&self, act: Option<Act>) -> bool {
        match act {
            Some(Act::LoseRequest) => return false,
            Some(Act::KillBefore(pid)) => {
                signal("-9", pid);
                return false;
            }
            Some(Act::KillServerBefore) => {
                signal("-9", read_pid(&self.pid_file));
                return false;
            }
            Some(Act::Cut(time)) => {
                *self.cut_until.lock().unwrap() = Instant::now() + time;
                self.passable().await;
            }
            Some(Act::FreezeServer(time)) => {
                let pid = read_pid(&self.pid_file);
                signal("-STOP", pid);
                tokio::spawn(async move {
                    tokio::time::sleep(time).await;
                    signal("-CONT", pid);
                });
            }
            Some(Act::Freeze(pid, time)) => {
                signal("-STOP", pid);
                tokio::time::sleep(time).await;
                signal("-CONT", pid);
            }
            Some(Act::LoseAnswer | Act::KillAfter(_) | Act::KillServerAfter) | None => {}
        }
        true
    }

    /// What happens once the server has answered.
    fn befall_after(&self, act: Act) {
        match act {
            Act::KillAfter(pid) => signal("-9", pid),
            Act::KillServerAfter => signal("-9", read_pid(&self.pid_file)),
            _ => {}
        }
    }
}

/// Waits until a server has done all that it was sent: its error quotes the nonsense that is sent behind.
async fn whole_answer(server: &mut TcpStream) -> std::io::Result<()> {
    const NONSENSE: &[u8] = b"end_of_the_answer";
    let head = [NONSENSE.len() as u8 + 1, 0, 0, 0, 3];
    server.write_all(&[&head, NONSENSE].concat()).await?;
    let mut answer = Vec::new();
    while !answer.windows(NONSENSE.len()).any(|w| w == NONSENSE) {
        if server.read_buf(&mut answer).await? == 0 {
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
