//! ALTER TABLE and indexes: what the sharding key allows, then a job, then a fresh look at the table.

use super::create::Wanted;
use super::progress::Running;
use super::read_again::referring;
use super::{Change, exists};
use crate::exec::Run;
use crate::session::Stop;
use catalog::job::Effect;
use catalog::{Table, TableName};
use errors::DdlError;
use router::plan::ddl::alter::{check_alter, check_unique};
use router::plan::ddl::steps::JobStep;
use sql::ddl::AlterAction;
use sql::{ObjectName, Token};

impl Change<'_> {
    pub(super) async fn alter_table(
        &mut self,
        table: &ObjectName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let (name, entry) = self.table(table)?;
        check_alter(
            &self.worker.catalog(),
            &entry,
            actions,
            (run.text, &run.lexed.tokens),
        )?;
        self.check_key_columns(&entry, actions, run).await?;
        let mut renamed = None;
        for action in actions {
            match action {
                AlterAction::ForeignKey(key) => {
                    self.check_foreign_key(&name, &entry.placement, key)?
                }
                AlterAction::Ids { column, .. } => {
                    self.check_numbered(&entry, column).await?;
                    self.check_ids_are_kept(&entry, column, actions, run)
                        .await?;
                }
                AlterAction::ExchangePartition(Some(other)) => {
                    let (_, other) = self.table(other)?;
                    if other.placement != entry.placement {
                        let table = name.to_string();
                        return Err(DdlError::ExchangePartition { table }.into());
                    }
                }
                AlterAction::RenameTo(to) => renamed = Some(self.full_name(to)?),
                _ => {}
            }
        }
        match renamed {
            Some(to) => {
                // The shards of the table do not see one of that name elsewhere.
                if self.find(&to).is_some_and(|other| other.id != entry.id) {
                    return Err(exists(&to).into());
                }
                let renames = vec![(name.clone(), to.clone())];
                let placements = [(to.clone(), entry.placement.clone())];
                let step = JobStep {
                    objects: vec![name, to.clone()],
                    shards: self.shards_of(&entry),
                    sql: String::from_utf8_lossy(run.text).into_owned(),
                };
                self.rename(step, renames, &placements).await?;
                self.renamed(vec![to]).await;
                Ok(())
            }
            None => self.alter_and_look(&name, &entry, actions, run).await,
        }
    }

    /// A change that only the shards' tables see (indexes).
    pub(super) async fn alter_plain(
        &mut self,
        table: &ObjectName,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let (name, entry) = self.table(table)?;
        self.alter_and_look(&name, &entry, &[], run).await
    }

    pub(super) async fn create_index(
        &mut self,
        table: &ObjectName,
        unique: bool,
        columns: &[String],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let (name, entry) = self.table(table)?;
        if unique {
            check_unique(&entry, columns)?;
        }
        self.alter_and_look(&name, &entry, &[], run).await
    }

    async fn alter_and_look(
        &mut self,
        name: &TableName,
        entry: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let shards = self.shards_of(entry);
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let mut objects = vec![name.clone()];
        for action in actions {
            // It gets other rows, which no log names.
            if let AlterAction::ExchangePartition(Some(other)) = action {
                objects.push(self.table(other)?.0);
            }
        }
        let mut job = self.start_job(&sql, objects, &shards).await?;
        if let Err(stop) = self.end_doubts(&mut job, name, actions).await {
            self.abandon_unless_begun(&job).await?;
            return Err(stop);
        }
        self.refusing_first(&mut job, entry, actions, run).await?;
        let is_no_wait = |t: &Token| router::traits::is_word(run.text, *t, b"NOWAIT");
        let may_wait = !run.lexed.tokens.iter().any(is_no_wait);
        self.check_unused(&mut job, name, may_wait).await?;
        let before = self.definitions_before(&job, name, actions, run).await;
        if let Err(stop) = self.run_job(&mut job, &sql).await {
            return Err(self
                .put_back(&mut job, name, &before)
                .await?
                .unwrap_or(stop));
        }
        let now = self.finish_changed(&job, entry).await?;
        // A column that they refer to may have another name.
        let changed = referring(&self.worker.catalog(), std::slice::from_ref(name));
        self.read_again(&changed).await;
        self.raise_ids(&now, run).await
    }

    /// Ends the job of a table that is changed: the catalog gets it as it is now.
    pub(super) async fn finish_changed(
        &mut self,
        job: &Running,
        entry: &Table,
    ) -> Result<Table, Stop> {
        let shard = self.shards_of(entry)[0];
        let wanted = Wanted::Like(entry.placement.clone());
        let read = self.table_entry(&entry.name, wanted, shard, Some(entry));
        let now = Table {
            id: entry.id,
            ..read.await?
        };
        self.finish_job(job, Effect::put_table(&now)).await?;
        Ok(now)
    }
}
