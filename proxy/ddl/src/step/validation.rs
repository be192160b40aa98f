//! Finds out whether the rows of every shard fit a new definition, before any shard has it. The statement is
//! tried on a copy of each shard's rows, and global indexes on the copies prove their keys unique.

use super::global_indexes::{create_index_tables, discard_tables, fill};
use super::replies::name_shard_in_error;
use crate::altered_table::AlteredTable;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::job::active_job::ActiveJob;
use crate::machine::JobAttempt;
use crate::plan::Step;
use crate::plan::alter::RowValidation;
use crate::plan::catalog_change::CatalogChange;
use crate::plan::shard_statement::DdlAccount;
use crate::text::{ParsedDdl, actions_of};
use catalog::global_index::IndexState;
use catalog::{Capability, Catalog, ShardId, Table, TableId, TableName};
use errors::DdlError;
use futures_util::future::{join_all, try_join_all};
use meta_client::clock::now_ms;
use schema::definition_change::{DefinitionChange, retained_columns};
use schema::global_index::alter::Alteration;
use schema::global_index::job_table;
use schema::trial_copy::{
    AlterTrial, AlteredCopy, create_altered_copy, create_copy, describe_copy,
};
use shard::{EngineCommand, Login, ServerConn};
use sql::ddl::{AlterAction, AlterClauses};
use std::cell::RefCell;
use std::sync::Arc;

/// The tables of a proof get ids from here on, which no catalog reaches.
const PROOF_IDS: u64 = 1 << 62;
/// More than the indexes of a table.
const PROOF_TABLES_MAX: u64 = 128;

/// Refuses to make a column AUTO_INCREMENT if each shard would number existing rows independently.
pub(super) async fn check_ids(cx: &DdlContext<'_>, job: &ActiveJob, column: &str) -> DdlResult {
    let table = job.plan.subject();
    let check = async |shard: &ShardId| {
        let mut conn = cx.connect_privileged(*shard).await?;
        conn.has_rows_without_id(&table, column, cx.requester.zero_is_value)
            .await
    };
    let found = cx
        .interruptible(try_join_all(job.plan.scope.shards.iter().map(check)))
        .await??;
    if found.contains(&true) {
        let table = table.to_string();
        let why = "some have NULL or 0 in the column, and others have IDs";
        return Err(DdlError::AddAutoIncrement { table, why }.into());
    }
    Ok(())
}

/// Refuses to exchange a partition with a table that has rows.
pub(super) async fn check_empty(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    other: &TableName,
) -> DdlResult {
    let check =
        |shard: &ShardId| cx.read_metadata(*shard, async |conn| conn.has_any_row(other).await);
    let found = cx
        .interruptible(try_join_all(job.plan.scope.shards.iter().map(check)))
        .await??;
    if found.contains(&true) {
        let table = job.plan.subject().to_string();
        let why = format!("{other} is not empty");
        return Err(DdlError::ExchangeAcrossShards { table, why }.into());
    }
    Ok(())
}

/// One validation.
struct Validation<'a> {
    cx: &'a DdlContext<'a>,
    job: &'a ActiveJob,
    rows: &'a RowValidation,
    altered: AlteredTable<'a>,
    trial: AlterTrial<'a>,
    /// The connections whose statements must be killed if the validation stops early.
    threads: RefCell<Vec<(Login, u32)>>,
}

