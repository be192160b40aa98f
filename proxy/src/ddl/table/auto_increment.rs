//! The table option `AUTO_INCREMENT = n` of CREATE TABLE and ALTER TABLE. The metadata service allocates the
//! ids, so the value is forwarded to it.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::{Change as Proposal, Placement, Table, TableId};
use errors::InsertError;
use meta_client::MetaError;

impl DdlExecutor<'_> {
    /// Raises the table's sequence to the highest AUTO_INCREMENT value on its shards, if the statement
    /// mentions AUTO_INCREMENT. The sequence never decreases.
    pub(crate) async fn raise_auto_increment(
        &mut self,
        table: &Table,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let is_option =
            |t: &sql::Token| router::statement_flags::is_word(run.text, *t, b"AUTO_INCREMENT");
        let uses_sequence = matches!(
            table.placement,
            Placement::Sharded(_) | Placement::Reference
        );
        if !uses_sequence
            || table.auto_increment.is_none()
            || !run.lexed.tokens.iter().any(is_option)
        {
            return Ok(());
        }
        let mut next = 1;
        for shard in self.shards_of(table) {
            next = next.max(self.auto_increment_on(shard, table).await?);
        }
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

    async fn auto_increment_on(
        &self,
        shard: catalog::ShardId,
        table: &Table,
    ) -> Result<u64, ExecError> {
        let (class, fresh) = (self.client.class, self.worker.fresh.clone());
        let pool = self.worker.pool(shard)?;
        let mut lease = pool.lease(class, &fresh, None).await?;
        let conn = lease.conn()?;
        conn.plan_session(&fresh, None);
        Ok(conn
            .next_id(&table.name, self.worker.flavor.get().mariadb)
            .await?)
    }
}
