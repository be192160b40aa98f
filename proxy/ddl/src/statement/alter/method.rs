//! Chooses how an ALTER TABLE runs, and runs it.

use super::effect::AlterEffect;
use super::inspection::{ShardTable, check_drift, probe_on, read_shards, sql_mode_on, try_on};
use super::{AlterRequest, rebuild};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::alter::{SequenceChange, TableAlteration};
use crate::plan::catalog_change::AlteredTableEntry;
use crate::plan::write_hold::related_tables;
use crate::plan::{SchemaPlan, Step};
use catalog::{Capability, SameName, ShardId, Table, TableDefinition};
use errors::{ClientError, DdlError};
use router::plan::ddl::alter_method::{AlterFacts, AlterMethod, ServerAlgorithm};
use schema::trial_copy::AlteredCopy;
use sql::ident::name_of;
use txn::undo::policy::is_set_up_ahead;

/// A table with this many bytes on one shard is large, however few rows it has.
const LARGE_BYTES: u64 = 64 << 20;
const NO_REBUILD_CLAUSES: &str =
    "a rebuild cannot add or drop foreign keys, partition the table, or use IGNORE or ORDER BY";

/// What the servers have said about a statement.
struct Findings {
    tables: Vec<ShardTable>,
    /// The server's algorithm, or why it is unknown and the table cannot be rebuilt online.
    algorithm: Result<ServerAlgorithm, String>,
    altered: Option<AlteredCopy>,
    /// The table is too large to be changed while statements are buffered, or the client wants no blocking.
    must_stay_online: bool,
}

/// How the shards apply a statement.
struct Choice {
    method: AlterMethod,
    /// Why the table is not rebuilt online, if writers are blocked for that reason.
    blocks_because: Option<String>,
}

impl AlterRequest<'_> {
    /// Returns true for a DROP INDEX statement that names no unique key.
    fn drops_plain_index(&self) -> bool {
        let text = self.text;
        let keys = &self.table.definition.unique_keys;
        let mut names = text.tokens.iter().filter_map(|t| name_of(text.text, *t));
        self.is_drop_index()
            // In another character set, the name would not compare equal.
            && text.text.is_ascii()
            && !names.any(|name| keys.iter().any(|key| key.name.is_name(&name)))
    }

    /// Returns true for CREATE INDEX without UNIQUE, whose effect is known without a trial run.
    fn creates_plain_index(&self) -> bool {
        self.text.cursor().eat_all(&["CREATE", "INDEX"])
    }
}

