//! SHOW statements about binary logs, replication and profiles. Tools send them to every server, so they
//! return what a server without these features returns, and a warning that says where to look.

use super::send_partial_result;
use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{Outcome, Session};
use sql::show::EmptyListing;
use wire::resultset::ResultSet;

const BINLOGS: &str = "each shard has its own binary log; use SHOW MASTER STATUS FROM SHARD s1 or SHOW \
    BINARY LOGS FROM SHARD s1";
const REPLICATION: &str = "each shard has its own replicas; use SHOW INSTANCES";
const PROFILES: &str = "profiling is not supported; use EXPLAIN SHARD or shardwright.slow_log";

/// Sends the listing's leading columns without rows.
pub(crate) fn run(session: &mut Session, listing: EmptyListing, run: Run<'_>) -> Outcome {
    let (columns, why) = match listing {
        EmptyListing::BinlogStatus => ("File Position Binlog_Do_DB Binlog_Ignore_DB", BINLOGS),
        EmptyListing::Binlogs => ("Log_name File_size", BINLOGS),
        EmptyListing::ReplicaStatus => (
            "Slave_IO_State Master_Host Master_User Master_Port",
            REPLICATION,
        ),
        EmptyListing::Replicas => ("Server_id Host Port Master_id", REPLICATION),
        EmptyListing::Profiles => ("Query_ID Duration Query", PROFILES),
        EmptyListing::Profile => ("Status Duration", PROFILES),
    };
    let mut warnings = Diagnostics::default();
    warnings.add_warning(format!("the result is empty, because {why}"));
    let set = ResultSet::with_text_columns(&Vec::from_iter(columns.split(' ')));
    send_partial_result(session, set, warnings, run)
}
