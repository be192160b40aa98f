//! The simulation: nodes, injected faults, and clients that keep sending requests.

use super::disk::Medium;
use super::history::{Acknowledged, History, Read};
use super::net::{Net, SimRng};
use catalog::{Change, Command, Proposal, Registration, TableId};
use meta::MetaNode;
use meta_client::http::Forwarding;
use meta_client::protocol::Renew;
use meta_client::{MemberChange, MetaError, MetaService};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// How long a membership change may take after the faults have stopped.
const HEAL_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of attempts per change, each at a random node.
const TRIES: u64 = 30;

struct SimNode {
    id: u64,
    name: String,
    medium: Medium,
    node: Option<MetaNode>,
}

/// The state shared between the clients and the simulation.
#[derive(Clone)]
struct ClientContext {
    running: Arc<Mutex<Vec<MetaNode>>>,
    history: Arc<Mutex<History>>,
    /// Held while a node is removed and added again.
    members: Arc<tokio::sync::Mutex<()>>,
    start: Instant,
}

/// A simulated service with its network, disks and clients.
pub struct World {
    rng: SimRng,
    net: Net,
    places: Vec<SimNode>,
    context: ClientContext,
    requests: u64,
}

fn name(id: u64) -> String {
    format!("n{id}")
}

impl World {
    /// Starts a service with `nodes` nodes.
    pub async fn start(seed: u64, nodes: u64) -> World {
        let context = ClientContext {
            running: Arc::default(),
            history: Arc::default(),
            members: Arc::default(),
            start: Instant::now(),
        };
        let mut world = World {
            rng: SimRng::new(seed),
            net: Net::new(SimRng::new(seed ^ 0xffff)),
            places: Vec::new(),
            context,
            requests: 0,
        };
        for id in 1..=nodes {
            world.places.push(SimNode {
                id,
                name: name(id),
                medium: Medium::default(),
                node: None,
            });
            world.power_on(id as usize - 1).await;
        }
        let first = world.places[0].node.clone().unwrap();
        first.bootstrap("n1").await.unwrap();
        for id in 2..=nodes {
            let address = name(id);
            let add = MemberChange::Add { id, address };
            first.change_members(add).await.unwrap();
            first
                .change_members(MemberChange::Promote { id })
                .await
                .unwrap();
        }
        world
    }

