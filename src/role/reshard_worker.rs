//! The resharding worker role: a proxy without clients that offloads resharding from the other proxies.

use crate::cli::ProxyArgs;
use crate::config::Config;
use anyhow::{Result, bail};
use std::net::{Ipv4Addr, SocketAddr};

/// Runs the worker until it receives a termination signal.
pub(crate) fn run(mut config: Config, args: &ProxyArgs) -> Result<()> {
    if config.meta.endpoints.is_empty() {
        bail!(
            "a resharding worker requires meta.endpoints: an embedded metadata node serves only its own proxy"
        );
    }
    config.is_reshard_worker = true;
    // No clients are accepted, so the listener uses any free loopback port.
    config.proxy.listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    config.proxy.workers = 1;
    // A worker may use the configuration file of a proxy, but must not open that proxy's history.
    config.history.dir = None;
    super::proxy::run(config, args)
}

/// Returns the address that a worker registers with: its admin port, on an interface that other proxies can
/// reach. They must be able to check its catalog epoch even if the admin port listens on loopback only.
pub(crate) fn address(admin: SocketAddr) -> SocketAddr {
    if admin.ip().is_loopback() {
        (Ipv4Addr::UNSPECIFIED, admin.port()).into()
    } else {
        admin
    }
}
