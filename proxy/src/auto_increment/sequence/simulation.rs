//! A seeded simulation of three proxies, with reordered messages, suspended processes and outages.

use super::*;
use crate::auto_increment::lease::Generations;
use catalog::sequence::SequenceGrant;
use catalog::{Change, ChangeResult, Proposal, Registration, State};
use meta_client::Heartbeats;
use peers::call::ids::BorrowedIds;
use std::collections::BTreeSet;

const PROXIES: usize = 3;

struct Node {
    sequence: Sequence,
    generations: Generations,
    heartbeats: Heartbeats,
    frozen_until: Option<Instant>,
}

enum Message {
    Claim(Instant, SequenceClaim),
    Grant(Instant, SequenceGrant),
    Borrow(Instant, usize, BorrowIds),
    Borrowed(Instant, Result<BorrowedIds, IdRefusal>),
}

enum Client {
    /// A statement, with the end of the ids that had been returned when it began.
    Statement(u64),
    Peer(usize, Instant),
}

struct World {
    random: u64,
    now: Instant,
    state: State,
    down_until: Option<Instant>,
    nodes: Vec<Node>,
    /// Messages in flight, each with the proxy that started the exchange.
    messages: Vec<(usize, Message)>,
    clients: Vec<Client>,
    /// Generated and explicit ids.
    used: BTreeSet<u64>,
    highest: u64,
    out_of_order: u64,
}

impl World {
    fn new(seed: u64, max: u64) -> Self {
        let mut world = World {
            random: seed,
            now: Instant::now(),
            state: State::default(),
            down_until: None,
            nodes: Vec::new(),
            messages: Vec::new(),
            clients: Vec::new(),
            used: BTreeSet::new(),
            highest: 0,
            out_of_order: 0,
        };
        for n in 0..PROXIES {
            let registered = world.apply(Change::Register(Registration {
                name: n.to_string(),
                address: n.to_string(),
                version: String::new(),
                peer: None,
                number: 0,
                resharding_worker: false,
                format: 0,
            }));
            world.nodes.push(Node {
                sequence: Sequence::new(TableId(1), SequenceSpec { max, ordered: true }),
                generations: Generations::default(),
                heartbeats: Heartbeats {
                    incarnation: registered.incarnation().unwrap(),
                    ..Default::default()
                },
                frozen_until: None,
            });
        }
        world
    }

