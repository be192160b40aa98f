//! The peer channel: authenticated, bounded RPCs to every registered proxy.
//!
//! Layer 1. A request is a [`PeerCall`]. The caller gets a reply or an error for each proxy, so an
//! unresponsive proxy is never silently omitted. Calls are JSON frames over mutual TLS 1.3, with certificates
//! that are generated at startup and registered with the metadata service
//! (docs/decisions/0007-channel-between-proxies.md). This crate is independent of sessions: the proxy handles
//! calls through [`CallHandler`].

mod barrier;
pub mod call;
pub mod config;
mod frame;
mod identity;
mod client;
mod peers;
pub mod port;
mod proxy_list;
mod server;
mod error;
mod cert_pinning;

pub use barrier::{BarrierError, BarrierTimeouts, BarrierTarget};
pub use call::{Rpc, PeerReply, PeerCall, SessionScope};
pub use config::PeersConfig;
pub use identity::Identity;
pub use peers::{CallHandler, PeerReplies, PeerOutcome, ProxyListFn, LocalPeer, Peers};
pub use port::OwnPort;
pub use error::{CallRefused, PeerError};