pub(super) async fn run(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    reservation: Reservation,
) -> DdlResult {
    let catalog = &reservation.catalog;
    let shards = &reservation.scope.shards;
    let first = *shards.first().ok_or_else(router::plan::no_shards)?;
    // Only the new definition shows whether routing still works, and the copy that yields it has another
    // name.
    if request.qualifies_sharding_key() {
        let why = "its column is written with the table's name".to_string();
        return Err(sharding_key_error(request, why).into());
    }
    let findings = inspect(cx, request, shards).await?;
    let checks_keys = cx.requester.checks_foreign_keys;
    let new = findings
        .altered
        .as_ref()
        .map(|altered| request.entry_for(catalog, altered.definition.clone()));
    let mut effect = match &new {
        Some(new) => {
            request.effect_of(catalog, new, &sql_mode_on(cx, first).await?, checks_keys)?
        }
        None => request.effect_at_worst(checks_keys),
    };
    if shards.len() < 2 {
        effect.rows.changes_routing = false;
    }
    let keeps_undo_logs = keeps_undo_logs(request, &findings, catalog);
    // MariaDB stores a long unique key in a hidden column.
    let has_hash = findings
        .altered
        .as_ref()
        .map(|altered| altered.create.contains("USING HASH"));
    let keeps_rows = request.clauses.only_adds_indexes
        && !(request.text.has_word("UNIQUE") && has_hash != Some(false));
    let choice = match (&findings.algorithm, &findings.altered) {
        (Ok(algorithm), Some(altered)) => {
            let holds_writes = catalog.is_streaming() && !keeps_rows || effect.rows.changes_routing;
            // A server that changes no row finds none that does not fit, except for an implicit default.
            effect.rows.may_not_fit &=
                *algorithm != ServerAlgorithm::Instant || request.text.has_word("NOT");
            let facts = AlterFacts {
                algorithm: algorithm_for_writers(request, *algorithm, holds_writes),
                may_diverge: shards.len() > 1
                    && (effect.rows.may_not_fit || effect.rows.may_collide),
                outdates_undo_logs: is_set_up_ahead(catalog, cx.flavor()) && !keeps_undo_logs,
                must_stay_online: findings.must_stay_online || effect.moves_rows,
            };
            if facts.method() != AlterMethod::Rebuild && !effect.moves_rows {
                Choice::of(facts.method())
            } else {
                match rebuild::plan(cx, request, altered, effect.moves_rows).await? {
                    Ok(job) => {
                        return rebuild::run(cx, request, job, effect.moves_rows, reservation)
                            .await;
                    }
                    Err(why) => fall_back(request, effect, facts, why)?,
                }
            }
        }
        (algorithm, _) => without_probe(
            request,
            &findings,
            effect,
            algorithm.clone().err().unwrap_or_default(),
        )?,
    };
    let definitions = restorable_definitions(request, &findings, catalog);
    if definitions.is_none() {
        check_drift(cx, request, &findings.tables).await?;
    }
    let alteration = TableAlteration {
        definitions,
        method: choice.method,
        keeps_undo_logs,
        keeps_rows,
        ..alteration_of(request, effect)
    };
    let plan = reservation
        .planner()
        .alter_table(reservation.scope.clone(), &alteration);
    if cx.requester.is_dry_run {
        explain(cx, &choice, &findings, &plan);
    }
    reservation.run(cx, request.sent, &plan).await?;
    if let Some(why) = choice.blocks_because {
        let table = request.table.name.to_string();
        cx.report().warn(DdlError::AlterWasBlocking { table, why });
    }
    Ok(())
}

async fn inspect(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
    shards: &[ShardId],
) -> DdlResult<Findings> {
    let catalog = cx.catalog();
    let table = request.table;
    let first = *shards.first().ok_or_else(router::plan::no_shards)?;
    let mut findings = Findings {
        tables: Vec::new(),
        algorithm: Err(
            "the session holds table locks, or a shard has no management account".to_string(),
        ),
        altered: None,
        must_stay_online: true,
    };
    // Another connection would wait for the session's own locks.
    if cx.requester.is_under_locks {
        // No other connection can validate the change first, and it must not end up partially applied.
        let needs_validation = request.depends_on_rows() || !request.new_keys.is_empty();
        if request.names_global_key() || shards.len() > 1 && needs_validation {
            return Err(DdlError::DdlUnderLockTables.into());
        }
        return Ok(findings);
    }
    findings.tables = read_shards(cx, request, shards).await?;
    let rows_min = catalog.integer_setting("online_ddl_rows_min");
    let mut sizes = findings.tables.iter().flat_map(|table| &table.size);
    findings.must_stay_online = request.clauses.lock == Some("NONE")
        || cx.requester.postpones_cutover
        || sizes.any(|size| size.rows >= rows_min || size.bytes >= LARGE_BYTES);
    let is_adapted = !catalog.placement_has(&table.placement, Capability::NativeSql);
    let needs_definition = request.needs_definition() || is_adapted && !request.is_drop_index();
    let is_wanted = findings.must_stay_online
        || needs_definition
        // A server rejects the algorithm before it looks at rows, and a validation uses any.
        || request.clauses.algorithm.is_some() && shards.len() > 1 && request.depends_on_rows()
        || is_set_up_ahead(&catalog, cx.flavor()) && !request.creates_plain_index();
    if !request.clauses.fits_empty_copy {
        findings.algorithm = Err(NO_REBUILD_CLAUSES.to_string());
    } else if !cx.report().changed.is_empty() {
        findings.algorithm = Err("it has already changed another table".to_string());
    } else if is_wanted && cx.management_login(first).is_some() {
        let probed = probe_on(cx, request, first).await?;
        findings.algorithm = probed
            .as_ref()
            .map(|probed| probed.algorithm)
            .map_err(String::clone);
        findings.altered = probed.ok().map(|probed| probed.altered);
    }
    if needs_definition && findings.altered.is_none() {
        findings.altered = Some(try_on(cx, request, first).await?);
    }
    if let Some(altered) = findings.altered.as_ref().filter(|_| is_adapted) {
        // The adapter must be able to hold the new definition.
        schema::adapted_definition(&table.name, &altered.create).map_err(ClientError::from)?;
    }
    Ok(findings)
}

