//! A simulated network that drops, delays, duplicates and reorders messages, and can be partitioned.

use meta::raft::Raft;
use meta::raft::network::{Transport, receive};
use meta_client::BoxFuture;
use meta_client::http::HttpError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A small random number generator (xorshift64*), so that a seed gives the same sequence everywhere.
#[derive(Debug, Clone)]
pub struct SimRng(u64);

impl SimRng {
    pub fn new(seed: u64) -> Self {
        SimRng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Returns a number below `n`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % n
    }

    /// Returns true with a probability of `n` percent.
    pub fn percent(&mut self, n: u64) -> bool {
        self.below(100) < n
    }
}

struct State {
    rng: SimRng,
    nodes: BTreeMap<String, Raft>,
    /// Each node's side of the partition. Nodes on different sides cannot communicate.
    sides: BTreeMap<String, bool>,
    slow: BTreeSet<String>,
    lost_percent: u64,
}

/// The simulated network.
#[derive(Clone)]
pub struct Net(Arc<Mutex<State>>);

/// The delays and faults of one message and its response.
struct Delivery {
    request_delay: Duration,
    response_delay: Duration,
    arrives: bool,
    response_arrives: bool,
    twice: bool,
}

impl Net {
    pub fn new(rng: SimRng) -> Self {
        Net(Arc::new(Mutex::new(State {
            rng,
            nodes: BTreeMap::new(),
            sides: BTreeMap::new(),
            slow: BTreeSet::new(),
            lost_percent: 0,
        })))
    }

    /// Makes a node reachable.
    pub fn connect(&self, name: &str, raft: Raft) {
        self.0.lock().unwrap().nodes.insert(name.to_string(), raft);
    }

    /// Makes a node unreachable.
    pub fn disconnect(&self, name: &str) {
        self.0.lock().unwrap().nodes.remove(name);
    }

    /// Partitions `side` from the other nodes. An empty set heals the partition.
    pub fn partition(&self, side: &BTreeSet<String>) {
        let mut s = self.0.lock().unwrap();
        s.sides = side.iter().map(|n| (n.clone(), true)).collect();
    }

    /// Sets the nodes whose messages have high latency.
    pub fn set_slow(&self, slow: BTreeSet<String>) {
        self.0.lock().unwrap().slow = slow;
    }

    /// Sets the percentage of lost messages.
    pub fn set_loss_percent(&self, percent: u64) {
        self.0.lock().unwrap().lost_percent = percent;
    }

    /// Returns the transport that the node `from` sends through.
    pub fn transport(&self, from: &str) -> Arc<dyn Transport> {
        Arc::new(SimTransport {
            net: self.clone(),
            from: from.to_string(),
        })
    }

    fn delivery(&self, from: &str, to: &str) -> Delivery {
        let mut s = self.0.lock().unwrap();
        let lost = s.lost_percent;
        let side = |s: &State, n: &str| s.sides.get(n).copied().unwrap_or(false);
        let apart = side(&s, from) != side(&s, to);
        let slow = if s.slow.contains(from) || s.slow.contains(to) {
            300
        } else {
            0
        };
        let delay = |s: &mut State| Duration::from_millis(1 + s.rng.below(20 + slow));
        let request_delay = delay(&mut s);
        let response_delay = delay(&mut s);
        Delivery {
            request_delay,
            response_delay,
            arrives: !apart && !s.rng.percent(lost),
            response_arrives: !s.rng.percent(lost),
            twice: s.rng.percent(lost),
        }
    }

    fn node(&self, name: &str) -> Option<Raft> {
        self.0.lock().unwrap().nodes.get(name).cloned()
    }
}

struct SimTransport {
    net: Net,
    from: String,
}

impl Transport for SimTransport {
    fn send(
        &self,
        to: &str,
        path: &'static str,
        body: Vec<u8>,
        time: Duration,
    ) -> BoxFuture<Result<Vec<u8>, HttpError>> {
        let net = self.net.clone();
        let from = self.from.clone();
        let to = to.to_string();
        Box::pin(async move {
            let delivery = net.delivery(&from, &to);
            let at = to.clone();
            let lost = HttpError::NoResponse {
                at: to.clone(),
                why: "lost".to_string(),
            };
            let round_trip = async move {
                tokio::time::sleep(delivery.request_delay).await;
                if !delivery.arrives {
                    std::future::pending::<()>().await;
                }
                let why = "it is down".to_string();
                let raft = net.node(&to).ok_or(HttpError::NotSent { at: to, why })?;
                if delivery.twice {
                    let raft = raft.clone();
                    let body = body.clone();
                    tokio::spawn(async move {
                        tokio::time::sleep(delivery.response_delay).await;
                        receive(&raft, path, &body).await
                    });
                }
                let response = receive(&raft, path, &body).await;
                tokio::time::sleep(delivery.response_delay).await;
                if !delivery.response_arrives {
                    std::future::pending::<()>().await;
                }
                let why = "malformed response".to_string();
                response
                    .and_then(Result::ok)
                    .ok_or(HttpError::NoResponse { at, why })
            };
            tokio::time::timeout(time, round_trip)
                .await
                .unwrap_or(Err(lost))
        })
    }
}
