//! The foreign keys of new and altered tables. Parent and child rows must be on the same shard unless a key
//! is declared NOT ENFORCED, and no referential action may change a sharding key.

use crate::ddl::DdlExecutor;
use crate::ddl::planned_keys::PlannedKeys;
use crate::exec::Run;
use crate::session::ExecError;
use crate::session::settings::is_on;
use catalog::definition::ForeignKey;
use catalog::{Command, Placement, Rejected, Reshard, Table, TableName};
use errors::{ClientError, DdlError};
use meta_client::MetaError;
use router::Refusal;
use schema::foreign_key::{KeyDecision, KeyLocality, RowCheck, decide, locality, refusal};
use schema::foreign_key_ddl::{KeyPlan, KeyStatement};
use schema::foreign_key_text::{add_parent_key, indexes_of, redeclare};
use schema::side_effects;
use sql::cursor::Cursor;
use sql::ddl::{AlterAction, ConstraintClauses, Ddl, DeclaredIndex, ForeignKeyClause};
use sql::shard_by::Rule;
use sql::splice::Splices;
use sql::{Lexed, ObjectName};

/// What becomes of existing foreign keys that reference the name of a new table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForwardReferences {
    /// They may cross shards if the declarations allow it; the caller resolves them afterwards.
    ResolvedLater,
    /// They are refused if they cross shards.
    MustBeLocal,
}

