//! What is to be done for a job, by what the catalog says of it.

use catalog::reshard::Goal;
use catalog::{Reshard, ReshardPhase};

/// The next work of a job's driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// Copy and follow; switch when that is wanted.
    Work,
    /// Take a shard out of the cluster.
    Leave,
    /// The tables are held, and it is not known how far their switch came: give it up.
    Recover,
    /// Propose its end, for the epoch of this catalog alone: a later one may have other orders.
    End,
    /// Drop the copies that do not serve, and then forget the job.
    CleanUp,
}

impl Duty {
    /// At a time in milliseconds since 1970.
    pub fn of(job: &Reshard, now_ms: u64) -> Duty {
        match job.phase {
            _ if is_to_end(job, now_ms) => Duty::End,
            ReshardPhase::Held | ReshardPhase::HeldBack(_) => Duty::Recover,
            ReshardPhase::Ending(_) => Duty::CleanUp,
            ReshardPhase::Copying if !job.asked.leaves.is_empty() => Duty::Leave,
            ReshardPhase::Copying | ReshardPhase::Switched(_) => Duty::Work,
        }
    }
}

/// True if its goal is that the other copies serve.
pub fn aims_at_switch(job: &Reshard) -> bool {
    match job.phase.is_switched() {
        true => job.asked.goal == Goal::SwitchedBack,
        false => job.asked.goal == Goal::Switched,
    }
}

/// What is ordered, or its time is over. What cannot even begin can end.
pub(crate) fn is_to_end(job: &Reshard, now_ms: u64) -> bool {
    let way_back_ms = job.asked.limits.way_back_s.saturating_mul(1_000);
    match job.phase {
        ReshardPhase::Copying => job.asked.goal == Goal::Ended,
        ReshardPhase::Switched(at) => match job.asked.goal {
            Goal::Ended => true,
            Goal::SwitchedBack => false,
            Goal::Ready | Goal::Switched => now_ms.saturating_sub(at) >= way_back_ms,
        },
        _ => false,
    }
}
