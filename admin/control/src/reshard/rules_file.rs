//! Applies a rules file to a database: one resharding job for the existing tables, and declarations for the
//! rest.

mod parser;

pub(crate) use parser::RulesFile;

use super::{ReshardParams, ReshardPlan, examine, submit_jobs};
use crate::Cluster;
use crate::refusal::refused;
use admin_types::reshard::TableRule;
use catalog::global_index::is_index_table;
use catalog::{Catalog, ChangeResult, Command, PendingRule, Placement, SameName, Table, TableName};
use meta_client::MetaError;
use schema::foreign_key::declared_rule;
use schema::rule;
use sql::ObjectName;
use sql::shard_by::{Rule, ShardBy};

/// Number of tables that a note or a job's description names.
const NAMES_MAX: usize = 10;

/// Plans or starts what the rules file `text` says about `database`.
pub(crate) async fn start(
    cluster: &Cluster,
    database: &str,
    text: &str,
    mut request: ReshardParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    let catalog = cluster.catalog();
    let file = parse(cluster, database, text)?;
    let plan = evaluate(cluster, &catalog, &file, &mut request).await?;
    if !plan.obstacles.is_empty() {
        return Err(listed("the rules cannot be applied", &plan.obstacles));
    }
    submit_jobs(cluster, &request, &catalog, plan).await
}

/// Parses a rules file. The error lists every wrong line.
pub(crate) fn parse(cluster: &Cluster, database: &str, text: &str) -> Result<RulesFile, MetaError> {
    let file = RulesFile::parse(text, database, cluster.flavor());
    file.map_err(|errors| listed("the rules file has errors", &errors))
}

fn listed(heading: &str, items: &[String]) -> MetaError {
    refused(format!("{heading}:\n  - {}", items.join("\n  - ")))
}

/// Finds what applying `file` would do, and all that prevents it. Sets the rules of `request`.
pub(crate) async fn evaluate(
    cluster: &Cluster,
    catalog: &Catalog,
    file: &RulesFile,
    request: &mut ReshardParams,
) -> Result<ReshardPlan, MetaError> {
    let (declarations, mut obstacles) = declarations(catalog, file);
    let mut declared = catalog.clone();
    for command in &declarations {
        declared = declared.apply(command)?;
    }
    request.rules = rules_to_apply(catalog, file);
    let mut plan = examine(cluster, &declared, request).await?;
    let later = plan.outcome(&declared);
    if plan.obstacles.is_empty() {
        obstacles.extend(conflicts(&later, file));
    }
    for job in &mut plan.jobs {
        let changed = job.tables.iter().filter(|one| one.changes_rule());
        let tables = name_list(changed.map(|one| &one.name.table));
        job.text = format!("rules file for {}: {tables}", file.database);
    }
    let notes = notes(catalog, &later, file, &plan);
    plan.notes.splice(..0, notes);
    plan.obstacles.splice(..0, obstacles);
    Ok(ReshardPlan {
        declarations,
        ..plan
    })
}

/// Returns the commands that declare what the catalog lacks, and the obstacles to them.
fn declarations(catalog: &Catalog, file: &RulesFile) -> (Vec<Command>, Vec<String>) {
    let mut commands = Vec::new();
    let mut obstacles = Vec::new();
    let default = file
        .foreign_key_default
        .map(|mode| ("", declared_rule(&[], mode)));
    let keys = file.foreign_keys.iter();
    let keys = keys.map(|(table, key)| (table.as_str(), declared_rule(&key.columns, key.mode)));
    for (table, rule) in default.into_iter().chain(keys) {
        let object = TableName::new(&file.database, table);
        let known = catalog.foreign_key_rules.get(&object);
        if known.is_none_or(|rules| !rules.contains(&rule)) {
            let rules = vec![rule];
            commands.push(Command::DeclareForeignKeys { object, rules });
        }
    }
    for one in &file.rules {
        let table = TableName::new(&file.database, &one.table);
        let rule = PendingRule {
            clause: one.rule.to_string(),
        };
        if catalog.tables.contains_key(&table) || catalog.rules.get(&table) == Some(&rule) {
            continue;
        }
        match rule::check_shard_names(catalog, &one.rule.by) {
            Ok(()) => commands.push(Command::PutRule { table, rule }),
            Err(why) => obstacles.push(format!("{table}: {why}")),
        }
    }
    (commands, obstacles)
}

