//! The steps of COMMIT, recovery and cleanup, and the request at which a fault hits each. A step that ends
//! when a request is sent is `Before` that request, which never arrives.

use Moment::{After, Before};
use Outcome::{Absent, Committed};

/// When the fault occurs, relative to the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// The request is sent but does not arrive.
    Before,
    /// The request executes, but its response does not arrive.
    After,
}

/// The outcome of a transaction that a fault hits at a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    Absent,
}

/// The scenario that brings the proxy to a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    /// A transfer across three shards.
    Transfer,
    /// A transfer that has lost this request or its response.
    Lost(Moment, &'static str),
    /// A branch whose undo is blocked.
    Blocked,
    /// Decisions that have passed their retention time.
    Age,
}

#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub name: &'static str,
    pub setup: Setup,
    pub moment: Moment,
    /// A substring that identifies the request.
    pub text: &'static str,
    /// Number of matching requests to let through first.
    pub after: u32,
    pub outcome: Outcome,
}

const fn step(name: &'static str, moment: Moment, text: &'static str, outcome: Outcome) -> Step {
    Step {
        name,
        setup: Setup::Transfer,
        moment,
        text,
        after: 0,
        outcome,
    }
}

impl Step {
    const fn after(self, after: u32) -> Step {
        Step { after, ..self }
    }

    const fn via(self, setup: Setup) -> Step {
        Step { setup, ..self }
    }
}

/// The first write on a participant, whose trigger writes the undo log.
const LOGGED_WRITE: &str = "SET @shardwright_gid = X'";
const MONEY: &str = "SET money = money +";
const PROVISIONAL_COMMIT: &str = "INSERT INTO shardwright_sys.provisional";
const DECISION: &str = "'committed', SYSDATE";
const COMMIT_SIGNAL: &str = "GET_LOCK('shardwright_stays_";
const PURGE_LOCKS: &str = "FOR UPDATE SKIP LOCKED";
const PURGE_UNDO_LOG: &str = "WHERE undo_gid IN";
const PURGE_BRANCHES: &str = "provisional WHERE gid IN";
const PURGE_DECISIONS: &str = "AND state = 'committed' AND";
const PROBE: &str = "'aborted', SYSDATE";
const UNDO_BEGINS: &str = "FOR UPDATE NOWAIT";
/// The balance has already been restored at this point.
const UNDO_OF_ENTRY: &str = "DELETE t FROM";
/// Matches only a request that starts with COMMIT.
const UNDO_COMMITS: &str = "\x03COMMIT";
const NO_DECISION: Setup = Setup::Lost(Before, DECISION);

/// Steps of mode `compensating`, from the first write until the transaction is purged. Phase B commits the
/// two participants, phase C the coordinator.
pub const COMMIT: [Step; 13] = [
    step("txn:before_image", Before, LOGGED_WRITE, Absent),
    step("txn:after_image", After, LOGGED_WRITE, Absent),
    step("txn:before_B", After, MONEY, Absent).after(2),
    step("txn:part_insert_sent", Before, PROVISIONAL_COMMIT, Absent),
    step(
        "txn:part_committed_no_reply",
        After,
        PROVISIONAL_COMMIT,
        Absent,
    ),
    step("txn:some_parts_done", Before, PROVISIONAL_COMMIT, Absent).after(1),
    step("txn:before_C", After, PROVISIONAL_COMMIT, Absent).after(1),
    step("txn:home_sent", Before, DECISION, Absent),
    step("txn:home_committed_no_reply", After, DECISION, Committed),
    step("txn:after_ack", Before, COMMIT_SIGNAL, Committed),
    step("txn:before_finalize", Before, PURGE_LOCKS, Committed),
    step("txn:mid_finalize", After, PURGE_UNDO_LOG, Committed),
    step("txn:gc_parts", Before, PURGE_BRANCHES, Committed),
];

/// The purge of decisions, in either mode.
pub const PURGE: [Step; 1] =
    [step("txn:gc_home", After, PURGE_DECISIONS, Committed).via(Setup::Age)];

/// Steps of mode `compensating` when the commit decision has not reached the coordinator.
pub const UNDO: [Step; 7] = [
    step("res:before_probe", Before, PROBE, Absent).via(NO_DECISION),
    step("res:probe_inserted", After, PROBE, Absent).via(NO_DECISION),
    step("res:before_comp", Before, UNDO_BEGINS, Absent).via(NO_DECISION),
    step("res:undo_half", Before, UNDO_OF_ENTRY, Absent).via(NO_DECISION),
    step("res:comp_before_commit", Before, UNDO_COMMITS, Absent).via(NO_DECISION),
    step("res:comp_committed_no_reply", After, UNDO_COMMITS, Absent).via(NO_DECISION),
    step("res:manual_set", After, "SET obstacle =", Absent).via(Setup::Blocked),
];

/// Steps of mode `xa`. XA END is sent together with XA PREPARE.
pub const XA: [Step; 7] = [
    step("xa:end", Before, "XA END", Absent),
    step("xa:prepare_sent", Before, "XA PREPARE", Absent).after(1),
    step("xa:prepared_no_reply", After, "XA PREPARE", Absent).after(1),
    step("xa:decision_committed", After, DECISION, Committed),
    step("xa:commit_sent", Before, "XA COMMIT", Committed),
    step("xa:commit_no_reply", After, "XA COMMIT", Committed),
    step("xa:recover_list", After, "XA RECOVER", Absent).via(Setup::Lost(After, "XA PREPARE")),
];
