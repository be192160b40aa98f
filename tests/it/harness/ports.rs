//! Loopback ports that stay free until a test's server binds them, and while that server is down.
//!
//! A port chosen by the kernel (`bind` to port 0) has no such guarantee: any outgoing connection may get it
//! next.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Mutex;

/// Below Linux's ephemeral port range (from 32768), and below the ports of the benchmarks.
const PORTS: Range<u16> = 10_240..23_040;
/// More ports than the largest test cluster has servers and metadata nodes.
const BLOCK: u16 = 16;

/// Returns the first of `BLOCK` consecutive ports that no other test uses, in this or another process.
pub fn free_block() -> u16 {
    // Abstract socket names have no files: the kernel releases them however the process exits.
    static CLAIMS: Mutex<Vec<UnixListener>> = Mutex::new(Vec::new());
    for first in PORTS.step_by(BLOCK.into()) {
        let name = SocketAddr::from_abstract_name(format!("shardwright-test-ports-{first}"));
        let Ok(claim) = UnixListener::bind_addr(&name.unwrap()) else {
            continue;
        };
        CLAIMS.lock().unwrap().push(claim);
        if (first..first + BLOCK).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return first;
        }
    }
    panic!("all ports of {PORTS:?} are taken");
}

/// Returns a port that no other test gets.
pub fn free_port() -> u16 {
    static LEFT: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut left = LEFT.lock().unwrap();
    left.next().unwrap_or_else(|| {
        let first = free_block();
        *left = first + 1..first + BLOCK;
        first
    })
}