/// Returns the rules of the existing tables, each after the rule of the table that its WITH names.
fn rules_to_apply(catalog: &Catalog, file: &RulesFile) -> Vec<(Rule, TableRule)> {
    let mut out = Vec::new();
    for one in file.in_dependency_order() {
        let Some(table) = catalog.table(&file.database, &one.table) else {
            continue;
        };
        let mut rule = one.rule.clone();
        if rule.with.is_none() && table.sharding().is_some() && is_placed_by(catalog, table, &rule)
        {
            // The table keeps its hash slots, even if they were rebalanced.
            rule.with = Some(ObjectName {
                database: None,
                name: one.table.clone(),
            });
        }
        let table = table.name.to_string();
        let clause = one.rule.to_string();
        out.push((rule, TableRule { table, clause }));
    }
    out
}

/// True if the rows of a table are where a HASH, RANGE or LIST rule puts them. A hash rule without WITH says
/// only which shards have rows.
fn is_placed_by(catalog: &Catalog, table: &Table, rule: &Rule) -> bool {
    let wanted = rule::placement(catalog, Some(&table.name.database), rule, &table.definition);
    let (Some(now), Ok(Placement::Sharded(wanted))) = (table.sharding(), wanted) else {
        return false;
    };
    let mut pairs = now.key.iter().zip(&wanted.key);
    let is_any_hash = matches!(rule.by, ShardBy::Hash { .. }) && rule.with.is_none();
    now.key.len() == wanted.key.len()
        && pairs.all(|(a, b)| a.name.is_name(&b.name))
        && now.group.kind() == wanted.group.kind()
        && (now.is_placed_like(&wanted) || is_any_hash && now.shards() == wanted.shards())
}

/// Finds the rules that a later rule has undone by moving their table group.
fn conflicts(later: &Catalog, file: &RulesFile) -> Vec<String> {
    let conflict = |one: &parser::FileRule| {
        let table = later.table(&file.database, &one.table)?;
        let is_undone = table.sharding().is_some() && !is_placed_by(later, table, &one.rule);
        is_undone.then(|| {
            format!(
                "line {}: another rule moves the table group of {} elsewhere: give the tables of a group the \
                 same shards, or use WITH",
                one.line, table.name
            )
        })
    };
    file.rules.iter().filter_map(conflict).collect()
}

/// Describes the tables that the job leaves alone.
fn notes(catalog: &Catalog, later: &Catalog, file: &RulesFile, plan: &ReshardPlan) -> Vec<String> {
    let database = &file.database;
    let moves = plan.jobs.iter().flat_map(|job| &job.tables);
    let changed = Vec::from_iter(moves.filter(|one| one.changes_rule()).map(|one| &one.name));
    let named = file.rules.iter().map(|one| &one.table);
    let (existing, missing): (Vec<_>, Vec<_>) =
        named.partition(|t| catalog.table(database, t).is_some());
    let is_skipped = |t: &&String| {
        plan.obstacles.is_empty() && !changed.contains(&&TableName::new(database, *t))
    };
    let tables = later
        .tables
        .values()
        .filter(|t| t.name.database == *database);
    let tables = tables.filter(|t| !t.is_view() && !is_index_table(&t.name.table));
    let (external, others): (Vec<_>, Vec<_>) = tables
        .filter(|t| !existing.contains(&&t.name.table) && !changed.contains(&&t.name))
        .partition(|t| later.external_server_of(&t.placement).is_some());
    let lists = [
        (
            "already placed as the file says",
            name_list(existing.iter().copied().filter(is_skipped)),
        ),
        (
            "not in the catalog, so their rules apply when they are created",
            name_list(missing),
        ),
        (
            "not in the file, and left as they are",
            name_list(others.iter().map(|t| &t.name.table)),
        ),
        (
            "not in the file, and left on an external server, where no proxy serves them",
            name_list(external.iter().map(|t| &t.name.table)),
        ),
    ];
    let lists = lists.into_iter().filter(|(_, tables)| !tables.is_empty());
    lists
        .map(|(what, tables)| format!("{what}: {tables}"))
        .collect()
}

fn name_list<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let names = Vec::from_iter(names.into_iter().map(String::as_str));
    let (shown, more) = names.split_at(names.len().min(NAMES_MAX));
    if more.is_empty() {
        shown.join(", ")
    } else {
        format!("{} and {} more", shown.join(", "), more.len())
    }
}
