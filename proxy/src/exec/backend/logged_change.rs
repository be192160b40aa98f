//! Recognizes the XA branches that are certain to be in the binlog, and so need no marker row for the change
//! stream. That saves their commit three statements.

use crate::session::{ExecError, Session};
use catalog::{ShardId, Table};
use wire::reply::OkPacket;

/// Notes a shard's response to the running statement, which is DML.
pub(super) fn note(session: &mut Session, shard: ShardId, ok: &OkPacket) -> Result<(), ExecError> {
    let open = session.branches.transaction.open();
    if !open.is_some_and(|open| open.gid.is_some() && open.savepoints.is_empty()) {
        return Ok(());
    }
    let writes = session.client.statement.write_set.borrow();
    let catalog = session.worker.catalog();
    let is_transactional = |table: &Table| !table.is_view() && !table.definition.non_transactional;
    let mut tables = writes.tables.iter().map(|name| catalog.tables.get(name));
    // The affected rows of an UPDATE may be those that it has only found.
    let info = String::from_utf8_lossy(&ok.info);
    let has_updated = info
        .split_once("Changed: ")
        .is_some_and(|(_, count)| !count.starts_with('0'));
    let branch = session.branches.held(shard)?;
    if (has_updated || writes.counts_only_changes && ok.affected_rows > 0)
        && !writes.has_unknown_tables
        && !writes.tables.is_empty()
        && !branch.pins.may_have_tables()
        && tables.all(|table| table.is_some_and(|table| is_transactional(table)))
    {
        branch.conn()?.has_logged_change = true;
    }
    Ok(())
}
