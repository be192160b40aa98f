//! CREATE TABLE: chooses the placement, validates the keys against it, and builds the catalog entry.

use crate::ddl::job::progress::ActiveJob;
use crate::ddl::table::foreign_keys::ForwardReferences;
use crate::ddl::{DdlExecutor, table_exists_error};
use crate::exec::Run;
use crate::session::ExecError;
use crate::worker::partition_maintenance::utc_now;
use catalog::global_index::IndexState;
use catalog::job::Effect;
use catalog::{Placement, ShardId, Table, TableDefinition, TableId, TableName};
use errors::{AvailabilityError, ClientError, DdlError, RuleObstacle};
use futures_util::future::try_join_all;
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::plan::ddl::check::{check_definition, check_replaced};
use router::plan::ddl::steps::{JobStep, shards_by};
use router::plan::ddl::text::SchemaObject;
use router::plan::engine_limits::TableFeature;
use schema::dependents::TableDistribution;
use schema::global_index::check_indexed_keys;
use schema::partition::interval;
use schema::size::table_size;
use schema::{key, read, rule, side_effects};
use shard::{ServerConn, ShardError};
use sql::cursor::Cursor;
use sql::ddl::CreateTable;
use sql::mode::CLAUSE_VERSION;
use sql::shard_by::{Rule, ShardBy, parse_rule};
use sql::{LexMode, Lexed};

/// The error for a sharding rule that is not valid for the table.
pub(crate) fn invalid_rule(table: &TableName, why: RuleObstacle) -> ExecError {
    let table = table.to_string();
    DdlError::InvalidShardingRule { table, why }.into()
}

/// The error for a sharding rule that cannot be parsed.
fn unparsable_rule(table: &TableName, why: impl ToString) -> ExecError {
    let why = why.to_string();
    invalid_rule(table, RuleObstacle::Rule { why })
}

