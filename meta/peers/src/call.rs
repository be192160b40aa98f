//! What proxies ask each other: one call a file. Calls and answers are values; an older proxy answers a
//! call that it does not know with [`CallRefused::UnknownCall`](crate::CallRefused).

mod commits;
mod contenders;
mod counters;
pub mod epochs;
mod key_moves;
mod kill;
mod log;
mod sessions;
mod statistics;

pub use commits::{CommitsAsked, HoldCommits, ReleaseCommits};
pub use contenders::{BranchConnection, Contender, ContendersAsked, GiveWay};
pub use counters::{Counters, CountersAsked, FAILING_TASK, POOL_STATES};
pub use key_moves::{KeyMove, KeyMoveEnded, KeyMovesAsked, TableBits};
pub use kill::{KillAsked, Killed};
pub use log::{LogAsked, Logged};
pub use sessions::{KeptReshard, SessionView, SessionsAsked};
pub use statistics::{DigestsAsked, LoadAsked, PartitionsAsked, SlowAsked};

use epochs::{Behind, EpochAsked};
use serde::{Deserialize, Serialize};
use stats::{DigestSums, LoadSecond, PartitionKey, PartitionLoad, SlowStatement};
use std::time::Duration;

/// For whom a call is made. The asking proxy has checked it: it knows its session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Whose {
    /// Somebody who may see and end every session.
    Anybodys,
    /// A user of the cluster, who may see and end sessions of that name alone.
    User(String),
}

/// A call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerCall {
    /// The sessions.
    Sessions(SessionsAsked),
    /// End a session or its statement.
    Kill(KillAsked),
    /// The counters.
    Counters(CountersAsked),
    /// Statements that use an older catalog.
    Epoch(EpochAsked),
    /// Statements that may be part of a deadlock over several shards.
    Contenders(ContendersAsked),
    /// End one of them.
    GiveWay(GiveWay),
    /// Commits over several shards that are on their way.
    Commits(CommitsAsked),
    /// Hold up commits over several shards.
    HoldCommits(HoldCommits),
    /// Let them go on.
    ReleaseCommits(ReleaseCommits),
    /// A commit that moves rows to other shards begins.
    KeyMove(KeyMove),
    /// It has ended.
    KeyMoveEnded(KeyMoveEnded),
    /// Such commits that are on their way.
    KeyMoves(KeyMovesAsked),
    /// What was counted by digest.
    Digests(DigestsAsked),
    /// Slow statements.
    Slow(SlowAsked),
    /// The load of the last seconds.
    Load(LoadAsked),
    /// How much each partition is used.
    Partitions(PartitionsAsked),
    /// What is logged, and what shall be.
    Log(LogAsked),
}

/// Its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerAnswer {
    /// To [`PeerCall::Sessions`].
    Sessions(Vec<SessionView>),
    /// To [`PeerCall::Kill`].
    Kill(Killed),
    /// To [`PeerCall::Counters`].
    Counters(Counters),
    /// To [`PeerCall::Epoch`].
    Epoch(Behind),
    /// To [`PeerCall::Contenders`].
    Contenders(Vec<Contender>),
    /// To [`PeerCall::GiveWay`]: false if it has ended already.
    GiveWay(bool),
    /// To [`PeerCall::Commits`].
    Commits(Vec<String>),
    /// To [`PeerCall::HoldCommits`]: true once none is on its way.
    HoldCommits(bool),
    /// To [`PeerCall::ReleaseCommits`].
    ReleaseCommits(()),
    /// To [`PeerCall::KeyMove`].
    KeyMove(()),
    /// To [`PeerCall::KeyMoveEnded`].
    KeyMoveEnded(()),
    /// To [`PeerCall::KeyMoves`].
    KeyMoves(Vec<KeyMove>),
    /// To [`PeerCall::Digests`].
    Digests(DigestSums),
    /// To [`PeerCall::Slow`].
    Slow(Vec<SlowStatement>),
    /// To [`PeerCall::Load`].
    Load(Vec<LoadSecond>),
    /// To [`PeerCall::Partitions`].
    Partitions(Vec<(PartitionKey, PartitionLoad)>),
    /// To [`PeerCall::Log`].
    Log(Logged),
}

/// A call together with the type of its answer.
pub trait Ask: Clone + Into<PeerCall> + Send + Sync + 'static {
    /// What it gives.
    type Answer: Send + 'static;

    /// True if a call that was sent twice does what one does: it may go over a connection that the other
    /// side may just be closing, and is sent again then.
    const REPEATABLE: bool;

    /// How long the other side may take on purpose, on top of `peers.call_timeout_ms`.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    /// The answer, if it is one to this call.
    fn answer(answer: PeerAnswer) -> Option<Self::Answer>;
}

impl From<HoldCommits> for PeerCall {
    fn from(asked: HoldCommits) -> PeerCall {
        PeerCall::HoldCommits(asked)
    }
}

impl Ask for HoldCommits {
    type Answer = bool;
    const REPEATABLE: bool = true;

    fn wait(&self) -> Duration {
        self.time
    }

    fn answer(answer: PeerAnswer) -> Option<bool> {
        match answer {
            PeerAnswer::HoldCommits(quiet) => Some(quiet),
            _ => None,
        }
    }
}

macro_rules! ask {
    ($call:ident ($asked:ty) -> $answer:ty, repeatable: $repeatable:literal) => {
        impl From<$asked> for PeerCall {
            fn from(asked: $asked) -> PeerCall {
                PeerCall::$call(asked)
            }
        }

        impl Ask for $asked {
            type Answer = $answer;
            const REPEATABLE: bool = $repeatable;

            fn answer(answer: PeerAnswer) -> Option<$answer> {
                match answer {
                    PeerAnswer::$call(answer) => Some(answer),
                    _ => None,
                }
            }
        }
    };
}

ask!(Sessions(SessionsAsked) -> Vec<SessionView>, repeatable: true);
// A second KILL QUERY could end the statement after the one that was meant.
ask!(Kill(KillAsked) -> Killed, repeatable: false);
ask!(Counters(CountersAsked) -> Counters, repeatable: true);
ask!(Contenders(ContendersAsked) -> Vec<Contender>, repeatable: true);
ask!(Commits(CommitsAsked) -> Vec<String>, repeatable: true);
ask!(ReleaseCommits(ReleaseCommits) -> (), repeatable: true);
ask!(KeyMove(KeyMove) -> (), repeatable: true);
ask!(KeyMoveEnded(KeyMoveEnded) -> (), repeatable: true);
ask!(KeyMoves(KeyMovesAsked) -> Vec<KeyMove>, repeatable: true);
ask!(GiveWay(GiveWay) -> bool, repeatable: true);
ask!(Log(LogAsked) -> Logged, repeatable: true);
ask!(Digests(DigestsAsked) -> DigestSums, repeatable: true);
ask!(Slow(SlowAsked) -> Vec<SlowStatement>, repeatable: true);
ask!(Load(LoadAsked) -> Vec<LoadSecond>, repeatable: true);
ask!(Partitions(PartitionsAsked) -> Vec<(PartitionKey, PartitionLoad)>, repeatable: true);
