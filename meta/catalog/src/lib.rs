//! The catalog: shards, databases, tables, how rows are placed, and the jobs that change it.
//!
//! Layer 0, pure: values and functions over them. A catalog is immutable and has an epoch; a change
//! is a typed [`Command`] that makes the next catalog or says why not. No clock, no randomness and no
//! I/O here, so that every node of the metadata service computes the same.

mod column_name;
pub mod command;
pub mod day_window;
pub mod definition;
pub mod earlier;
pub mod function;
pub mod globals;
pub mod group;
pub mod guest;
pub mod incarnation;
pub mod job;
pub mod key;
pub mod model;
mod name_case;
pub mod past;
pub mod record;
pub mod reshard;
pub mod rights_set;
pub mod settings;
pub mod shard;
pub mod silence;
pub mod slot;
pub mod state;
mod stored;
pub mod temporal;
pub mod text;
pub mod traffic;
pub mod user;

pub use column_name::SameName;
pub use command::{Command, Redefined, Rejected};
pub use day_window::DayWindow;
pub use definition::TableDefinition;
pub use function::{Function, FunctionKind, NoPartition, RangeBound, Upper};
pub use group::{Partition, PartitionId, Sharding, TableGroup};
pub use incarnation::{Fence, Incarnation, PeerPort, Registration};
pub use job::{Job, JobId, JobKind, NewJob, NewJobKind, ShardProgress};
pub use key::{KeyType, KeyValue, Unroutable, Use};
pub use model::{
    AutoIncrement, Catalog, Database, GroupId, KeyColumn, PendingRule, Placement, ShardId, Table,
    TableId, TableName, Tables,
};
pub use record::TableRecord;
pub use reshard::{NewReshard, Reshard, ReshardPhase, ReshardProgress, ReshardStep};
pub use rights_set::RightsSet;
pub use shard::{Instance, InstanceId, Role, Shard};
pub use state::{Answer, Change, Proposal, State};
pub use text::TextRule;
pub use user::{Right, Rights, User, Verifiers};
