//! CREATE TABLE: where it goes, whether its keys allow that, and its entry in the catalog.

use super::{Change, exists};
use crate::exec::Run;
use crate::session::Stop;
use crate::session::waiting::unless_ended;
use catalog::job::Effect;
use catalog::{Placement, ShardId, Table, TableDefinition, TableId, TableName};
use errors::{AvailabilityError, ClientError, DdlError, RuleObstacle};
use futures_util::future::try_join_all;
use router::names::{Common, named};
use router::plan::ddl::check::{check_definition, check_replaced};
use router::plan::ddl::steps::JobStep;
use router::plan::ddl::text::SchemaObject;
use schema::size::of_table;
use schema::users::Spread;
use schema::{key, read, rule, server_changes};
use shard::{ServerConn, ShardError};
use sql::cursor::Cursor;
use sql::ddl::CreateTable;
use sql::mode::CLAUSE_VERSION;
use sql::shard_by::{Rule, ShardBy, parse_rule};
use sql::splice::Splices;
use sql::{LexMode, Lexed};

/// A rule that the table cannot have.
pub(super) fn bad_rule(table: &TableName, why: RuleObstacle) -> Stop {
    let table = table.to_string();
    DdlError::RuleRefused { table, why }.into()
}

/// A rule that cannot be read.
fn unread_rule(table: &TableName, why: impl ToString) -> Stop {
    let why = why.to_string();
    bad_rule(table, RuleObstacle::Rule { why })
}

