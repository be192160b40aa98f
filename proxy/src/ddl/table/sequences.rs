//! DROP TABLE and RENAME TABLE of MariaDB sequences, which the server treats as tables. Sequences are not in
//! the catalog; they live on their database's default shard.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::settings::UserVariables;
use catalog::TableName;
use catalog::job::Effect;
use router::plan::ddl::steps::JobStep;
use router::plan::ddl::text::SchemaObject;
use sql::ObjectName;

impl DdlExecutor<'_> {
    /// Drops a sequence named in DROP TABLE. Returns false if there is no such sequence.
    pub(crate) async fn drop_sequence(&mut self, name: &TableName) -> Result<bool, ExecError> {
        let sql = SchemaObject::Sequence.drop_if_exists(&name.quoted());
        self.change_sequence(vec![name.clone()], sql).await
    }

    /// Renames a sequence within its database. Returns false if the source is not a sequence.
    pub(crate) async fn rename_sequence(
        &mut self,
        from: &ObjectName,
        to: &ObjectName,
        run: Run<'_>,
    ) -> Result<bool, ExecError> {
        let from = self.full_name(from)?;
        let to = self.full_name(to)?;
        if self.find(&from).is_some() || self.find(&to).is_some() || from.database != to.database {
            return Ok(false);
        }
        let sql = String::from_utf8_lossy(run.text).into_owned();
        self.change_sequence(vec![from, to], sql).await
    }

    /// Runs the statement if its first object is a sequence, and returns whether it is.
    async fn change_sequence(
        &mut self,
        objects: Vec<TableName>,
        sql: String,
    ) -> Result<bool, ExecError> {
        let name = &objects[0];
        let default_shard = self
            .initial_catalog
            .databases
            .get(&name.database)
            .map(|d| self.initial_catalog.describing_shard(d.default_shard));
        let Some(default_shard) = default_shard.filter(|_| self.worker.flavor.get().mariadb) else {
            return Ok(false);
        };
        let branch = self.branches.acquire_to_read(
            &self.worker,
            self.client,
            default_shard,
            UserVariables::Unused,
        );
        let exists = branch.await?.conn()?.has_sequence(name).await?;
        if exists {
            let shards = vec![default_shard];
            self.step(
                JobStep {
                    objects,
                    shards,
                    sql,
                },
                Effect::Nothing,
            )
            .await?;
        }
        Ok(exists)
    }
}
