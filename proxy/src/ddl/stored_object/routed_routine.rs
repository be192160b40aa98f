//! CREATE, ALTER and DROP of the procedures and functions that the catalog has, which exist on every shard.
//!
//! The catalog first marks the routine as changing, which stops its calls. The statement then runs on the
//! default shard, and whatever that shard has afterwards is copied to the others and to the catalog.

use crate::ddl::job::shard_execution::CancelOn;
use crate::ddl::{DdlExecutor, send_ok};
use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::routine::{RoutineDefinition, RoutineId, StoredRoutine};
use catalog::{Capability, Catalog, Command, ShardId, TableName};
use errors::DdlError;
use router::analyze::program::{Program, is_called};
use router::analyze::routine::{RoutineObstacle, routing};
use router::analyze::table_references::referenced_tables;
use schema::routine::{RoutineSync, callees, lock, privileges_of};
use sql::cursor::Cursor;
use sql::{LexMode, ObjectName};
use wire::reply::OkPacket;

/// Returns the id of the statement's routine if the catalog has it or needs it. `is_local` is true if the
/// statement names only tables of the default shard.
pub(super) fn catalog_id(
    worker: &Worker,
    client: &ClientState,
    name: &ObjectName,
    is_local: bool,
    run: Run<'_>,
) -> Option<RoutineId> {
    let catalog = &**run.catalog;
    let text = run.text;
    let tokens = &run.lexed.tokens[..];
    let flavor = worker.flavor.get();
    let mode = client.settings.mode;
    let database = name.database.as_deref().or(client.database.name())?;
    let program = Program::new(text, tokens);
    let id = RoutineId::new(program.routine_kind()?.0, database, &name.name);
    let called = program.calls(Some(database), flavor, mode);
    // A resharding job may have searched for the routines of its tables already.
    let is_moving = catalog
        .check_not_resharding(&[TableName::new(database, "")])
        .is_err();
    let is_needed = !is_local
        || is_moving
        || program.has_dynamic_sql()
        || called.iter().any(|call| call.routine(catalog).is_some())
        || is_called(catalog, flavor, &id);
    let creates = Cursor::new(text, tokens, mode).is_word("CREATE");
    let is_routed = catalog.routines.contains_key(&id) || creates && is_needed;
    (is_routed && catalog.databases.contains_key(database)).then_some(id)
}

/// Runs the statement and updates all shards and the catalog.
pub(super) async fn run(
    session: &mut Session,
    name: &ObjectName,
    id: &RoutineId,
    default_shard: ShardId,
    run: Run<'_>,
) -> ExecResult {
    let mut executor = DdlExecutor::of(session);
    let shards = executor.worker.shared.directory.clone();
    let _lock = lock(&shards, run.catalog).await?;
    let start = run.cursor(executor.client);
    let known = executor.worker.catalog().routines.get(id).cloned();
    let keeps_existing = start.is_word("CREATE") && !start.is_word_at(1, "OR");
    let (ok, mut warnings) = if keeps_existing && known.is_some_and(|r| r.definition.is_some()) {
        executor.define_on(default_shard, name, run).await?
    } else {
        if start.is_word("CREATE") {
            executor.prepare_routine(id, default_shard, run).await?;
        }
        let changing = StoredRoutine {
            id: id.clone(),
            definition: None,
        };
        let epoch = executor
            .propose(Command::PutRoutines(vec![changing]))
            .await?
            .epoch;
        let defined = match executor.await_epoch(epoch, &[id.barrier_name()]).await {
            Ok(()) => executor.define_on(default_shard, name, run).await,
            Err(error) => Err(error),
        };
        let published = executor.publish_routine(id, default_shard).await;
        let defined = defined?;
        published?;
        defined
    };
    executor.warn_of_broken_routines(run);
    warnings.add(executor.notes);
    Ok(send_ok(session, ok, warnings, run))
}

