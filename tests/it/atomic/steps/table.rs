//! The steps of COMMIT, of recovery and of tidying up, and the request at which a fault meets each. A step
//! that ends when a request is sent is `Before` it: the request never arrives.

use Moment::{After, Before};
use Outcome::{Absent, Committed};

/// When the fault comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// The request is sent, and does not arrive.
    Before,
    /// It is done, and its answer does not arrive.
    After,
}

/// What becomes of the transaction that a fault meets there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    Absent,
}

/// How the proxy gets to a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lead {
    /// By a transfer over three shards.
    Transfer,
    /// By one that has lost this request or its answer.
    Lost(Moment, &'static str),
    /// By a branch whose undo is blocked.
    Blocked,
    /// By decisions that have grown old.
    Age,
}

#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub name: &'static str,
    pub lead: Lead,
    pub moment: Moment,
    /// A part of the request.
    pub text: &'static str,
    /// So many such requests pass first.
    pub after: u32,
    pub outcome: Outcome,
}

const fn step(name: &'static str, moment: Moment, text: &'static str, outcome: Outcome) -> Step {
    Step {
        name,
        lead: Lead::Transfer,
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

    const fn led(self, lead: Lead) -> Step {
        Step { lead, ..self }
    }
}

/// The first write beside home, whose trigger makes the image.
const IMAGED_WRITE: &str = "SET @shardwright_gid = X'";
const MONEY: &str = "SET money = money +";
const PROVISIONAL_COMMIT: &str = "INSERT INTO shardwright_sys.provisional";
const DECISION: &str = "'committed', SYSDATE";
const WORD: &str = "GET_LOCK('shardwright_stays_";
const FORGET_MARKS: &str = "FOR UPDATE SKIP LOCKED";
const FORGET_IMAGES: &str = "WHERE undo_gid IN";
const FORGET_BRANCHES: &str = "provisional WHERE gid IN";
const FORGET_DECISIONS: &str = "AND state = 'committed' AND";
const PROBE: &str = "'aborted', SYSDATE";
const UNDO_BEGINS: &str = "FOR UPDATE NOWAIT";
/// The money is put back by then.
const UNDO_OF_ENTRY: &str = "DELETE t FROM";
/// As a whole request.
const UNDO_COMMITS: &str = "\x03COMMIT";
const NO_DECISION: Lead = Lead::Lost(Before, DECISION);

/// Mode `compensating`, from the first write until nothing is left of a transaction. Phase B commits the two
/// shards beside home, phase C home.
pub const COMMIT: [Step; 13] = [
    step("txn:before_image", Before, IMAGED_WRITE, Absent),
    step("txn:after_image", After, IMAGED_WRITE, Absent),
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
    step("txn:after_ack", Before, WORD, Committed),
    step("txn:before_finalize", Before, FORGET_MARKS, Committed),
    step("txn:mid_finalize", After, FORGET_IMAGES, Committed),
    step("txn:gc_parts", Before, FORGET_BRANCHES, Committed),
];

/// Either mode.
pub const FORGETTING: [Step; 1] =
    [step("txn:gc_home", After, FORGET_DECISIONS, Committed).led(Lead::Age)];

/// Mode `compensating`, when home has not got its decision.
pub const UNDO: [Step; 7] = [
    step("res:before_probe", Before, PROBE, Absent).led(NO_DECISION),
    step("res:probe_inserted", After, PROBE, Absent).led(NO_DECISION),
    step("res:before_comp", Before, UNDO_BEGINS, Absent).led(NO_DECISION),
    step("res:undo_half", Before, UNDO_OF_ENTRY, Absent).led(NO_DECISION),
    step("res:comp_before_commit", Before, UNDO_COMMITS, Absent).led(NO_DECISION),
    step("res:comp_committed_no_reply", After, UNDO_COMMITS, Absent).led(NO_DECISION),
    step("res:manual_set", After, "SET obstacle =", Absent).led(Lead::Blocked),
];

/// Mode `xa`. XA END travels with XA PREPARE.
pub const XA: [Step; 7] = [
    step("xa:end", Before, "XA END", Absent),
    step("xa:prepare_sent", Before, "XA PREPARE", Absent).after(1),
    step("xa:prepared_no_reply", After, "XA PREPARE", Absent).after(1),
    step("xa:decision_committed", After, DECISION, Committed),
    step("xa:commit_sent", Before, "XA COMMIT", Committed),
    step("xa:commit_no_reply", After, "XA COMMIT", Committed),
    step("xa:recover_list", After, "XA RECOVER", Absent).led(Lead::Lost(After, "XA PREPARE")),
];