pub(super) async fn validate(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    rows: &RowValidation,
) -> DdlResult {
    let CatalogChange::AlteredTable(entry) = &job.plan.change else {
        return Ok(());
    };
    let table = cx.table(&job.plan.subject())?;
    let parsed = ParsedDdl::new(&entry.sql, cx.requester.mode, cx.flavor())?;
    let text = parsed.text();
    let validation = Validation {
        cx,
        job,
        rows,
        altered: AlteredTable {
            old: &table,
            change: Alteration {
                actions: &actions_of(&parsed.ddl),
                statement: text.cursor(),
            },
            foreign_keys: entry.foreign_keys.as_ref(),
        },
        trial: AlterTrial {
            table: &table,
            copy: &job_table(&table.name.database, job.id, "copy"),
            text: text.text,
            start: text.cursor(),
            clauses: &AlterClauses::of(text.cursor()).unwrap_or_default(),
        },
        threads: RefCell::default(),
    };
    if job.attempt != JobAttempt::First {
        discard_tables(cx, job).await;
    }
    let done = cx
        .interruptible(validation.run())
        .await
        .and_then(|done| done);
    let threads = validation.threads.take();
    if done.is_err() {
        join_all(
            threads
                .iter()
                .map(|(login, id)| shard::kill_query(login, *id)),
        )
        .await;
    } else if rows.copies_rows && !threads.is_empty() {
        discard_tables(cx, job).await;
    }
    done.map_err(|failure| name_shard_in_error(cx, job, failure))
}

