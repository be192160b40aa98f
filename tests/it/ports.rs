//! Ports on loopback that stay free until a test's server binds them, and while it is down.
//!
//! A port that the kernel chose (`bind` to 0) does not: any outgoing connection may get it next.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Mutex;

/// Below what Linux gives to outgoing connections (from 32768), and below those of the benchmarks.
const PORTS: Range<u16> = 10_240..23_040;
/// More than the largest cluster of a test has servers and nodes.
const BLOCK: u16 = 16;

/// The first of `BLOCK` ports that no other test has, in this process or another.
pub fn free_block() -> u16 {
    // Names without files: the kernel frees them when the process ends, however it does.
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

/// A port that is given to no other test.
pub fn free_port() -> u16 {
    static LEFT: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut left = LEFT.lock().unwrap();
    left.next().unwrap_or_else(|| {
        let first = free_block();
        *left = first + 1..first + BLOCK;
        first
    })
}
