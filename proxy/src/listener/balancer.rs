//! Balances new clients across workers by assigning each to the worker with the fewest.
//!
//! The kernel assigns a connection to a worker's socket by hashing its ports. With a pool of eight
//! connections and eight workers, typically three workers would get none and one would get three,
//! permanently.

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc::{self, error::TrySendError};

/// Capacity of a worker's handover queue. When it is full, clients stay with the worker that accepted them.
const HANDOVER_QUEUE_MAX: usize = 256;

/// An accepted connection, already included in its worker's client count.
#[derive(Debug)]
pub(super) struct AcceptedClient {
    pub(super) stream: TcpStream,
    pub(super) peer: SocketAddr,
    pub(super) counted: ClientCountGuard,
}

/// Counts one client of a worker until dropped.
#[derive(Debug)]
pub(super) struct ClientCountGuard(Arc<AtomicUsize>);

impl ClientCountGuard {
    fn among(clients: &Arc<AtomicUsize>) -> Self {
        clients.fetch_add(1, Relaxed);
        Self(clients.clone())
    }
}

impl Drop for ClientCountGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[derive(Debug)]
struct Inbox {
    clients: Arc<AtomicUsize>,
    sender: mpsc::Sender<AcceptedClient>,
}

/// One worker's handle to the balancer.
#[derive(Debug)]
pub(crate) struct ClientBalancer {
    own: Arc<AtomicUsize>,
    all: Arc<[Inbox]>,
    handed_over: mpsc::Receiver<AcceptedClient>,
}

impl ClientBalancer {
    /// Creates one handle per worker.
    pub(crate) fn over(workers: usize) -> Vec<ClientBalancer> {
        let inbox = |_| {
            let (sender, receiver) = mpsc::channel(HANDOVER_QUEUE_MAX);
            let clients = Arc::default();
            (Inbox { clients, sender }, receiver)
        };
        let (all, receivers): (Vec<_>, Vec<_>) = (0..workers).map(inbox).unzip();
        let all: Arc<[Inbox]> = all.into();
        let part = |(inbox, handed_over): (&Inbox, _)| ClientBalancer {
            own: inbox.clients.clone(),
            all: all.clone(),
            handed_over,
        };
        all.iter().zip(receivers).map(part).collect()
    }

    /// Hands a client to a worker with fewer clients than this one. Returns the client if it stays here.
    pub(super) fn place(&self, stream: TcpStream, peer: SocketAddr) -> Option<AcceptedClient> {
        let fewest = self.all.iter().min_by_key(|w| w.clients.load(Relaxed));
        let other = fewest.filter(|w| w.clients.load(Relaxed) < self.own.load(Relaxed));
        let counted = ClientCountGuard::among(other.map_or(&self.own, |w| &w.clients));
        let arrival = AcceptedClient {
            stream,
            peer,
            counted,
        };
        let Some(other) = other else {
            return Some(arrival);
        };
        let (TrySendError::Full(mut back) | TrySendError::Closed(mut back)) =
            other.sender.try_send(arrival).err()?;
        back.counted = ClientCountGuard::among(&self.own);
        Some(back)
    }

    /// Waits for the next client handed over by another worker.
    pub(super) async fn handed_over(&mut self) -> Option<AcceptedClient> {
        self.handed_over.recv().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stays_if_the_less_loaded_worker_has_exited() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let first = ClientBalancer::over(2).swap_remove(0);
        let place = |_| first.place(TcpStream::connect(address).unwrap(), address);
        let stayed: Vec<AcceptedClient> = (0..3).filter_map(place).collect();
        assert_eq!((stayed.len(), first.own.load(Relaxed)), (3, 3));
        drop(stayed);
        assert!(first.all.iter().all(|w| w.clients.load(Relaxed) == 0));
    }
}
