//! SHOW MASTER STATUS and SHOW BINARY LOG STATUS: the end of the change stream.

use super::{empty_listing, send_result};
use crate::exec::Run;
use crate::exec::transaction::read_lock::stream_end;
use crate::session::{ExecResult, Session};
use sql::show::EmptyListing;
use stream::identity::StreamIdentity;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// Sends the position in the columns of the shards' flavor, or no row if there is no stream.
pub(crate) async fn run(session: &mut Session, run: Run<'_>) -> ExecResult {
    let Some(stream) = &run.catalog.stream else {
        return Ok(empty_listing::run(session, EmptyListing::BinlogStatus, run));
    };
    let end = stream_end(session).await?;
    let flavor = session.worker.flavor.get();
    let identity = StreamIdentity::new(stream, flavor);
    let mut names = vec!["File", "Binlog_Do_DB", "Binlog_Ignore_DB"];
    let mut row = vec![identity.file_name(end.file), String::new(), String::new()];
    if !flavor.mariadb {
        names.push("Executed_Gtid_Set");
        row.push(identity.gtids(end.sequence));
    }
    let mut set = ResultSet::with_text_columns(&names);
    set.columns
        .insert(1, ResultColumn::unsigned_number("Position"));
    row.insert(1, end.offset.to_string());
    set.row(row);
    Ok(send_result(session, &set, run))
}
