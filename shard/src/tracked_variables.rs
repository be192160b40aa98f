//! Caches each server's list of variables for session tracking. The list includes plugin variables and takes
//! the server milliseconds to compute, so it is queried once and sent as a literal afterwards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Maximum number of cached servers.
const SERVERS_MAX: usize = 1_000;

/// Address and version.
type Server = (Arc<str>, u16, String);

static KNOWN: Mutex<BTreeMap<Server, Arc<str>>> = Mutex::new(BTreeMap::new());

fn known() -> std::sync::MutexGuard<'static, BTreeMap<Server, Arc<str>>> {
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a server's comma-separated variable names, if cached.
pub(crate) fn list_of(host: &Arc<str>, port: u16, version: &str) -> Option<Arc<str>> {
    let server = (host.clone(), port, version.to_string());
    known().get(&server).cloned()
}

/// Caches a server's list.
pub(crate) fn put(host: &Arc<str>, port: u16, version: &str, list: &str) {
    let mut known = known();
    if known.len() >= SERVERS_MAX {
        known.clear();
    }
    known.insert((host.clone(), port, version.to_string()), list.into());
}

/// Drops a server's cached list, which names a variable of an uninstalled plugin.
pub(crate) fn forget(host: &Arc<str>, port: u16, version: &str) {
    known().remove(&(host.clone(), port, version.to_string()));
}