impl Change<'_> {
    pub(super) async fn create_table(&mut self, t: &CreateTable, run: Run<'_>) -> Result<(), Stop> {
        let name = self.full_name(&t.table)?;
        let catalog = self.worker.catalog();
        if !catalog.databases.contains_key(&name.database) {
            return Err(ClientError::unknown_database(&name.database).into());
        }
        if let Some(old) = self.find(&name) {
            if t.if_not_exists {
                self.notes.note(&exists(&name).into());
                return Ok(());
            }
            if !t.or_replace {
                return Err(exists(&name).into());
            }
            if let Some(guest) = catalog.guest_of(&old.placement) {
                let guest = guest.name.clone();
                return Err(AvailabilityError::OnGuest { guest }.into());
            }
            if !matches!(old.placement, Placement::Single(_)) {
                let table = name.to_string();
                return Err(DdlError::ReplaceSharded { table }.into());
            }
        }
        let (sql, placed) = self.text_and_place(t, &name, run).await?;
        self.make_table(t, (name, &sql), placed, run).await
    }

    /// The text that makes the table, the shards that get it and what it is to be, if all that is allowed.
    pub(super) async fn text_and_place(
        &mut self,
        t: &CreateTable,
        name: &TableName,
        run: Run<'_>,
    ) -> Result<(String, (Vec<ShardId>, Wanted)), Stop> {
        let rule = self.rule_for(t, name, run.text)?;
        let (shards, by) = self.placement_for(t, name, rule, run)?;
        if let Some(old) = self.find(name) {
            check_replaced(&old, &shards)?;
        }
        for fk in &t.foreign_keys {
            self.check_new_reference(name, &by, fk)?;
        }
        let is_reference = matches!(by, Wanted::Like(Placement::Reference));
        check_definition(run.text, &run.lexed.tokens, is_reference)?;
        let mut splices = Splices::default();
        if let Some(range) = t.clause.clone() {
            splices.replace(range, "");
        }
        let sql = match self.spelled_out(t, name, &shards).await? {
            Some(sql) => sql,
            None => String::from_utf8_lossy(&splices.apply(run.text)).into_owned(),
        };
        Ok((sql, (shards, by)))
    }

    /// Runs the job that makes it with this text on these shards.
    async fn make_table(
        &mut self,
        t: &CreateTable,
        (name, sql): (TableName, &str),
        (shards, by): (Vec<ShardId>, Wanted),
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let catalog = self.worker.catalog();
        let statement = String::from_utf8_lossy(run.text).into_owned();
        let mut job = self
            .start_job(&statement, vec![name.clone()], &shards)
            .await?;
        self.check_users(&job, &name, by.spread(), &shards).await?;
        let mut is_new = !job.resumed;
        if is_new && t.if_not_exists {
            let found = self.shards_with(&name, &shards).await;
            is_new = found.as_ref().is_ok_and(Vec::is_empty);
            if !is_new && (found.is_err() || by.spread().is_some()) {
                // Its rows are not where a rule wants them. On the default shard it can be used as it is.
                self.abandon_job(&job).await?;
                let home = catalog
                    .databases
                    .get(&name.database)
                    .map(|d| d.default_shard);
                if !found?.into_iter().any(|shard| Some(shard) == home) {
                    return Err(exists(&name).into());
                }
                self.notes.note(&exists(&name).into());
                return Ok(());
            }
        }
        // One that was there before is not this statement's to drop.
        let drop = SchemaObject::Table.drop_if_exists(&name.quoted());
        let undo = (is_new && !t.or_replace).then_some(drop.as_str());
        if let Err(stop) = self.run_job_or_undo(&mut job, sql, undo).await {
            if t.or_replace && !job.may_have_begun() {
                self.forget_if_gone(&name).await;
            }
            return Err(stop);
        }
        let made = self.table_entry(&name, by, shards[0], None).await;
        let table = match made.and_then(|t| self.check_references(&t).map(|()| t)) {
            Ok(table) => table,
            Err(stop) => {
                // Where it cannot be dropped now, it stays behind.
                if is_new {
                    self.undo_job(&mut job, &drop).await;
                }
                self.abandon_job(&job).await?;
                return Err(stop);
            }
        };
        self.finish_job(&job, Effect::put_table(&table)).await?;
        self.raise_ids(&table, run).await
    }

    /// A server has dropped the old table by the time that it fails to make the new one.
    async fn forget_if_gone(&mut self, name: &TableName) {
        let Some(old) = self.find(name) else { return };
        let shards = self.shards_of(&old);
        let found = self.shards_with(name, &shards).await;
        if found.is_ok_and(|found| found.is_empty()) {
            let objects = vec![name.clone()];
            let sql = SchemaObject::Table.drop_if_exists(&name.quoted());
            let step = JobStep {
                objects: objects.clone(),
                shards,
                sql,
            };
            // The client is to get the server's error; if this fails too, the drift check shows the table.
            let _ = self.step(step, Effect::DropTables(objects)).await;
        }
    }

    /// Those that have a table of this name, whatever the catalog says.
    pub(super) async fn shards_with(
        &self,
        name: &TableName,
        shards: &[ShardId],
    ) -> Result<Vec<ShardId>, Stop> {
        let ask = async |shard: &ShardId| {
            let mut conn = self.connect_strongest(*shard).await?;
            let found = of_table(&mut conn, name).await?;
            Ok::<_, ShardError>(found.map(|_| *shard))
        };
        let asked = try_join_all(shards.iter().map(ask));
        let found = unless_ended(&self.worker, self.io, &self.client.info, asked).await??;
        Ok(found.into_iter().flatten().collect())
    }

    /// The rule: in the statement, waiting in the catalog, or that of the table it is LIKE. One that waits
    /// counts more than what a dump says of the old table.
    fn rule_for(
        &self,
        t: &CreateTable,
        name: &TableName,
        text: &[u8],
    ) -> Result<Option<Rule>, Stop> {
        let before = t.clause.as_ref().and_then(|c| text.get(..c.start));
        let dumped = format!("/*!{CLAUSE_VERSION}");
        let is_dumped = before.is_some_and(|b| b.trim_ascii_end().ends_with(dumped.as_bytes()));
        let catalog = self.worker.catalog();
        let pending = catalog.rules.get(name);
        if let Some(rule) = &t.rule
            && !(is_dumped && pending.is_some())
        {
            return Ok(Some(rule.clone()));
        }
        let Some(pending) = pending else {
            return Ok(None);
        };
        let text = pending.clause.as_bytes();
        let mode = LexMode::default();
        let lexed =
            Lexed::new(text, mode, self.worker.flavor.get()).map_err(|e| unread_rule(name, e))?;
        let rule = parse_rule(&mut Cursor::new(text, &lexed.tokens, mode));
        rule.map(Some).map_err(|e| unread_rule(name, e))
    }

    /// Shards that get the table, and what becomes of it once its columns are known.
    fn placement_for(
        &self,
        t: &CreateTable,
        name: &TableName,
        rule: Option<Rule>,
        run: Run<'_>,
    ) -> Result<(Vec<ShardId>, Wanted), Stop> {
        let catalog = self.worker.catalog();
        let all = catalog.shard_ids();
        let home = catalog.default_shard(Some(&name.database));
        let home = home.ok_or_else(router::plan::no_shards)?;
        if let (Some(like), None) = (&t.like, &rule) {
            let (_, like) = self.table(like)?;
            let wanted = Wanted::Like(like.placement.clone());
            return Ok((self.shards_of(&like), wanted));
        }
        let Some(rule) = rule else {
            if t.query.is_some() {
                self.check_selects(home, run)?;
            }
            return Ok((vec![home], Wanted::Like(Placement::Single(home))));
        };
        if t.query.is_some() {
            let table = name.to_string();
            return Err(DdlError::SelectIntoSharded { table }.into());
        }
        self.check_shard_names(&rule.by)?;
        if let ShardBy::Single { shard } = &rule.by {
            let shard = match shard {
                Some(n) => catalog.shard_named(n).map_or(home, |s| s.id),
                None => home,
            };
            return Ok((vec![shard], Wanted::Like(Placement::Single(shard))));
        }
        router::plan::ddl::check::check_sequences(run.text, &run.lexed.tokens)?;
        if rule.by == ShardBy::Reference {
            return Ok((all, Wanted::Like(Placement::Reference)));
        }
        Ok((all, Wanted::Rule(rule)))
    }

    fn check_selects(&self, home: ShardId, run: Run<'_>) -> Result<(), Stop> {
        let catalog = self.worker.catalog();
        let database = self.client.database.name();
        let names = named(&catalog, database, run.text, &run.lexed.tokens);
        if names.information_schema {
            let what = "CREATE TABLE ... SELECT";
            return Err(DdlError::OwnSchema { what }.into());
        }
        match names.common() {
            Common::Nothing | Common::Reference => Ok(()),
            Common::OneShard(s) if s == home => Ok(()),
            _ => Err(DdlError::SelectFromOthers.into()),
        }
    }

    /// Every shard that a rule names must exist.
    pub(super) fn check_shard_names(&self, by: &ShardBy) -> Result<(), Stop> {
        Ok(rule::check_shard_names(&self.worker.catalog(), by)?)
    }

    /// The catalog's entry for a table that exists on its shards, if its rule holds.
    pub(super) async fn table_entry(
        &mut self,
        name: &TableName,
        wanted: Wanted,
        shard: ShardId,
        before: Option<&Table>,
    ) -> Result<Table, Stop> {
        let info = self.info_of(name, shard).await?;
        let placement = match wanted {
            Wanted::Like(Placement::Sharded(s)) if before.is_some() => {
                Placement::Sharded(Box::new(key::widened(*s, &info)))
            }
            Wanted::Like(p) => p,
            Wanted::Rule(rule) => {
                let catalog = self.worker.catalog();
                let placed = rule::placement(&catalog, self.client.database.name(), &rule, &info);
                placed.map_err(|e| bad_rule(name, e))?
            }
        };
        if before.is_none() {
            let checked = server_changes::check_defaults(&placement, &info);
            checked.map_err(|e| bad_rule(name, e))?;
        }
        if let Placement::Sharded(s) = &placement {
            let auto = key::auto_increment(&info);
            // All ids of a new table will be ours.
            let ids = match before {
                None => auto.as_ref().map(|a| &*a.column),
                Some(before) => before.sequence_key(),
            };
            key::check_unique_keys(&info, &s.key, ids).map_err(|e| bad_rule(name, e))?;
        }
        Ok(Table {
            id: TableId(0),
            name: name.clone(),
            placement,
            auto_increment: key::auto_increment(&info),
            definition: info.into(),
        })
    }

    /// A table as a shard has it, seen with the account that may change structure: others may not see
    /// triggers.
    pub(super) async fn info_of(
        &mut self,
        name: &TableName,
        shard: ShardId,
    ) -> Result<TableDefinition, Stop> {
        let (class, fresh) = (self.client.class, self.worker.fresh.clone());
        let found = if let Some(manager) = self.manager_of(shard) {
            let mut conn = ServerConn::connect(&manager, class, fresh, 1).await?;
            read::table(&mut conn, name).await?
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

/// What a new table is to be.
pub(super) enum Wanted {
    /// This placement, as it is.
    Like(Placement),
    /// By a rule, once the columns are known.
    Rule(Rule),
}

impl Wanted {
    pub(super) fn spread(&self) -> Option<Spread> {
        match self {
            Wanted::Like(placement) => Spread::of(placement),
            Wanted::Rule(_) => Some(Spread::Parts),
        }
    }
}
