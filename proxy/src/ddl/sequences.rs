//! To MariaDB a sequence is a table. The catalog knows none: they are on their database's default shard.

use super::Change;
use crate::exec::Run;
use crate::session::Stop;
use catalog::TableName;
use catalog::job::Effect;
use router::plan::ddl::steps::JobStep;
use router::plan::ddl::text::SchemaObject;
use sql::ObjectName;

impl Change<'_> {
    /// DROP TABLE of a sequence; false if there is none of this name.
    pub(super) async fn drop_sequence(&mut self, name: &TableName) -> Result<bool, Stop> {
        let sql = SchemaObject::Sequence.drop_if_exists(&name.quoted());
        self.change_sequence(vec![name.clone()], sql).await
    }

    /// RENAME TABLE of a sequence in its database; false if it is none.
    pub(super) async fn rename_sequence(
        &mut self,
        (from, to): &(ObjectName, ObjectName),
        run: Run<'_>,
    ) -> Result<bool, Stop> {
        let (from, to) = (self.full_name(from)?, self.full_name(to)?);
        if self.find(&from).is_some() || self.find(&to).is_some() || from.database != to.database {
            return Ok(false);
        }
        let sql = String::from_utf8_lossy(run.text).into_owned();
        self.change_sequence(vec![from, to], sql).await
    }

    /// Runs the statement if the first of its objects is a sequence.
    async fn change_sequence(
        &mut self,
        objects: Vec<TableName>,
        sql: String,
    ) -> Result<bool, Stop> {
        let name = &objects[0];
        let home = self
            .began
            .databases
            .get(&name.database)
            .map(|d| d.default_shard);
        let Some(home) = home.filter(|_| self.worker.flavor.get().mariadb) else {
            return Ok(false);
        };
        let branch = self
            .branches
            .acquire_to_read(&self.worker, self.client, home, false);
        let is_there = branch.await?.conn()?.has_sequence(name).await?;
        if is_there {
            let shards = vec![home];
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
        Ok(is_there)
    }
}