    fn below(&mut self, sides: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005);
        self.random = self.random.wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % sides
    }

    fn apply(&mut self, change: Change) -> ChangeResult {
        self.state.apply(&Proposal {
            request: self.state.changes.to_string(),
            who: String::new(),
            at_ms: 0,
            expected_epoch: None,
            change,
        })
    }

    fn is_frozen(&self, n: usize) -> bool {
        is_before(self.now, self.nodes[n].frozen_until)
    }

    fn step(
        &mut self,
        node_index: usize,
        event: impl FnOnce(&mut Sequence, &mut Surroundings<'_>) -> Vec<IdAction>,
    ) {
        self.now += Duration::from_micros(1);
        let node = &mut self.nodes[node_index];
        let mut cx = Surroundings {
            now: self.now,
            heartbeats: Some(node.heartbeats),
            generations: &mut node.generations,
        };
        for action in event(&mut node.sequence, &mut cx) {
            match action {
                IdAction::Claim(at, claim) => {
                    self.messages.push((node_index, Message::Claim(at, claim)))
                }
                IdAction::Borrow(at, holder, request) => {
                    let call = Message::Borrow(at, holder as usize - 1, request);
                    self.messages.push((node_index, call));
                }
                IdAction::Reply(ticket, result) => self.reply(node_index, ticket, result),
            }
        }
    }

    fn reply(&mut self, node_index: usize, ticket: u64, result: IdResult) {
        match self.clients[ticket as usize] {
            Client::Statement(highest) => {
                let ids = result.unwrap();
                self.out_of_order += u64::from(ids.start < highest);
                self.highest = self.highest.max(ids.end);
                ids.for_each(|id| assert!(self.used.insert(id), "{id} is used twice"));
            }
            Client::Peer(to, at) => {
                let leased = self.nodes[node_index].sequence.leased().clone();
                let result = result.map(|ids| BorrowedIds { ids, leased });
                self.messages.push((to, Message::Borrowed(at, result)));
            }
        }
    }

    fn request(&mut self, n: usize, client: Client, request: IdRequest) {
        let ticket = self.clients.len() as u64;
        self.clients.push(client);
        match self.nodes[n].sequence.try_issue(request, self.now) {
            Some(ids) => self.reply(n, ticket, Ok(ids)),
            None => self.step(n, |s, cx| s.enqueue(ticket, request, cx)),
        }
    }

    fn insert(&mut self, node_index: usize, count: u64) {
        let by = Requester::Session(0);
        let at_least = 0;
        let request = IdRequest {
            by,
            count,
            at_least,
        };
        self.request(node_index, Client::Statement(self.highest), request);
    }

    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        let at = self.below(self.messages.len());
        let (n, message) = self.messages.swap_remove(at);
        match message {
            Message::Claim(at, claim) if !is_before(self.now, self.down_until) => {
                if let ChangeResult::Sequence(grant) = self.apply(Change::ClaimSequence(claim)) {
                    self.messages.push((n, Message::Grant(at, *grant)));
                }
            }
            // A healthy holder is sometimes suspected too.
            Message::Borrow(at, holder, _) if self.is_frozen(holder) || self.below(500) == 0 => {
                let timeout = Err(IdRefusal::Unavailable("timeout".into()));
                self.messages.push((n, Message::Borrowed(at, timeout)));
            }
            Message::Borrow(at, holder, call) => {
                let request = IdRequest {
                    by: Requester::Peer(call.joins),
                    count: call.count,
                    at_least: call.at_least,
                };
                self.request(holder, Client::Peer(n, at), request);
            }
            Message::Grant(at, grant) if !self.is_frozen(n) => {
                self.step(n, |s, cx| s.claimed(at, Ok(grant), cx));
            }
            Message::Borrowed(at, result) if !self.is_frozen(n) => {
                self.step(n, |s, cx| s.borrowed(at, result, cx));
            }
            delayed => self.messages.push((n, delayed)),
        }
    }

    fn heartbeat(&mut self, n: usize) {
        let known = &mut self.nodes[n].heartbeats;
        known.failed_at = is_before(self.now, self.down_until).then_some(self.now);
        if known.failed_at.is_none() {
            known.confirmed = Some((self.now, self.state.holders.generation));
        }
    }

    /// Excludes a leased id near the latest ones, as a statement with an explicit id does.
    fn exclude(&mut self) {
        let id = (self.highest + self.below(300) as u64).saturating_sub(100);
        if self.state.sequences.get(&1).is_some_and(|next| id < *next) {
            let ids = id..id + 1;
            for node in &mut self.nodes {
                node.sequence.exclude(std::slice::from_ref(&ids), None);
            }
            self.used.insert(id);
        }
    }

    fn run(&mut self, has_outages: bool) {
        for _ in 0..6_000 {
            self.now += Duration::from_millis(10);
            let n = self.below(PROXIES);
            let pause = self.below(8_000) as u64;
            let until = Some(self.now + Duration::from_millis(pause));
            let count = pause % 20 + 1;
            match self.below(1_000) {
                0 if has_outages => self.down_until = until,
                1 | 2 => self.nodes[n].frozen_until = until,
                3..=10 => self.exclude(),
                11..=599 => self.deliver(),
                _ if self.is_frozen(n) => {}
                600..=699 => self.heartbeat(n),
                700..=849 => self.step(n, Sequence::tick),
                _ => self.insert(n, count),
            }
        }
    }

    /// Runs without faults until no request waits.
    fn drain(&mut self) {
        for round in 0..100_000 {
            if self.nodes.iter().all(|n| n.sequence.queue.is_empty()) {
                return;
            }
            self.now += Duration::from_millis(10);
            self.heartbeat(round % PROXIES);
            self.step(round % PROXIES, Sequence::tick);
            self.deliver();
        }
        panic!("requests wait forever");
    }
}

#[test]
fn ids_are_ordered_while_the_metadata_service_is_up() {
    for seed in 0..30 {
        let mut world = World::new(seed, u64::MAX);
        world.run(false);
        world.drain();
        assert_eq!(world.out_of_order, 0, "seed {seed}");
    }
}

#[test]
fn ids_are_unique_and_avoid_explicit_ones_in_outages() {
    let out_of_order = (0..30).map(|seed| {
        let mut world = World::new(seed, u64::MAX);
        world.run(true);
        world.drain();
        world.out_of_order
    });
    assert!(out_of_order.sum::<u64>() > 0, "no reserved block was used");
}

#[test]
fn a_small_type_loses_no_id_to_blocks() {
    let mut world = World::new(1, 127);
    for n in 0..127 {
        world.insert(n % PROXIES, 1);
        world.drain();
    }
    assert!(world.used.iter().copied().eq(1..=127));
}

#[test]
fn sparse_explicit_ids_need_few_changes() {
    let mut world = World::new(1, u64::MAX);
    for n in 1..=1_000 {
        let request = IdRequest {
            by: Requester::Explicit,
            count: 0,
            at_least: n << 22,
        };
        world.request(0, Client::Statement(0), request);
        world.drain();
    }
    assert!(world.state.changes < 30, "{}", world.state.changes);
}

#[test]
fn an_id_is_in_use_until_its_statement_ends() {
    let mut world = World::new(1, u64::MAX);
    world.insert(0, 3);
    world.drain();
    let in_use = |s: &mut Sequence, id: u64, except| {
        let ids = id..id + 1;
        s.exclude(std::slice::from_ref(&ids), except)
            .unwrap()
            .in_use
    };
    let sequence = &mut world.nodes[0].sequence;
    assert!(in_use(sequence, 3, None) && !in_use(sequence, 4, None));
    assert!(!in_use(sequence, 3, Some(0)));
    sequence.end_statement(0);
    assert!(!in_use(sequence, 3, None));
}