/// Returns a definition without the column defaults that undo triggers do not depend on: all but an ENUM's.
fn without_defaults(definition: &TableDefinition) -> TableDefinition {
    let mut definition = definition.clone();
    for column in definition
        .columns
        .iter_mut()
        .filter(|column| column.base_type() != "enum")
    {
        column.default = None;
    }
    definition
}

fn has_foreign_keys(catalog: &catalog::Catalog, table: &Table) -> bool {
    !table.definition.foreign_keys.is_empty() || !related_tables(catalog, table).is_empty()
}

fn keeps_undo_logs(
    request: AlterRequest<'_>,
    findings: &Findings,
    catalog: &catalog::Catalog,
) -> bool {
    match (&findings.algorithm, &findings.altered) {
        (Ok(_), Some(altered)) => {
            without_defaults(&altered.definition) == without_defaults(&request.table.definition)
        }
        _ => {
            request.text.toggles_keys()
                || request.creates_plain_index()
                || request.drops_plain_index() && !has_foreign_keys(catalog, request.table)
        }
    }
}

/// Counts a long change in place as blocking if writes are held until its end.
fn algorithm_for_writers(
    request: AlterRequest<'_>,
    algorithm: ServerAlgorithm,
    holds_writes: bool,
) -> ServerAlgorithm {
    match algorithm {
        ServerAlgorithm::InPlace if holds_writes && !request.clauses.only_drops_indexes => {
            ServerAlgorithm::Blocking
        }
        _ => algorithm,
    }
}

/// Returns each shard's definition if a rollback can and should restore its indexes from that.
fn restorable_definitions(
    request: AlterRequest<'_>,
    findings: &Findings,
    catalog: &catalog::Catalog,
) -> Option<Vec<(ShardId, String)>> {
    // The index of a foreign key would come back as an explicit one, which validating a small table avoids.
    let leaves_trace = has_foreign_keys(catalog, request.table) && !findings.must_stay_online;
    let is_restorable =
        request.clauses.only_adds_indexes && !request.text.has_any_word(&["IGNORE", "KEYS"]);
    let definitions = findings
        .tables
        .iter()
        .map(|table| (table.shard, table.create.clone()));
    (is_restorable && !leaves_trace && findings.tables.len() > 1).then(|| definitions.collect())
}

impl Choice {
    fn of(method: AlterMethod) -> Self {
        Self {
            method,
            blocks_because: None,
        }
    }
}

fn sharding_key_error(request: AlterRequest<'_>, why: String) -> DdlError {
    let table = request.table.name.to_string();
    DdlError::AlterShardingKey { table, why }
}

/// Chooses for a statement whose algorithm is unknown for the reason `why`.
fn without_probe(
    request: AlterRequest<'_>,
    findings: &Findings,
    effect: AlterEffect,
    why: String,
) -> DdlResult<Choice> {
    if effect.moves_rows {
        return Err(sharding_key_error(request, why).into());
    }
    if !findings.must_stay_online {
        return Ok(Choice::of(AlterMethod::Small));
    }
    let rows = effect.rows;
    let is_validated =
        findings.tables.len() > 1 && !request.clauses.only_adds_indexes && rows.may_not_fit;
    let advice = "the server validates a new foreign key by copying the table; \
                  foreign_key_checks = 0 skips that";
    Ok(Choice {
        method: AlterMethod::Direct,
        blocks_because: if rows.may_be_orphaned {
            Some(advice.to_string())
        } else {
            is_validated.then_some(why)
        },
    })
}

