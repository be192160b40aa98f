//! The state machines of a resharding job: decisions without I/O or a clock.
//!
//! The catalog stores the job's phase. [`JobAction`] says what to do in that phase, [`CutoverMachine`] steps
//! through one cutover attempt, and [`revert_renames`] says how to restore the table names after an abort.
//! `rebalance/tests/simulation/` runs them against models of the shards, the proxies and the network.

mod duty;
mod put_back;
mod switch;

pub(crate) use duty::should_end;
pub use duty::{JobAction, wants_cutover};
pub use put_back::{CutoverName, ExistingNames, revert_renames};
pub use switch::{Reply, Stage, CutoverMachine, CutoverVerdict, Task};
