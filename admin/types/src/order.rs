//! What `POST /v1/orders` takes and answers.

use crate::alert::SilenceOrder;
use crate::reshard::{GuestChoices, LimitChange, ReshardWhat};
use crate::traffic::TrafficOrder;
use crate::user::UserOrder;
use catalog::Answer;
use catalog::reshard::Goal;
use serde::{Deserialize, Serialize};

/// A change that a person asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Order {
    /// A new shard, or another address of one.
    PutShard {
        /// Its name.
        name: String,
        /// Host of its primary.
        host: String,
        /// Port of its primary.
        port: u16,
        /// Add it although a check found something.
        #[serde(default)]
        force: bool,
        /// It is a server of the other kind, which tables move from or to, and which gets no statements.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        guest: bool,
    },
    /// Nothing new is placed on a shard, or again.
    DisableShard {
        /// Its name.
        name: String,
        /// False takes it back.
        disabled: bool,
    },
    /// A rule for a table to come.
    PutRule {
        /// Its database.
        database: String,
        /// The table.
        table: String,
        /// What follows SHARD BY.
        clause: String,
    },
    /// The rule is not wanted any more.
    DropRule {
        /// Its database.
        database: String,
        /// The table.
        table: String,
    },
    /// The next id of a table, never lower than now.
    RaiseSequence {
        /// Its database.
        database: String,
        /// The table.
        table: String,
        /// The next id.
        next: u64,
    },
    /// A setting; without a value its default.
    Set {
        /// Its name.
        name: String,
        /// Its value.
        value: Option<String>,
    },
    /// A proxy lets go of its clients, or goes on.
    Drain {
        /// Its incarnation.
        incarnation: u64,
        /// False takes it back.
        draining: bool,
    },
    /// A proxy's incarnation ends for ever.
    Fence {
        /// The incarnation.
        incarnation: u64,
    },
    /// A table that the shards have already enters the catalog.
    ImportTable {
        /// Its database.
        database: String,
        /// The table.
        table: String,
        /// What would follow SHARD BY, `SINGLE ON s1` and `REFERENCE` among it.
        clause: String,
    },
    /// Every table that a shard has in a database enters the catalog as it is.
    ImportDatabase {
        /// The database.
        name: String,
        /// The shard.
        shard: String,
    },
    /// The catalog takes over what a table is made of, as its shards have it.
    RefreshTable {
        /// Its database.
        database: String,
        /// The table.
        table: String,
    },
    /// A transaction over several shards is ended whose home shard is lost.
    ResolveTransaction {
        /// Its name.
        transaction: String,
        /// What shards have of it stays; else nothing does.
        keep: bool,
    },
    /// Rows move to other shards.
    Reshard {
        /// Which, and where to.
        what: ReshardWhat,
        /// Switch as soon as everything is copied.
        #[serde(default)]
        auto: bool,
        /// Limits other than the usual ones.
        #[serde(default)]
        limits: LimitChange,
        /// For tables that come from a guest, or go to one.
        #[serde(default, skip_serializing_if = "GuestChoices::is_empty")]
        guests: GuestChoices,
    },
    /// A redistribution gets another goal.
    AimReshard {
        /// Its number.
        job: u64,
        /// The goal.
        goal: Goal,
    },
    /// A redistribution gets other limits.
    LimitReshard {
        /// Its number.
        job: u64,
        /// The limits.
        limits: LimitChange,
    },
    /// About traffic rules.
    #[serde(untagged)]
    Traffic(TrafficOrder),
    /// About silences.
    #[serde(untagged)]
    Silence(SilenceOrder),
    /// About a user.
    #[serde(untagged)]
    User(UserOrder),
}

impl Order {
    /// The databases and tables that it names, without those in clauses.
    pub fn names_mut(&mut self) -> Vec<&mut String> {
        match self {
            Order::PutRule {
                database, table, ..
            }
            | Order::DropRule { database, table }
            | Order::RaiseSequence {
                database, table, ..
            }
            | Order::ImportTable {
                database, table, ..
            }
            | Order::RefreshTable { database, table } => vec![database, table],
            Order::ImportDatabase { name: database, .. }
            | Order::User(UserOrder::Grant { database, .. } | UserOrder::Revoke { database, .. }) =>
            {
                vec![database]
            }
            Order::Traffic(TrafficOrder::PutTrafficRule { database, .. }) => {
                database.iter_mut().collect()
            }
            Order::Reshard { what, .. } => what.tables_mut(),
            Order::PutShard { .. }
            | Order::DisableShard { .. }
            | Order::Set { .. }
            | Order::Drain { .. }
            | Order::Fence { .. }
            | Order::ResolveTransaction { .. }
            | Order::AimReshard { .. }
            | Order::LimitReshard { .. }
            | Order::Traffic(_)
            | Order::Silence(_)
            | Order::User(_) => Vec::new(),
        }
    }
}

/// An order and how to carry it out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderRequest {
    /// The order.
    pub order: Order,
    /// Only say what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// Only at this epoch of the catalog.
    #[serde(default)]
    pub expected_epoch: Option<u64>,
}

/// What an order did, or would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderReply {
    /// True if nothing was changed.
    pub dry_run: bool,
    /// What the metadata service answered.
    pub answer: Answer,
    /// What checks found and did not object to.
    pub notes: Vec<String>,
}