    /// Returns the history so far.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.context.history.lock().unwrap()
    }

    async fn power_on(&mut self, at: usize) {
        let p = &mut self.places[at];
        let disk = Arc::new(p.medium.attach());
        let transport = self.net.transport(&p.name);
        let node = MetaNode::start_with_transport(p.id, disk, Some(transport), None)
            .await
            .unwrap();
        self.net.connect(&p.name, node.raft().clone());
        tokio::spawn(watch_applied(node.clone(), self.context.history.clone()));
        p.node = Some(node);
        self.update_running();
    }

    async fn power_off(&mut self, at: usize) {
        let p = &mut self.places[at];
        self.net.disconnect(&p.name);
        p.medium.cut_power();
        if let Some(node) = p.node.take() {
            node.stop().await;
        }
        self.update_running();
    }

    fn update_running(&self) {
        let running = self.places.iter().filter_map(|p| p.node.clone()).collect();
        *self.context.running.lock().unwrap() = running;
    }

    /// Runs one random event, then advances the clock.
    pub async fn step(&mut self) {
        let n = self.places.len() as u64;
        let at = self.rng.below(n) as usize;
        match self.rng.below(20) {
            0 | 1 if self.places[at].node.is_some() => self.power_off(at).await,
            0..=4 => {
                if let Some(off) = self.places.iter().position(|p| p.node.is_none()) {
                    self.power_on(off).await;
                }
            }
            5 => {
                let side = self.some_nodes();
                self.net.partition(&side);
            }
            6 | 7 => self.net.partition(&BTreeSet::new()),
            8 => {
                let slow = self.some_nodes();
                self.net.set_slow(slow);
            }
            9 => {
                let percent = self.rng.below(30);
                self.net.set_loss_percent(percent);
            }
            10..=12 => self.read(),
            13 => self.leave_and_return(at as u64 + 1),
            _ => self.change(),
        }
        let pause = Duration::from_millis(20 + self.rng.below(600));
        tokio::time::sleep(pause).await;
    }

    /// Removes a node from the service and adds it again in the background, one node at a time.
    fn leave_and_return(&mut self, id: u64) {
        let Ok(guard) = self.context.members.clone().try_lock_owned() else {
            return;
        };
        let context = self.context.clone();
        let back = SimRng::new(id ^ self.rng.below(1 << 30));
        tokio::spawn(async move {
            let _guard = guard;
            let address = name(id);
            let steps = [
                MemberChange::Remove { id },
                MemberChange::Add { id, address },
                MemberChange::Promote { id },
            ];
            for step in steps {
                until_done(&context, back.clone(), step).await;
            }
        });
    }

    fn some_nodes(&mut self) -> BTreeSet<String> {
        let rng = &mut self.rng;
        let names = self.places.iter().map(|p| p.name.clone());
        names.filter(|_| rng.percent(40)).collect()
    }

    fn change(&mut self) {
        self.requests += 1;
        let n = self.requests;
        let change = match self.rng.below(4) {
            0 => Change::Register(Registration {
                name: format!("p{}", self.rng.below(4)),
                address: format!("a{n}"),
                version: "sim".to_string(),
                peer: None,
                number: 0,
                resharding_worker: false,
                format: catalog::format::LATEST_FORMAT,
            }),
            1 => Change::LeaseIds {
                table: TableId(1),
                at_least: self.rng.below(50),
                count: 1 + self.rng.below(20),
            },
            2 => Change::Catalog(Command::Set {
                name: "fence_after_ms".to_string(),
                value: Some((5_000 + self.rng.below(9_000)).to_string()),
            }),
            _ => Change::Catalog(Command::PutShard {
                name: format!("s{}", self.rng.below(9)),
                host: "h".to_string(),
                port: 1 + self.rng.below(9) as u16,
            }),
        };
        let proposal = Proposal {
            request: format!("r{n}"),
            who: "sim".to_string(),
            // Clocks jump forward and back by minutes. Nothing may depend on them.
            at_ms: self.rng.below(600_000),
            expected_epoch: None,
            change,
        };
        let rng = SimRng::new(n ^ self.rng.below(1 << 30));
        tokio::spawn(client(self.context.clone(), rng, proposal));
    }

    fn read(&mut self) {
        let running = self.context.running.lock().unwrap().clone();
        for node in running {
            let context = self.context.clone();
            tokio::spawn(async move {
                let from = context.start.elapsed();
                let Ok(state) = node.read(Forwarding::Forbidden).await else {
                    return;
                };
                // Renew the newest incarnation, so that some proxies stay registered for a while.
                if let Some(incarnation) = state.incarnations.keys().next_back() {
                    let renew = Renew {
                        incarnation: *incarnation,
                        epoch: state.catalog.epoch,
                    };
                    let _ = node.renew(renew, Forwarding::Forbidden).await;
                }
                let read = Read {
                    from,
                    until: context.start.elapsed(),
                    epoch: state.catalog.epoch,
                    changes: state.changes,
                    incarnations: state.incarnations.keys().copied().collect(),
                    requests: state.requests.iter().map(|(r, _)| r.clone()).collect(),
                };
                context.history.lock().unwrap().reads.push(read);
            });
        }
    }

    /// Stops all faults, starts all nodes, and lets the clients finish.
    pub async fn heal(&mut self) {
        self.net.partition(&BTreeSet::new());
        self.net.set_slow(BTreeSet::new());
        self.net.set_loss_percent(0);
        for at in 0..self.places.len() {
            if self.places[at].node.is_none() {
                self.power_on(at).await;
            }
        }
        // Wait until a node that is being removed has rejoined.
        let members = self.context.members.clone();
        drop(
            tokio::time::timeout(HEAL_TIMEOUT, members.lock())
                .await
                .unwrap(),
        );
        tokio::time::sleep(Duration::from_secs(60)).await;
        self.read();
        tokio::time::sleep(Duration::from_secs(20)).await;
    }

    /// Asserts that all nodes have the same catalog and that the clients made progress.
    pub async fn assert_converged(&self, seed: u64) {
        let views: Vec<_> = self
            .places
            .iter()
            .map(|p| p.node.as_ref().unwrap())
            .collect();
        let first = views[0].watch().borrow().clone();
        for node in &views {
            assert_eq!(
                *node.watch().borrow(),
                first,
                "catalogs differ (seed {seed})"
            );
        }
        let h = self.history();
        assert!(
            h.acknowledged.len() > 10,
            "{} acknowledged changes (seed {seed})",
            h.acknowledged.len()
        );
        let last = h.reads.last().unwrap();
        assert_eq!(last.epoch, first.epoch, "seed {seed}");
    }

    /// Stops all nodes.
    pub async fn stop(mut self) {
        for at in 0..self.places.len() {
            self.power_off(at).await;
        }
    }
}

/// Retries a membership change on random nodes until it succeeds or is rejected as already done.
async fn until_done(context: &ClientContext, mut rng: SimRng, step: MemberChange) {
    loop {
        let running = context.running.lock().unwrap().clone();
        if !running.is_empty() {
            let node = &running[rng.below(running.len() as u64) as usize];
            match node.members(step.clone(), Forwarding::Forbidden).await {
                Ok(_) | Err(MetaError::Rejected(_)) => return,
                Err(_) => {}
            }
        }
        tokio::time::sleep(Duration::from_millis(100 + rng.below(400))).await;
    }
}

/// Retries a change on random nodes until one responds. The request id makes the retries safe.
async fn client(context: ClientContext, mut rng: SimRng, proposal: Proposal) {
    for _ in 0..TRIES {
        let running = context.running.lock().unwrap().clone();
        if !running.is_empty() {
            let node = &running[rng.below(running.len() as u64) as usize];
            match node
                .commit_proposal(proposal.clone(), Forwarding::Forbidden)
                .await
            {
                Ok(result) => {
                    let done = Acknowledged {
                        request: proposal.request,
                        result,
                        at: context.start.elapsed(),
                    };
                    context.history.lock().unwrap().acknowledged.push(done);
                    return;
                }
                Err(MetaError::Rejected(_)) => return,
                Err(_) => {}
            }
        }
        tokio::time::sleep(Duration::from_millis(50 + rng.below(300))).await;
    }
}

async fn watch_applied(node: MetaNode, history: Arc<Mutex<History>>) {
    let mut metrics = node.raft().metrics();
    loop {
        let applied = metrics.borrow_and_update().last_applied;
        if let Some(at) = applied {
            let by = (at.leader_id.term, at.leader_id.node_id);
            let mut h = history.lock().unwrap();
            h.committed.entry(at.index).or_default().insert(by);
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
