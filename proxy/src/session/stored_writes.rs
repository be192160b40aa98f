//! Extends a statement's write set by what its views, triggers and routines modify on a participant.
//!
//! Bodies that the catalog lacks are read every time. Changing a routine does not change the catalog,
//! so a cache could not be invalidated.

use super::branches::Branches;
use super::client_state::ClientState;
use super::exec_error::ExecError;
use crate::cached_plan::ResolvedWrites;
use crate::worker::Worker;
use catalog::{Catalog, ShardId, Table, TableName};
use errors::TransactionError;
use errors::number::{ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE};
use router::IdentifierSet;
use router::analyze::routine::{StoredProgram, StoredWrites};
use router::plan::ddl::steps::shards_of;
use shard::{ServerConn, ShardError};
use std::rc::Rc;

/// The errors for a name that is no permanent table.
const NO_TABLE: [u16; 2] = [ER_NO_SUCH_TABLE, ER_BAD_DB_ERROR];

impl Branches {
    /// Completes the write set for a shard. Fails if the tables cannot be known.
    pub(super) async fn add_stored_writes(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<(), ExecError> {
        let catalog = worker.catalog();
        let set = client.statement.write_set.borrow().clone();
        let is_indirect = |t: &Table| t.is_view() || !t.definition.triggers.is_empty();
        let is_plain = !set.has_unknown_tables
            && set
                .stored
                .as_ref()
                .is_none_or(|stored| stored.uncataloged.is_empty())
            && !set
                .tables
                .iter()
                .any(|name| catalog.tables.get(name).is_some_and(|t| is_indirect(t)));
        if is_plain || set.resolved.iter().any(|r| r.shard == shard) {
            return Ok(());
        }
        let mut writes = set.stored.as_deref().cloned().unwrap_or_default();
        writes.is_unknown |= set.has_unknown_tables && set.stored.is_none();
        let is_elsewhere = |name: &&TableName| {
            let table = catalog.tables.get(*name);
            table.is_some_and(|t| !t.is_view() && !shards_of(&catalog, t).contains(&shard))
        };
        // This shard does not have their triggers.
        writes
            .tables
            .extend(set.tables.iter().filter(is_elsewhere).cloned());
        for table in set.tables.iter() {
            writes.add_written(&catalog, worker.flavor.get(), table);
        }
        if let Err(e) = add_programs(worker, &catalog, shard, &mut writes).await {
            return Err(self.abort_unless_server(e).await);
        }
        if writes.is_unknown {
            let shard = catalog.shard_name(shard).to_string();
            return Err(TransactionError::StoredProgramNotUndoable { shard }.into());
        }
        self.check_uncataloged(worker, shard, &writes).await?;
        let names = Rc::new(IdentifierSet::default().with_all(&writes.tables));
        let info = &client.info;
        let in_use = worker
            .in_use
            .begin(catalog.epoch, info.id, info.since_ms(), &names);
        let mut set = client.statement.write_set.borrow_mut();
        set.resolved.push(ResolvedWrites {
            shard,
            _in_use: Rc::new(in_use),
        });
        set.may_delete |= writes.may_delete;
        set.is_relative &= !writes.hides_assignments;
        set.tables = writes.tables.into_iter().collect();
        Ok(())
    }

    /// Refuses a write to a permanent table that the catalog lacks, because it has no undo log.
    async fn check_uncataloged(
        &mut self,
        worker: &Worker,
        shard: ShardId,
        writes: &StoredWrites,
    ) -> Result<(), ExecError> {
        for table in &writes.uncataloged {
            let exists = async |conn: &mut ServerConn| match conn
                .table_definition(&table.quoted())
                .await
            {
                Err(ShardError::Server { err, .. }) if NO_TABLE.contains(&err.code) => Ok(false),
                found => found.map(|_| true),
            };
            match worker.with_undo_reader(shard, exists).await {
                Ok(false) => {}
                Ok(true) => {
                    let table = table.to_string();
                    let shard = worker.catalog().shard_name(shard).to_string();
                    let why = "it is not in the catalog, so it has no undo log".to_string();
                    return Err(TransactionError::NotUndoable { table, shard, why }.into());
                }
                Err(e) => return Err(self.abort_unless_server(e).await),
            }
        }
        Ok(())
    }
}

/// Adds the definitions of the pending programs, and of all that these run.
async fn add_programs(
    worker: &Worker,
    catalog: &Catalog,
    shard: ShardId,
    writes: &mut StoredWrites,
) -> Result<(), ShardError> {
    while let Some(program) = writes.next_program() {
        let read = async |conn: &mut ServerConn| definition(conn, &program).await;
        if let Some((create, sql_mode)) = worker.with_undo_reader(shard, read).await? {
            writes.add_definition(catalog, worker.flavor.get(), &program, &create, &sql_mode);
        }
    }
    Ok(())
}

/// Returns the CREATE statement (empty if unreadable) and its `sql_mode`. `None` for a routine
/// that does not exist.
async fn definition(
    conn: &mut ServerConn,
    program: &StoredProgram,
) -> Result<Option<(String, String)>, ShardError> {
    Ok(match program {
        StoredProgram::Routine(id) => {
            let found = schema::routine::show_create(conn, id).await?;
            found.map(|routine| (routine.create, routine.sql_mode))
        }
        StoredProgram::Trigger(name) => {
            let found = conn.routine_definition("TRIGGER", &name.quoted()).await?;
            Some(found.unwrap_or_default())
        }
    })
}
