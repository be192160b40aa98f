//! What the driver of a redistribution does next: decisions without I/O or a clock.
//!
//! The catalog has the phase of a job. [`Duty`] says what is to be done in it, [`Switch`] leads through one
//! attempt to switch, and [`put_back`] says which names the copies get when that is given up.
//! `rebalance/tests/simulation/` runs them over models of the shards, the proxies and the network.

mod duty;
mod put_back;
mod switch;

pub(crate) use duty::is_to_end;
pub use duty::{Duty, aims_at_switch};
pub use put_back::{Name, Names, put_back};
pub use switch::{Reply, Stage, Switch, SwitchVerdict, Task};