impl DdlExecutor<'_> {
    pub(crate) async fn create_table(
        &mut self,
        create_table: &CreateTable,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let name = self.full_name(&create_table.table)?;
        let catalog = self.worker.catalog();
        if !catalog.databases.contains_key(&name.database) {
            return Err(ClientError::unknown_database(&name.database).into());
        }
        if let Some(old) = self.find(&name) {
            if create_table.if_not_exists {
                self.notes.note(&table_exists_error(&name).into());
                return Ok(());
            }
            if !create_table.or_replace {
                return Err(table_exists_error(&name).into());
            }
            if let Some(external) = catalog.external_server_of(&old.placement) {
                let server = external.name.clone();
                return Err(AvailabilityError::OnExternalServer { server }.into());
            }
            if !matches!(old.placement, Placement::Single(_)) {
                let table = name.to_string();
                return Err(DdlError::ReplaceSharded { table }.into());
            }
        }
        if create_table.query.is_some() && catalog.is_streaming() {
            let table = name.to_string();
            return Err(DdlError::SelectWhileStreaming { table }.into());
        }
        let (sql, (shards, target)) = self.sql_and_placement(create_table, &name, run).await?;
        self.run_create_job(create_table, name, &sql, shards, target, run)
            .await
    }

    /// Validates the statement. Returns the SQL for the shards, the target shards, and the placement.
    pub(crate) async fn sql_and_placement(
        &mut self,
        table: &CreateTable,
        name: &TableName,
        run: Run<'_>,
    ) -> Result<(String, (Vec<ShardId>, TargetPlacement)), ExecError> {
        let rule = self.rule_for(table, name, run.text)?;
        let rules = [rule.clone(), table.rule.clone(), self.pending_rule(name)?];
        let (shards, target) = self.placement_for(table, name, rule, run)?;
        if let Some(old) = self.find(name) {
            check_replaced(&self.worker.catalog(), &old, &shards)?;
        }
        let is_reference = matches!(target, TargetPlacement::Fixed(Placement::Reference));
        check_definition(run.text, &run.lexed.tokens, is_reference)?;
        let rules = Vec::from_iter(rules.into_iter().flatten());
        let placement = match &target {
            TargetPlacement::Fixed(placement) => Some(placement),
            TargetPlacement::Rule(_) => None,
        };
        let mut splices = self
            .plan_new_foreign_keys(name, placement, &rules, run)
            .await?;
        if let Some(range) = table.clause.clone() {
            splices.replace(range, "");
        }
        let sql = match self.expand_like(table, name, &shards).await? {
            Some(sql) => sql,
            None => String::from_utf8_lossy(&splices.apply(run.text)).into_owned(),
        };
        Ok((sql, (shards, target)))
    }

    /// Runs the job that creates the table with this SQL on these shards.
    async fn run_create_job(
        &mut self,
        create_table: &CreateTable,
        name: TableName,
        sql: &str,
        shards: Vec<ShardId>,
        target: TargetPlacement,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let statement = String::from_utf8_lossy(run.text).into_owned();
        let mut job = self
            .start_job(&statement, vec![name.clone()], &shards)
            .await?;
        job.stream_as(sql);
        self.check_dependents(&job, &name, target.spread(&catalog), &shards)
            .await?;
        let mut is_new = !job.resumed;
        if is_new && create_table.if_not_exists {
            let found = self.shards_with_table(&name, &shards).await;
            is_new = found.as_ref().is_ok_and(Vec::is_empty);
            if !is_new
                && (found.is_err() || target.spread(&catalog).is_some() || catalog.is_streaming())
            {
                // The existing table's rows follow no rule and are in no stream. On the default shard it is
                // usable as is.
                self.abandon_job(&job).await?;
                let default_shard = catalog.default_shard(Some(&name.database));
                if !found?.into_iter().any(|shard| Some(shard) == default_shard) {
                    return Err(table_exists_error(&name).into());
                }
                self.notes.note(&table_exists_error(&name).into());
                return Ok(());
            }
        }
        // Never drop a table that existed before this statement.
        let drop = SchemaObject::Table.drop_if_exists(&name.quoted());
        let undo = is_new.then_some(drop.as_str());
        job.defers_progress = is_new && !create_table.or_replace && create_table.query.is_none();
        if let Err(stop) = self.run_job_or_undo(&mut job, sql, undo).await {
            let is_abandoned = !self.worker.catalog().jobs.contains_key(&job.id);
            if create_table.or_replace && (is_abandoned || !job.may_have_begun()) {
                self.remove_if_dropped(&name).await;
            }
            return Err(stop);
        }
        let entry = self
            .new_table_entry(create_table, &name, target, shards[0], run)
            .await;
        let forward = ForwardReferences::ResolvedLater;
        let mut table = match entry.and_then(|t| self.check_references(&t, forward).map(|()| t)) {
            Ok(table) => table,
            Err(stop) => {
                return self
                    .fail_create(&mut job, is_new.then_some(&*drop), stop)
                    .await;
            }
        };
        let index_tables = match self
            .create_index_tables(&job, &mut table, IndexState::Public)
            .await
        {
            Ok(created) => created,
            Err(stop) if is_new => return self.fail_create(&mut job, Some(&drop), stop).await,
            Err(stop) => return Err(stop),
        };
        self.finish_job(&job, Effect::put_indexed_table(&table, &index_tables))
            .await?;
        self.note_index_costs(&table, |_| true);
        self.warn_if_immovable(&table);
        self.raise_auto_increment(&table, run).await?;
        self.resolve_forward_references(&name, run).await
    }

    /// Abandons the job of a table that cannot be used, and fails with `stop`. If `drop` is missing or fails,
    /// the table is left behind.
    async fn fail_create(
        &mut self,
        job: &mut ActiveJob,
        drop: Option<&str>,
        stop: ExecError,
    ) -> Result<(), ExecError> {
        self.discard_index_tables(job).await;
        if let Some(drop) = drop {
            self.undo_job(job, drop).await;
        }
        self.abandon_job(job).await?;
        Err(stop)
    }

    /// Builds the catalog entry of a new table, with the options of its rule or of the table after LIKE.
    pub(crate) async fn new_table_entry(
        &mut self,
        create_table: &CreateTable,
        name: &TableName,
        target: TargetPlacement,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<Table, ExecError> {
        let mut table = self.table_entry(name, target, shard, None).await?;
        let options = match (
            self.rule_for(create_table, name, run.text)?,
            &create_table.like,
        ) {
            (Some(rule), _) => rule::table_options(&rule, &table.definition),
            (None, Some(like)) => Ok(self.table(like)?.1.options.for_copy()),
            (None, None) => Ok(Default::default()),
        };
        table.options = options.map_err(|e| invalid_rule(name, e))?.into();
        self.record_foreign_keys(&mut table);
        check_indexed_keys(&self.worker.catalog(), &table).map_err(|e| invalid_rule(name, e))?;
        Ok(table)
    }

    /// Warns of a sharded table that resharding would refuse, while it is still easy to change.
    fn warn_if_immovable(&mut self, table: &Table) {
        if table.sharding().is_none() {
            return;
        }
        for obstacle in rebalance::preflight::definition_obstacles::of_table(table) {
            let text = format!("The table cannot be resharded later. {}", obstacle.why);
            self.notes.add_warning(text);
        }
    }

    /// Removes the old table from the catalog if a failed CREATE OR REPLACE has already dropped it.
    async fn remove_if_dropped(&mut self, name: &TableName) {
        let Some(old) = self.find(name) else { return };
        let shards = self.shards_of(&old);
        let found = self.shards_with_table(name, &shards).await;
        if found.is_ok_and(|found| found.is_empty()) {
            let objects = vec![name.clone()];
            let sql = SchemaObject::Table.drop_if_exists(&name.quoted());
            let step = JobStep {
                objects: objects.clone(),
                shards,
                sql,
            };
            // The client must get the server's error. If this fails too, the drift check reports the table.
            let _ = self.step(step, Effect::DropTables(objects)).await;
        }
    }

    /// Returns the shards on which a table of this name exists, regardless of the catalog.
    pub(crate) async fn shards_with_table(
        &self,
        name: &TableName,
        shards: &[ShardId],
    ) -> Result<Vec<ShardId>, ExecError> {
        let query_shard = async |shard: &ShardId| {
            let size = async |conn: &mut ServerConn| table_size(conn, name).await;
            let found = self.read_metadata(*shard, size).await?;
            Ok::<_, ShardError>(found.map(|_| *shard))
        };
        let queries = try_join_all(shards.iter().map(query_shard));
        let found = self.cancellable(queries).await??;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the sharding rule from the statement, or else the pending rule from the catalog. A pending
    /// rule takes precedence over the clause that a dump recorded for the old table.
    fn rule_for(
        &self,
        table: &CreateTable,
        name: &TableName,
        text: &[u8],
    ) -> Result<Option<Rule>, ExecError> {
        let before = table.clause.as_ref().and_then(|c| text.get(..c.start));
        let dumped = format!("/*!{CLAUSE_VERSION}");
        let is_dumped = before.is_some_and(|b| b.trim_ascii_end().ends_with(dumped.as_bytes()));
        let rule = match &table.rule {
            Some(rule) if !is_dumped => Some(rule.clone()),
            own => self.pending_rule(name)?.or_else(|| own.clone()),
        };
        let (Some(rule), Some(now)) = (&rule, utc_now()) else {
            return Ok(rule);
        };
        let catalog = self.worker.catalog();
        interval::check_shards(&catalog, rule)?;
        Ok(Some(interval::with_due_partitions(
            &catalog,
            rule.clone(),
            now,
        )))
    }

    /// Returns the rule that CREATE SHARDING RULE has declared for a name. Migrations create tables in any
    /// order, so if the table of its WITH is only declared, the rule gets the shards that this one will have.
    pub(super) fn pending_rule(&self, name: &TableName) -> Result<Option<Rule>, ExecError> {
        let catalog = self.worker.catalog();
        let Some(mut rule) = self.parse_pending_rule(name)? else {
            return Ok(None);
        };
        let mut model = name.clone();
        // The limit ends a cycle of declarations.
        for _ in 0..catalog.rules.len() {
            let Some(with) = &mut rule.with else {
                break;
            };
            let database = with.database.get_or_insert(model.database).clone();
            model = TableName::new(database, &with.name);
            let declared = self.parse_pending_rule(&model)?;
            let Some(declared) = declared.filter(|_| !catalog.tables.contains_key(&model)) else {
                break;
            };
            match (&mut rule.by, declared.by) {
                (ShardBy::Hash { shards: own, .. }, ShardBy::Hash { shards, .. }) => *own = shards,
                _ => break,
            }
            rule.with = declared.with;
        }
        Ok(Some(rule))
    }

    fn parse_pending_rule(&self, name: &TableName) -> Result<Option<Rule>, ExecError> {
        let catalog = self.worker.catalog();
        let Some(pending) = catalog.rules.get(name) else {
            return Ok(None);
        };
        let text = pending.clause.as_bytes();
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, self.worker.flavor.get())
            .map_err(|e| unparsable_rule(name, e))?;
        let rule = parse_rule(&mut Cursor::new(text, &lexed.tokens, mode));
        rule.map(Some).map_err(|e| unparsable_rule(name, e))
    }

    /// Returns the shards that get the table, and the placement to resolve once its columns are known.
    fn placement_for(
        &self,
        create_table: &CreateTable,
        name: &TableName,
        rule: Option<Rule>,
        run: Run<'_>,
    ) -> Result<(Vec<ShardId>, TargetPlacement), ExecError> {
        let catalog = self.worker.catalog();
        let shards = shards_by(&catalog, rule.as_ref(), name).unwrap_or_default();
        let last = *shards.last().ok_or_else(router::plan::no_shards)?;
        // An unsharded table is on the last of its shards; the dialect shard may come before it.
        let unsharded = TargetPlacement::Fixed(Placement::Single(last));
        if let (Some(like), None) = (&create_table.like, &rule) {
            let (_, like) = self.table(like)?;
            let target = TargetPlacement::Fixed(like.placement.clone());
            return Ok((self.shards_of(&like), target));
        }
        let Some(rule) = rule else {
            if create_table.query.is_some() {
                self.check_query_placement(last, run)?;
            }
            return Ok((shards, unsharded));
        };
        if create_table.query.is_some() {
            let table = name.to_string();
            return Err(DdlError::SelectIntoSharded { table }.into());
        }
        self.check_shard_names(&rule.by)?;
        if let ShardBy::Single { .. } = &rule.by {
            return Ok((shards, unsharded));
        }
        router::plan::ddl::check::check_sequences(run.text, &run.lexed.tokens)?;
        if rule.by == ShardBy::Reference {
            return Ok((shards, TargetPlacement::Fixed(Placement::Reference)));
        }
        Ok((shards, TargetPlacement::Rule(rule)))
    }

    fn check_query_placement(&self, default_shard: ShardId, run: Run<'_>) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let database = self.client.database.name();
        let names = referenced_tables(&catalog, database, run.text, &run.lexed.tokens);
        if names.information_schema {
            let what = "CREATE TABLE ... SELECT";
            return Err(DdlError::InformationSchemaInDdl { what }.into());
        }
        TableFeature::ForwardedCreateSelect.require(&catalog, &Placement::Single(default_shard))?;
        match names.common_placement() {
            CommonPlacement::NoTables | CommonPlacement::Reference => Ok(()),
            CommonPlacement::OneShard(s) if s == default_shard => Ok(()),
            _ => Err(DdlError::SelectFromOtherShards.into()),
        }
    }

    /// Checks that every shard named in a sharding rule exists.
    pub(crate) fn check_shard_names(&self, by: &ShardBy) -> Result<(), ExecError> {
        Ok(rule::check_shard_names(&self.worker.catalog(), by)?)
    }

    /// Builds the catalog entry for a table that exists on its shards; fails if the table violates its rule.
    pub(crate) async fn table_entry(
        &mut self,
        name: &TableName,
        target: TargetPlacement,
        shard: ShardId,
        before: Option<&Table>,
    ) -> Result<Table, ExecError> {
        let info = self.read_definition(name, shard).await?;
        let placement = match target {
            TargetPlacement::Fixed(Placement::Sharded(s)) if before.is_some() => {
                Placement::Sharded(Box::new(key::widen_key_types(*s, &info)))
            }
            TargetPlacement::Fixed(p) => p,
            TargetPlacement::Rule(rule) => {
                let catalog = self.worker.catalog();
                let placed = rule::placement(&catalog, self.client.database.name(), &rule, &info);
                placed.map_err(|e| invalid_rule(name, e))?
            }
        };
        if before.is_none() {
            let checked = side_effects::check_defaults(&placement, &info);
            checked.map_err(|e| invalid_rule(name, e))?;
        }
        Ok(Table {
            id: TableId(0),
            name: name.clone(),
            placement,
            auto_increment: key::auto_increment(&info),
            definition: info.into(),
            options: Default::default(),
        })
    }

    /// Reads a table's definition from a shard. Uses the management account, because other accounts may not
    /// see triggers.
    pub(crate) async fn read_definition(
        &mut self,
        name: &TableName,
        shard: ShardId,
    ) -> Result<TableDefinition, ExecError> {
        let class = self.client.class;
        let fresh = self.worker.fresh.clone();
        let found = if self.management_login(shard).is_some() {
            self.read_metadata(shard, async |conn| read::table(conn, name).await)
                .await?
        } else {
            let pool = self.worker.pool(shard)?;
            let mut lease = pool.lease(class, &fresh, None).await?;
            let conn = lease.conn()?;
            conn.plan_session(&fresh, None);
            read::table(conn, name).await?
        };
        let missing = || ClientError::no_such_table(&name.database, &name.table);
        Ok(found.ok_or_else(missing)?.definition)
    }
}

/// The placement requested for a table.
pub(crate) enum TargetPlacement {
    /// A placement that is already known.
    Fixed(Placement),
    /// A sharding rule, resolved to a placement once the columns are known.
    Rule(Rule),
}

impl TargetPlacement {
    pub(crate) fn spread(&self, catalog: &catalog::Catalog) -> Option<TableDistribution> {
        match self {
            TargetPlacement::Fixed(placement) => TableDistribution::of(catalog, placement),
            TargetPlacement::Rule(_) => Some(TableDistribution::Sharded),
        }
    }
}