impl DdlExecutor<'_> {
    async fn define_on(
        &mut self,
        shard: ShardId,
        name: &ObjectName,
        run: Run<'_>,
    ) -> Result<(OkPacket, Diagnostics), ExecError> {
        if let Some(manager) = self.management_login(shard) {
            return self.define(&manager, shard, name, run).await;
        }
        let sql = String::from_utf8_lossy(run.text);
        Ok(self.run_on(shard, &sql, CancelOn::Kill).await?)
    }

    /// Checks that the routine of a CREATE statement can be routed, and adds its callers and callees to the
    /// catalog.
    async fn prepare_routine(
        &mut self,
        id: &RoutineId,
        default_shard: ShardId,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let shards = self.worker.shared.directory.clone();
        let catalog = self.worker.catalog();
        let mut sync = RoutineSync::new(&shards, &catalog);
        let flavor = self.worker.flavor.get();
        let conn = sync.conn(default_shard).await?;
        let database_collation = conn.database_collation(&id.name.database).await?;
        let definer = self.with_definer(run)?.map(|(definer, _)| definer);
        let definer = definer.filter(|_| self.management_login(default_shard).is_some());
        let definition = RoutineDefinition {
            create: String::from_utf8_lossy(run.text).into_owned(),
            sql_mode: lexer_modes(self.client.settings.mode),
            database_collation: database_collation.unwrap_or_default(),
            privileges: definer.as_ref().map(privileges_of).unwrap_or_default(),
            ..RoutineDefinition::default()
        };
        let called = callees(id, &definition, flavor);
        sync.add_routines(default_shard, called).await?;
        let routine = StoredRoutine {
            id: id.clone(),
            definition: Some(definition),
        };
        let mut trial = Catalog::clone(&catalog);
        trial.put_routines(sync.routines().into_iter().chain([routine.clone()]));
        let needs_proxy = match routing(&trial, flavor, &routine) {
            Ok(found) => found.needs_proxy(),
            Err(_) if names_placeholder_view(&catalog, id, run) => true,
            Err(why) => return Err(why.refusal(id).into()),
        };
        for shard in catalog
            .shards_with(Capability::StoredObjects)
            .into_iter()
            .filter(|_| needs_proxy)
        {
            let callers = sync.callers(shard, id).await?;
            sync.add_dependents(shard, callers).await?;
        }
        check_blockers(&sync, id)?;
        self.install_routines(&mut sync).await
    }

    /// Installs the routines that were found, adds them to the catalog, and waits for their unrouted calls.
    /// The caller holds the routine lock.
    pub(super) async fn install_routines(
        &mut self,
        sync: &mut RoutineSync<'_>,
    ) -> Result<(), ExecError> {
        let routines = sync.routines();
        if routines.is_empty() {
            return Ok(());
        }
        sync.install().await?;
        let names: Vec<_> = routines.iter().map(|r| r.id.name.clone()).collect();
        let epoch = self.propose(Command::PutRoutines(routines)).await?.epoch;
        self.await_epoch(epoch, &names).await
    }

    /// Copies a routine, or its absence, from the default shard to the other shards and to the catalog.
    async fn publish_routine(
        &mut self,
        id: &RoutineId,
        default_shard: ShardId,
    ) -> Result<(), ExecError> {
        let shards = self.worker.shared.directory.clone();
        let catalog = self.worker.catalog();
        let mut sync = RoutineSync::new(&shards, &catalog);
        sync.add_routines(default_shard, vec![id.clone()]).await?;
        check_blockers(&sync, id)?;
        let routines = sync.routines();
        let command = if routines.is_empty() {
            sync.uninstall(id).await?;
            Command::DropRoutine(id.clone())
        } else {
            sync.install().await?;
            Command::PutRoutines(routines)
        };
        let epoch = self.propose(command).await?.epoch;
        self.await_propagation(epoch).await;
        Ok(())
    }

    /// Warns of each routine in the statement's databases that it has made impossible to call.
    pub(crate) fn warn_of_broken_routines(&mut self, run: Run<'_>) {
        let before = &self.initial_catalog;
        let now = self.worker.catalog();
        let flavor = self.worker.flavor.get();
        for (id, routine) in now.routines.iter() {
            if !run
                .plan
                .mentions
                .may_reference(&TableName::new(&id.name.database, ""))
            {
                continue;
            }
            let was_refused = || {
                before
                    .routines
                    .get(id)
                    .is_some_and(|r| routing(before, flavor, r).is_err())
            };
            match routing(&now, flavor, routine) {
                Ok(_) | Err(RoutineObstacle::Changing(_)) => {}
                Err(_) if was_refused() => {}
                Err(why) => {
                    let text = format!("the {id} can no longer be called: it {why}");
                    self.notes.add_warning(text);
                }
            }
        }
    }
}

/// Returns true if the statement names a view without tables. A dump creates such placeholders before its
/// routines, and the real views after them.
fn names_placeholder_view(catalog: &Catalog, id: &RoutineId, run: Run<'_>) -> bool {
    let names = referenced_tables(
        catalog,
        Some(&id.name.database),
        run.text,
        &run.lexed.tokens,
    );
    let mut queries = names
        .tables
        .iter()
        .filter_map(|t| t.definition.view.as_ref());
    queries.any(|query| !query.contains(" from "))
}

fn check_blockers(sync: &RoutineSync<'_>, id: &RoutineId) -> Result<(), DdlError> {
    if sync.blockers.is_empty() {
        return Ok(());
    }
    Err(DdlError::RoutineDependents {
        routine: id.to_string(),
        objects: sync.blockers.iter().collect(),
    })
}

/// The parts of the session's sql_mode that affect how a definition is parsed.
fn lexer_modes(mode: LexMode) -> String {
    let modes = [
        (mode.ansi_quotes, "ANSI_QUOTES"),
        (mode.no_backslash_escapes, "NO_BACKSLASH_ESCAPES"),
        (mode.pipes_as_concat, "PIPES_AS_CONCAT"),
        (mode.ignore_space, "IGNORE_SPACE"),
        (mode.oracle_grammar, "ORACLE"),
    ];
    Vec::from_iter(modes.iter().filter(|(is_set, _)| *is_set).map(|m| m.1)).join(",")
}