impl Validation<'_> {
    async fn run(&self) -> DdlResult {
        let cx = self.cx;
        let catalog = cx.catalog();
        let table = &self.trial.table.name;
        let all = &self.job.plan.scope.shards;
        let candidates = if self.rows.proves_keys {
            all
        } else {
            &self.rows.shards
        };
        let has_rows = async |shard: &ShardId| {
            let found = cx.read_metadata(*shard, async |conn| conn.has_any_row(table).await);
            Ok::<_, DdlFailure>(found.await?.then_some(*shard))
        };
        let filled = Vec::from_iter(
            try_join_all(candidates.iter().map(has_rows))
                .await?
                .into_iter()
                .flatten(),
        );
        let needs_proof = self.rows.proves_keys && filled.len() > 1;
        let mut shards = all.clone();
        shards.retain(|shard| {
            needs_proof || filled.contains(shard) && self.rows.shards.contains(shard)
        });
        if !self.rows.copies_rows {
            let check = async |shard: &ShardId| {
                self.check_parents(&mut self.connect(*shard).await?, table)
                    .await
            };
            return try_join_all(shards.iter().map(check)).await.map(drop);
        }
        // The adapters need the definition that a native shard derives.
        let shards = catalog.with_dialect_shard(&shards).into_iter();
        let (native, adapted): (Vec<_>, Vec<_>) =
            shards.partition(|shard| catalog.shard_has(*shard, Capability::NativeSql));
        let tried = native
            .iter()
            .map(|shard| self.try_on(*shard, filled.contains(shard)));
        try_join_all(tried).await?;
        let Some(first) = native
            .first()
            .filter(|_| needs_proof || !adapted.is_empty())
        else {
            return Ok(());
        };
        let mut conn = cx.connect_for_definitions(*first).await?;
        let altered = describe_copy(&mut conn, self.trial.table, self.trial.copy).await?;
        let tried = adapted
            .iter()
            .map(|shard| self.try_on_adapter(*shard, &altered, needs_proof));
        try_join_all(tried).await?;
        if needs_proof {
            self.prove_keys(&catalog, altered).await?;
        }
        Ok(())
    }

    fn watch(&self, login: Login, conn: &ServerConn) {
        self.threads.borrow_mut().push((login, conn.thread_id));
    }

    async fn connect(&self, shard: ShardId) -> DdlResult<ServerConn> {
        let conn = self.cx.connect_for_definitions(shard).await?;
        self.watch(self.cx.login(shard, DdlAccount::Management)?, &conn);
        Ok(conn)
    }

    async fn try_on(&self, shard: ShardId, has_rows: bool) -> DdlResult {
        let AlterTrial { table, copy, .. } = self.trial;
        let mut manager = self.connect(shard).await?;
        create_copy(&mut manager, &table.name, copy).await?;
        if has_rows {
            let stored = table
                .definition
                .columns
                .iter()
                .filter(|c| c.generated.is_none());
            let columns = Vec::from_iter(stored.map(|c| (c.name.clone(), c.name.clone())));
            self.connect(shard)
                .await?
                .fill_copy(&table.name, copy, &columns)
                .await?;
        }
        // SQL from the client runs only with the user's own privileges.
        let mut user = self.cx.connect_as(shard, DdlAccount::User).await?;
        self.watch(user.login, &user.conn);
        if let Some(time) = &self.cx.requester.clock {
            user.conn.plan_clock(time);
        }
        let mut statements = self.job.plan.steps.iter().filter_map(Step::statement);
        if let Some(settings) = statements.find_map(|statement| statement.settings_for(shard)) {
            user.conn.set_session(&settings).await?;
        }
        self.trial.run(&mut user.conn, &mut manager).await?;
        self.check_parents(&mut manager, copy).await
    }

    /// An adapter tries the statement in a transaction, and needs a copy only for the proof.
    async fn try_on_adapter(
        &self,
        shard: ShardId,
        altered: &AlteredCopy,
        needs_copy: bool,
    ) -> DdlResult {
        let AlterTrial {
            table,
            copy,
            text,
            clauses,
            ..
        } = self.trial;
        let name = &table.name;
        let arguments = [
            &*name.database,
            &name.table,
            &altered.create,
            &String::from_utf8_lossy(text),
        ];
        let mut user = self.cx.connect_as(shard, DdlAccount::User).await?;
        user.conn
            .ask_engine(EngineCommand::TryAlter, &arguments)
            .await?;
        let mut manager = self.connect(shard).await?;
        self.check_parents(&mut manager, name).await?;
        if needs_copy {
            let actions = self.altered.change.actions;
            let retained = retained_columns(&table.definition, actions, &clauses.dropped_columns);
            let names = retained.iter().map(|(old, new)| (old, new));
            let change = DefinitionChange::new(&table.definition, &altered.definition, names);
            let columns = change
                .copied
                .iter()
                .map(|(old, new)| (old.name.clone(), new.name.clone()));
            create_altered_copy(&mut manager, copy, altered).await?;
            manager
                .fill_copy(name, copy, &Vec::from_iter(columns))
                .await?;
        }
        Ok(())
    }

    /// Checks the new foreign keys on `rows`, which is the table or its copy.
    async fn check_parents(&self, conn: &mut ServerConn, rows: &TableName) -> DdlResult {
        let table = &self.trial.table.name;
        for action in self
            .altered
            .change
            .actions
            .iter()
            .filter(|_| self.cx.requester.checks_foreign_keys)
        {
            let AlterAction::ForeignKey(key) = action else {
                continue;
            };
            let database = key.table.database.as_deref().unwrap_or(&table.database);
            let parent = TableName::new(database, key.table.name.clone());
            let parent_rows = if parent == *table { rows } else { &parent };
            let found = conn
                .has_orphans(rows, &key.columns, parent_rows, &key.referred)
                .await;
            match found.map_err(DdlFailure::from) {
                Ok(false) => {}
                Ok(true) => {
                    return Err(DdlError::OrphanRows {
                        table: table.to_string(),
                        columns: key.columns.iter().collect(),
                        parent: parent.to_string(),
                    }
                    .into());
                }
                // The key is invalid, which the first shard will say in its own words.
                Err(failure) if failure.kind() == FailureKind::Rejected => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Builds global indexes on the copies, under a catalog that nobody else sees.
    async fn prove_keys(&self, catalog: &Catalog, altered: AlteredCopy) -> DdlResult {
        let AlterTrial { table, copy, .. } = self.trial;
        let mut proof = self.altered.entry(catalog, altered.definition);
        proof.name = copy.clone();
        Arc::make_mut(&mut proof.options).global_indexes.clear();
        let definition = Arc::make_mut(&mut proof.definition);
        definition.foreign_keys.clear();
        definition.triggers.clear();
        let indexes =
            create_index_tables(self.cx, self.job, &mut proof, IndexState::Building).await?;
        // The checkpoints of an earlier attempt must not count for the new tables.
        let ids = (PROOF_IDS + now_ms() * PROOF_TABLES_MAX..).map(TableId);
        let mut private = catalog.clone();
        for (table, id) in indexes.into_iter().chain([proof]).zip(ids) {
            private.insert_table(Table { id, ..table });
        }
        fill(self.cx, self.job, &Arc::new(private), copy, &table.name).await
    }
}