impl DdlExecutor<'_> {
    /// Plans the keys of CREATE TABLE and prepares their parents. Returns the changes to the statement. See
    /// [`KeyStatement::create`] for the arguments.
    pub(crate) async fn plan_new_foreign_keys(
        &mut self,
        name: &TableName,
        placement: Option<&Placement>,
        rules: &[Rule],
        run: Run<'_>,
    ) -> Result<Splices, ExecError> {
        let create = |statement: &KeyStatement<'_>| statement.create(name, placement, rules);
        let plan = self.plan_keys(name, run, create)?;
        self.add_parent_keys(&plan, run).await?;
        let splices = plan.splices.clone();
        self.planned_keys = Some(PlannedKeys {
            table: name.clone(),
            plan,
            rewritten: None,
        });
        Ok(splices)
    }

    /// Runs ALTER TABLE with the declarations applied to its foreign keys.
    pub(crate) async fn alter_with_foreign_keys(
        &mut self,
        table: &ObjectName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        let renames_table = actions
            .iter()
            .any(|a| matches!(a, AlterAction::RenameTo(_)));
        // During an index build, the catalog already has the statement's keys.
        if renames_table || self.resumes_index_build(&name, run) {
            return Box::pin(self.alter_table(table, actions, run)).await;
        }
        let mut plan = self.plan_keys(&name, run, |statement| statement.alter(&entry, &[]))?;
        if !plan.splices.is_empty() {
            let indexes = self.common_indexes(&entry).await;
            plan = self.plan_keys(&name, run, |statement| statement.alter(&entry, &indexes))?;
        }
        for key in &plan.enforced {
            self.check_actions(&entry, key)?;
        }
        self.add_parent_keys(&plan, run).await?;
        let sql = plan.splices.clone().apply(run.text);
        let [sql, sent] =
            [&sql[..], run.text].map(|text| String::from_utf8_lossy(text).into_owned());
        let is_changed = sql != sent;
        let renames = plan.renames.clone();
        self.planned_keys = Some(PlannedKeys {
            table: name.clone(),
            plan,
            rewritten: Some((sql.clone(), sent)),
        });
        let parsed = is_changed.then(|| self.parse_alter(&sql)).transpose()?;
        let text = sql.as_bytes();
        let (actions, run) = match &parsed {
            Some((lexed, actions)) => (&actions[..], Run { text, lexed, ..run }),
            None => (actions, run),
        };
        Box::pin(self.alter_table(table, actions, run)).await?;
        let catalog = self.worker.catalog();
        if !renames.is_empty() && catalog.unenforced_keys().any(|(_, key)| key.table == name) {
            let command = Command::RenameReferencedColumns {
                table: name,
                renames,
            };
            let epoch = self.propose(command).await?.epoch;
            self.await_propagation(epoch).await;
        }
        Ok(())
    }

    /// Records the statement's keys that are not enforced in the new catalog entry of its table.
    pub(crate) fn record_foreign_keys(&self, table: &mut Table) {
        if let Some(planned) = self.planned_keys.as_ref().filter(|p| p.table == table.name) {
            planned.plan.apply(table);
        }
    }

    fn plan_keys(
        &self,
        name: &TableName,
        run: Run<'_>,
        plan: impl Fn(&KeyStatement<'_>) -> Result<KeyPlan, DdlError>,
    ) -> Result<KeyPlan, ExecError> {
        let cursor = run.cursor(self.client);
        let catalog = self.worker.catalog();
        let clauses = ConstraintClauses::of(cursor);
        for added in &clauses.added {
            self.check_parent(name, &added.clause)?;
        }
        Ok(plan(&KeyStatement {
            catalog: &catalog,
            cursor,
            clauses: &clauses,
            database: self.client.database.name(),
            mariadb: self.worker.flavor.get().mariadb,
        })?)
    }

    /// Returns the indexes that a table has on all shards. An interrupted attempt may have added some.
    async fn common_indexes(&self, table: &Table) -> Vec<DeclaredIndex> {
        let mut common: Option<Vec<DeclaredIndex>> = None;
        for shard in self.shards_of(table) {
            let create = self.definition_on(shard, &table.name).await;
            // The job reports a shard that does not respond.
            if let Some((own, _)) = create.as_deref().and_then(indexes_of) {
                let common = common.get_or_insert_with(|| own.clone());
                common.retain(|index| own.contains(index));
            }
        }
        common.unwrap_or_default()
    }

    async fn add_parent_keys(&mut self, plan: &KeyPlan, run: Run<'_>) -> Result<(), ExecError> {
        for (parent, key) in &plan.parent_keys {
            self.alter_other_table(parent, &add_parent_key(parent, key), run)
                .await?;
        }
        Ok(())
    }

    fn parse_alter(&self, sql: &str) -> Result<(Lexed, Vec<AlterAction>), ExecError> {
        let text = sql.as_bytes();
        let mode = self.client.settings.mode;
        let lexed = Lexed::new(text, mode, self.worker.flavor.get()).map_err(Refusal::syntax)?;
        let actions = match sql::ddl::parse(Cursor::new(text, &lexed.tokens, mode)) {
            Some(Ok(Ddl::AlterTable { actions, .. })) => actions,
            _ => Vec::new(),
        };
        Ok((lexed, actions))
    }

    /// Runs an ALTER TABLE that the client's statement entails, as a job of its own with the user's
    /// privileges.
    async fn alter_other_table(
        &mut self,
        table: &TableName,
        sql: &str,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (lexed, actions) = self.parse_alter(sql)?;
        let database = Some(table.database.clone());
        let name = table.table.clone();
        let table = ObjectName { database, name };
        let origin = self.client.ddl.origin.clone();
        let ok = self.ok.clone();
        if let Some(own) = &mut self.client.ddl.origin {
            own.statement = Some(sql.to_string());
        }
        let text = sql.as_bytes();
        let lexed = &lexed;
        let run = Run { text, lexed, ..run };
        let done = Box::pin(self.alter_with_foreign_keys(&table, &actions, run)).await;
        self.client.ddl.origin = origin;
        self.client.ddl.keeps_rows = false;
        self.ok = ok;
        done
    }

    /// Checks that a key's parent exists and is not being moved. It may be missing if `foreign_key_checks` is
    /// off: dumps create tables in name order, so the key is checked when the parent is created.
    fn check_parent(&self, name: &TableName, key: &ForeignKeyClause) -> Result<(), ExecError> {
        let database = key.table.database.as_ref().unwrap_or(&name.database);
        let parent = TableName::new(database, &key.table.name);
        let catalog = self.worker.catalog();
        // After the cutover, the key would still reference the retired table.
        let moves_parent = |r: &Reshard| {
            let mut tables = r.spec.tables.iter();
            tables.any(|t| t.name == parent && t.is_copied())
        };
        if let Some((id, r)) = catalog.reshards.iter().find(|(_, r)| moves_parent(r)) {
            let object = parent.to_string();
            let text = r.spec.text.clone();
            return Err(MetaError::from(Rejected::Resharding(id.0, object, text)).into());
        }
        let checks = self.client.settings.all.get("foreign_key_checks");
        if parent != *name && self.find(&parent).is_none() && checks.is_none_or(is_on) {
            return Err(ClientError::no_such_table(&parent.database, &parent.table).into());
        }
        Ok(())
    }

    /// Checks a new table's own foreign keys, and the existing keys that reference its name.
    pub(crate) fn check_references(
        &self,
        table: &Table,
        forward: ForwardReferences,
    ) -> Result<(), ExecError> {
        let resolves = forward == ForwardReferences::ResolvedLater;
        let mut catalog = (*self.worker.catalog()).clone();
        catalog.insert_table(table.clone());
        let keys = table.definition.foreign_keys.iter();
        for key in keys.filter(|key| catalog.tables.contains_key(&key.table)) {
            match locality(&catalog, table, key) {
                KeyLocality::Local => self.check_actions(table, key)?,
                other => return Err(refusal(&table.name, key, &other).into()),
            }
        }
        for child in catalog.tables.values().filter(|t| t.name != table.name) {
            let keys = child.definition.foreign_keys.iter();
            for key in keys.filter(|key| key.table == table.name) {
                let found = locality(&catalog, child, key);
                if found != KeyLocality::Local
                    && !(resolves && decide(&catalog, child, key, RowCheck::NoRows).is_ok())
                {
                    return Err(refusal(&child.name, key, &found).into());
                }
            }
        }
        Ok(())
    }

    /// Applies the declarations to the keys that were created before their parent, the new table `parent`.
    pub(crate) async fn resolve_forward_references(
        &mut self,
        parent: &TableName,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let mut statements = Vec::new();
        for child in catalog.tables.values() {
            let keys = child.definition.foreign_keys.iter();
            for key in keys.filter(|key| key.table == *parent) {
                if locality(&catalog, child, key) != KeyLocality::Local {
                    let stays_enforced =
                        decide(&catalog, child, key, RowCheck::NoRows)? != KeyDecision::NotEnforced;
                    let steps = redeclare(&child.name, key, stays_enforced).into_iter();
                    statements.extend(steps.map(|sql| (&child.name, sql)));
                }
            }
        }
        if statements.is_empty() {
            return Ok(());
        }
        // The parent is still empty.
        let mut unchecked = (*self.client.settings.all).clone();
        unchecked.set("foreign_key_checks", "0");
        let unchecked = self.worker.intern(unchecked);
        let settings = std::mem::replace(&mut self.client.settings.all, unchecked);
        let mut done = Ok(());
        for (child, sql) in &statements {
            if done.is_ok() {
                done = self.alter_other_table(child, sql, run).await;
            }
        }
        self.client.settings.all = settings;
        done
    }

    /// Refuses a referential action that would change the sharding key of `table`.
    fn check_actions(&self, table: &Table, key: &ForeignKey) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let has_parent = key.table == table.name || catalog.tables.contains_key(&key.table);
        if let Some(sharding) = table.sharding().filter(|_| has_parent) {
            let checked = side_effects::check_foreign_key(&catalog, &table.name, sharding, key);
            let table = table.name.to_string();
            checked.map_err(|why| DdlError::CascadeChangesKey { table, why })?;
        }
        Ok(())
    }
}
