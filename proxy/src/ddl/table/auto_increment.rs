//! The table option `AUTO_INCREMENT = n` of CREATE TABLE and ALTER TABLE. The metadata service allocates the
//! ids, so the value is forwarded to it. A sequence never decreases: a lower value takes a new one
//! (docs/decisions/auto-increment.md).

use crate::ddl::DdlExecutor;
use crate::ddl::job::ownership::message;
use crate::ddl::job::progress::ActiveJob;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::DdlPhase;
use catalog::{Capability, Change as Proposal, Placement, ShardId, Table, TableId, TableName};
use errors::{DdlError, InsertError};
use futures_util::future::try_join_all;
use meta_client::MetaError;
use router::parse::tokens::is_word;
use sql::{Op, TokenKind};
use std::sync::Arc;

impl DdlExecutor<'_> {
    /// Raises the table's sequence to the highest AUTO_INCREMENT value on its shards, if the statement
    /// mentions AUTO_INCREMENT.
    pub(crate) async fn raise_auto_increment(
        &mut self,
        table: &Table,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let is_option = |t: &sql::Token| is_word(run.text, *t, b"AUTO_INCREMENT");
        if !uses_sequence(table) || !run.lexed.tokens.iter().any(is_option) {
            return Ok(());
        }
        let next = self.next_id_on_shards(table).await?;
        if next <= 1 {
            return Ok(());
        }
        // The table's id is in the catalog by now, except for a pending table, which carries its own.
        let known = self.find(&table.name);
        let table = known.as_deref().unwrap_or(table);
        if table.id == TableId(0) {
            return Ok(());
        }
        let raise = Proposal::RaiseSequence {
            table: table.id,
            next,
        };
        let meta = &self.worker.shared.meta;
        match meta.submit(&self.client.user.name, raise, None).await {
            // A rejection means that the sequence is already higher.
            Ok(_) | Err(MetaError::Rejected(_)) => {}
            Err(e) => return Err(InsertError::IdsUnavailable { why: e.to_string() }.into()),
        }
        Ok(self.worker.shared.ids.discard_below(table.id, next).await?)
    }

    /// Lowers the sequence after the shards have applied `ALTER TABLE ... AUTO_INCREMENT = n`.
    pub(crate) async fn lower_auto_increment(
        &mut self,
        job: &ActiveJob,
        name: &TableName,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let Some(table) = self.restartable(name).filter(|_| sets_next_id(run)) else {
            return Ok(());
        };
        if is_restarted_by(job, &table)
            || self.next_id_on_shards(&table).await? < self.next_leased_id(&table).await?
        {
            self.restart_sequence(job, &table).await?;
        }
        Ok(())
    }

    /// Restarts an exhausted sequence after TRUNCATE. Other sequences go on, because a restart holds up
    /// inserts and leaves an entry in the metadata service.
    pub(crate) async fn reset_exhausted_sequence(
        &mut self,
        job: &ActiveJob,
        name: &TableName,
    ) -> Result<(), ExecError> {
        let Some(table) = self.restartable(name) else {
            return Ok(());
        };
        if is_restarted_by(job, &table) || self.next_leased_id(&table).await? >= id_max(&table) {
            self.restart_sequence(job, &table).await?;
        }
        Ok(())
    }

    /// Warns if ALTER TABLE has asked for a lower AUTO_INCREMENT value than the sequence has kept.
    pub(crate) async fn warn_unless_lowered(
        &mut self,
        table: &Table,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        if !uses_sequence(table) || !sets_next_id(run) {
            return Ok(());
        }
        let leased = self.next_leased_id(table).await?;
        if self.next_id_on_shards(table).await? < leased {
            let text = format!(
                "The AUTO_INCREMENT value of {} was not lowered, and may be up to {leased}. Set it in an \
                 ALTER TABLE of its own, without LOCK TABLES. Tables on PostgreSQL keep their value",
                table.name
            );
            self.notes.add_warning(text);
        }
        Ok(())
    }

    /// Returns the table if its sequence can be restarted. Statements that wait for the session's LOCK TABLES
    /// may have old ids, and PostgreSQL has no counter that covers uncommitted rows.
    fn restartable(&self, name: &TableName) -> Option<Arc<Table>> {
        let catalog = self.worker.catalog();
        self.find(name).filter(|table| {
            uses_sequence(table)
                && catalog.placement_has(&table.placement, Capability::InnoDb)
                && !self.is_under_locks()
        })
    }

    /// Gives the table the id of the job, and with it a new sequence, of which no proxy has any ids. Proxies
    /// do not use that sequence until the job has left its first phase.
    async fn restart_sequence(&mut self, job: &ActiveJob, table: &Table) -> Result<(), ExecError> {
        let table = Table {
            id: TableId(job.id.0),
            ..table.clone()
        };
        // Protects the existing rows even if the job is cancelled by force.
        self.start_above_shards(&table).await?;
        let restarted = async {
            self.publish(job, &DdlPhase::Applying, &table, &[]).await?;
            // The statements with ids from the old sequence have ended, and the shards have their rows.
            self.start_above_shards(&table).await
        };
        // Inserts wait for the job from here on, so it must not be paused.
        let interrupted = |error: ExecError| DdlError::JobInterrupted {
            job: job.id.0,
            progress: format!("resetting the AUTO_INCREMENT value: {}", message(&error)),
        };
        Ok(restarted.await.map_err(interrupted)?)
    }

    async fn start_above_shards(&self, table: &Table) -> Result<(), ExecError> {
        let next = self.next_id_on_shards(table).await?;
        // A server's counter stops at the maximum even if a row has that id.
        let next = next.saturating_add(u64::from(next == id_max(table)));
        self.lease_nothing(table, next).await.map(drop)
    }

    /// Returns the lowest id that the metadata service has not leased to any proxy.
    async fn next_leased_id(&self, table: &Table) -> Result<u64, ExecError> {
        self.lease_nothing(table, 0).await
    }

    /// Raises the sequence to `at_least` without telling the proxies, and returns its next id.
    async fn lease_nothing(&self, table: &Table, at_least: u64) -> Result<u64, ExecError> {
        let leased = self.worker.shared.meta.lease_ids(table.id, at_least, 0);
        let unavailable = |e: MetaError| InsertError::IdsUnavailable { why: e.to_string() };
        Ok(leased.await.map_err(unavailable)?.end)
    }

    /// Returns the highest AUTO_INCREMENT value among the table's shards.
    async fn next_id_on_shards(&self, table: &Table) -> Result<u64, ExecError> {
        let mariadb = self.worker.flavor.get().mariadb;
        let on_shard = async |shard: ShardId| {
            self.read_metadata(shard, async |conn| conn.next_id(&table.name, mariadb).await)
                .await
        };
        let found = try_join_all(self.shards_of(table).into_iter().map(on_shard)).await?;
        Ok(found.into_iter().fold(1, u64::max))
    }
}

fn uses_sequence(table: &Table) -> bool {
    let is_distributed = matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    );
    is_distributed && table.auto_increment.is_some()
}

fn id_max(table: &Table) -> u64 {
    let column = table.auto_increment.as_ref();
    column.map_or(u64::MAX, |column| column.max)
}

/// Returns true if an earlier attempt of the job has begun to restart the table's sequence.
fn is_restarted_by(job: &ActiveJob, table: &Table) -> bool {
    table.id == TableId(job.id.0)
}

/// Returns true if the statement has the table option, as opposed to the column attribute.
fn sets_next_id(run: Run<'_>) -> bool {
    run.lexed.tokens.windows(2).any(|pair| {
        is_word(run.text, pair[0], b"AUTO_INCREMENT")
            && matches!(pair[1].kind, TokenKind::Op(Op::Eq) | TokenKind::Int)
    })
}