/// Chooses for a statement that cannot run as an online rebuild for the reason `why`.
fn fall_back(
    request: AlterRequest<'_>,
    effect: AlterEffect,
    facts: AlterFacts,
    why: String,
) -> DdlResult<Choice> {
    if effect.moves_rows {
        return Err(sharding_key_error(request, why).into());
    }
    let lock = request.clauses.lock;
    let is_validated = facts.may_diverge && !request.clauses.only_adds_indexes;
    let is_blocking = facts.algorithm == ServerAlgorithm::Blocking || is_validated;
    if is_blocking && lock == Some("NONE") {
        let table = request.table.name.to_string();
        return Err(DdlError::LockNoneUnsupported { table, why }.into());
    }
    let was_asked_for = matches!(lock, Some("SHARED" | "EXCLUSIVE"));
    Ok(Choice {
        method: AlterMethod::Direct,
        blocks_because: ((is_blocking || facts.outdates_undo_logs) && !was_asked_for)
            .then_some(why),
    })
}

/// Returns what the planner must know, as far as it follows from the statement and its effect.
fn alteration_of(request: AlterRequest<'_>, effect: AlterEffect) -> TableAlteration<'_> {
    let text = request.text;
    let indexes = request.table.options.global_indexes.iter();
    let outdated = indexes.filter(|index| request.altered().is_outdated(index));
    TableAlteration {
        table: request.table,
        entry: AlteredTableEntry {
            sql: text.sql(),
            foreign_keys: request.foreign_keys.cloned(),
        },
        streamed: request.clauses.with_default_options(text.text),
        method: AlterMethod::Direct,
        lock_wait_s: request.clauses.wait_s,
        definitions: None,
        rows: effect.rows,
        new_parents: request
            .new_keys
            .iter()
            .map(|key| key.table.clone())
            .collect(),
        new_ids: request.new_ids(),
        adds_id: request.adds_id(),
        outdated_indexes: outdated.map(|index| index.table.clone()).collect(),
        sequence: match (
            text.has_word("AUTO_INCREMENT") || request.adds_id(),
            text.sets_next_id(),
        ) {
            (_, true) => SequenceChange::MayLower,
            (true, _) => SequenceChange::MayRaise,
            _ => SequenceChange::None,
        },
        resend: effect.resend,
        keeps_undo_logs: false,
        keeps_rows: false,
    }
}

fn explain(cx: &DdlContext<'_>, choice: &Choice, findings: &Findings, plan: &SchemaPlan) {
    let mut report = cx.report();
    let (method, blocked) = match choice.method {
        AlterMethod::Instant => ("instant", "for a moment"),
        AlterMethod::InPlace => ("in place", "for a moment"),
        AlterMethod::Small => ("on a small table", "until the change is complete"),
        AlterMethod::Direct | AlterMethod::Rebuild => {
            ("the servers' own", "as the servers block them")
        }
    };
    report.explain("method", method);
    let is_copied = |shard: ShardId| {
        plan.steps.iter().any(|step| match step {
            Step::Validate(rows) => {
                rows.proves_keys || rows.copies_rows && rows.shards.contains(&shard)
            }
            _ => false,
        })
    };
    let copied = findings
        .tables
        .iter()
        .filter(|table| is_copied(table.shard));
    let rows: u64 = copied
        .flat_map(|table| &table.size)
        .map(|size| size.rows)
        .sum();
    report.explain("rows to copy", rows);
    match &choice.blocks_because {
        Some(why) => report.explain(
            "blocks writes",
            format!("until the change is complete: {why}"),
        ),
        None => report.explain("blocks writes", blocked),
    }
}
