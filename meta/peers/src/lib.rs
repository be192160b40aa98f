//! The peer channel: authenticated, bounded RPCs to every registered proxy.
//!
//! A request is a [`PeerCall`]. The caller gets a reply or an error for each proxy, so an
//! unresponsive proxy is never silently omitted. Calls are JSON frames over mutual TLS 1.3, with certificates
//! that are generated at startup and registered with the metadata service
//! (docs/decisions/proxy-coordination.md). This crate is independent of sessions: the proxy handles
//! calls through [`CallHandler`].

mod barrier;
pub mod call;
mod cert_pinning;
mod client;
pub mod config;
mod error;
mod frame;
mod identity;
mod latency;
mod peers;
pub mod port;
mod proxy_list;
mod responsiveness;
mod server;

pub use barrier::{BarrierError, BarrierTarget, BarrierTimeouts};
pub use call::{PeerCall, PeerReply, Rpc, SessionScope};
pub use config::PeersConfig;
pub use error::{CallRefused, PeerError};
pub use identity::Identity;
pub use latency::LATENCY_WINDOW;
pub use peers::shared_poll::SharedPoll;
pub use peers::{CallHandler, LocalPeer, PeerOutcome, PeerReplies, Peers, ProxyListFn};
pub use port::OwnPort;
pub use proxy_list::{AGE_MAX as PROXY_LIST_AGE_MAX, ProxySnapshot};
pub use responsiveness::{Overload, SlowPart};
