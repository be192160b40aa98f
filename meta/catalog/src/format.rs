//! Catalog formats, which let adjacent versions run side by side.
//!
//! A command that older versions cannot read has a higher format. The metadata service accepts it only once
//! every node and proxy supports that format, and the catalog then records it. Until then, the catalog must
//! serialize as the older versions expect: a new field is skipped while it has its default value.

use crate::replication::LeaderCommand;
use crate::{Catalog, Change, Command, NewJobKind};

/// The format that every version supports.
pub const FIRST_FORMAT: u32 = 1;
/// The highest format that this version supports.
pub const LATEST_FORMAT: u32 = 6;
/// The format of the oldest version that this version can run beside.
pub const OLDEST_FORMAT: u32 = 1;

impl Catalog {
    /// Returns the format that a node or proxy must support to read this catalog.
    pub fn current_format(&self) -> u32 {
        self.format.max(FIRST_FORMAT)
    }
}

impl Change {
    /// Returns the lowest catalog format that has this change.
    pub fn format(&self) -> u32 {
        match self {
            Change::Catalog(command) => command.format(),
            Change::Import(state) => state.catalog.current_format(),
            _ => FIRST_FORMAT,
        }
    }
}

/// Explains that `who` cannot use a catalog of the given format.
pub fn too_old(who: &str, supported: u32, format: u32) -> String {
    format!(
        "the catalog has format {format}, but {who} supports only format {supported}; upgrade it"
    )
}

impl Command {
    /// Returns the lowest catalog format that has this command.
    pub fn format(&self) -> u32 {
        match self {
            Command::AsJobOwner { command, .. } => command.format(),
            Command::JobSteps(steps) => steps.iter().map(Command::format).fold(6, u32::max),
            Command::Leader(LeaderCommand::Step { step, .. }) if step.is_optional() => 5,
            Command::Set { name, .. } if name == "auto_rebuild" => 5,
            Command::PutPostgresShard(_) => 4,
            _ if self.manages_partitions() => 3,
            Command::Accounts(_) => 2,
            Command::Set { name, .. } if crate::settings::is_override(name) => 2,
            Command::Set { name, .. } if name.starts_with("audit_dml_") => 2,
            Command::Administrator(_) => 2,
            Command::StartJob(job) if matches!(job.kind, NewJobKind::Alter(..)) => 3,
            Command::StartReshard(job) if job.conversion().is_some() => 3,
            Command::Set { name, .. } if name.starts_with("online_ddl_") => 3,
            // Only such a job has the step `StopBufferingAfterRevert`.
            Command::StartReshard(job) if !job.method.is_table_swap() => 3,
            Command::Set { name, .. } if name == crate::reshard::ROW_MOVE_ROWS_MAX => 3,
            _ => FIRST_FORMAT,
        }
    }
}

pub(crate) fn is_first(format: &u32) -> bool {
    *format <= FIRST_FORMAT
}
