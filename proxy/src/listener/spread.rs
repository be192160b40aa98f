//! New clients go to the worker that has the fewest.
//!
//! The kernel gives a connection to one of the workers' sockets by a hash of its ports. Of a pool of eight
//! connections over eight workers, three workers would get none and one would get three, for good.

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc::{self, error::TrySendError};

/// Clients on their way to one worker. Beyond that they stay with the worker that has accepted them.
const ON_THEIR_WAY_MAX: usize = 256;

/// A client that is accepted, and counted as its worker's.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) stream: TcpStream,
    pub(super) peer: SocketAddr,
    pub(super) counted: Counted,
}

/// One of a worker's clients, until it is dropped.
#[derive(Debug)]
pub(super) struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn among(clients: &Arc<AtomicUsize>) -> Self {
        clients.fetch_add(1, Relaxed);
        Self(clients.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[derive(Debug)]
struct Inbox {
    clients: Arc<AtomicUsize>,
    sender: mpsc::Sender<Arrival>,
}

/// One worker's part in it.
#[derive(Debug)]
pub(crate) struct Spread {
    own: Arc<AtomicUsize>,
    all: Arc<[Inbox]>,
    handed_over: mpsc::Receiver<Arrival>,
}

impl Spread {
    /// One for each worker.
    pub(crate) fn over(workers: usize) -> Vec<Spread> {
        let inbox = |_| {
            let (sender, receiver) = mpsc::channel(ON_THEIR_WAY_MAX);
            let clients = Arc::default();
            (Inbox { clients, sender }, receiver)
        };
        let (all, receivers): (Vec<_>, Vec<_>) = (0..workers).map(inbox).unzip();
        let all: Arc<[Inbox]> = all.into();
        let part = |(inbox, handed_over): (&Inbox, _)| Spread {
            own: inbox.clients.clone(),
            all: all.clone(),
            handed_over,
        };
        all.iter().zip(receivers).map(part).collect()
    }

    /// Hands a client to a worker that has fewer than this one; returns it if it stays.
    pub(super) fn place(&self, stream: TcpStream, peer: SocketAddr) -> Option<Arrival> {
        let fewest = self.all.iter().min_by_key(|w| w.clients.load(Relaxed));
        let other = fewest.filter(|w| w.clients.load(Relaxed) < self.own.load(Relaxed));
        let counted = Counted::among(other.map_or(&self.own, |w| &w.clients));
        let arrival = Arrival {
            stream,
            peer,
            counted,
        };
        let Some(other) = other else {
            return Some(arrival);
        };
        let (TrySendError::Full(mut back) | TrySendError::Closed(mut back)) =
            other.sender.try_send(arrival).err()?;
        back.counted = Counted::among(&self.own);
        Some(back)
    }

    /// The next client that another worker has accepted.
    pub(super) async fn handed_over(&mut self) -> Option<Arrival> {
        self.handed_over.recv().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stays_if_the_worker_with_fewer_has_ended() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let first = Spread::over(2).swap_remove(0);
        let place = |_| first.place(TcpStream::connect(address).unwrap(), address);
        let stayed: Vec<Arrival> = (0..3).filter_map(place).collect();
        assert_eq!((stayed.len(), first.own.load(Relaxed)), (3, 3));
        drop(stayed);
        assert!(first.all.iter().all(|w| w.clients.load(Relaxed) == 0));
    }
}
