//! Transactions over several shards: complete or completely undone.
//!
//! Layer 2. The protocol is pure: [`commit`] says what is sent to which branch and judges the answers,
//! [`recovery`] says what becomes of branches whose proxy is gone; whoever drives them does the I/O. A seeded
//! simulation (`tests/simulation.rs`) runs both against model shards that die at every step.
//!
//! The first branch that a transaction opens is its *home*. It is a plain transaction, so that one shard
//! alone pays nothing. The others are XA transactions: they are prepared, then home commits together with a
//! row in `shardwright_sys.branch`, which is the decision, and then they commit. Whoever finds a prepared
//! branch later asks home by writing the opposite decision under the same key: if that succeeds, home never
//! committed and never will.

pub mod best_effort;
pub mod commit;
mod config;
pub mod deadlock;
pub mod driver;
pub mod gate;
mod gid;
pub mod key_moves;
mod mode;
pub mod orphans;
pub mod recovery;
pub mod resolve;
pub mod undo;
pub mod unfinished;
mod xid;

pub use config::TransactionConfig;
pub use gid::Gid;
pub use mode::TransactionMode;
pub use xid::Xid;
