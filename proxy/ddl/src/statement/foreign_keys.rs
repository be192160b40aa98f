//! The foreign keys of new and altered tables. Parent and child rows must be on the same shard unless a key
//! is declared NOT ENFORCED, and no referential action may change a sharding key.

use super::alter;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::text::{DdlText, ParsedDdl};
use catalog::definition::ForeignKey;
use catalog::{Rejected, Reshard, Table, TableName};
use errors::{ClientError, DdlError};
use schema::foreign_key::{KeyDecision, KeyLocality, RowCheck, decide, locality, refusal};
use schema::foreign_key_ddl::{KeyPlan, KeyStatement};
use schema::foreign_key_text::{add_parent_key, indexes_of, redeclare};
use schema::side_effects;
use sql::ddl::{ConstraintClauses, DeclaredIndex, ForeignKeyClause};

/// What becomes of existing foreign keys that reference the name of a new table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForwardReferences {
    /// They may cross shards if the declarations allow it; the caller resolves them afterwards.
    ResolvedLater,
    /// They are refused if they cross shards.
    MustBeLocal,
}

/// Checks the parents that a statement on table `name` references, and plans its keys.
pub(super) fn plan_keys(
    cx: &DdlContext<'_>,
    name: &TableName,
    text: DdlText<'_>,
    plan: impl Fn(&KeyStatement<'_>) -> Result<KeyPlan, DdlError>,
) -> DdlResult<KeyPlan> {
    let cursor = text.cursor();
    let clauses = ConstraintClauses::of(cursor);
    for added in &clauses.added {
        check_parent(cx, name, &added.clause)?;
    }
    Ok(plan(&KeyStatement {
        catalog: &cx.catalog(),
        cursor,
        clauses: &clauses,
        database: cx.database(),
        mariadb: cx.flavor().mariadb,
    })?)
}

/// Plans the keys of ALTER TABLE, and prepares their parents.
pub(super) async fn plan_altered_keys(
    cx: &DdlContext<'_>,
    table: &Table,
    text: DdlText<'_>,
) -> DdlResult<KeyPlan> {
    let mut plan = plan_keys(cx, &table.name, text, |statement| {
        statement.alter(table, &[])
    })?;
    if !plan.splices.is_empty() {
        let indexes = indexes_on_shard(cx, table).await?;
        plan = plan_keys(cx, &table.name, text, |statement| {
            statement.alter(table, &indexes)
        })?;
    }
    for key in &plan.enforced {
        check_actions(cx, table, key)?;
    }
    add_parent_keys(cx, &plan).await?;
    Ok(plan)
}

async fn indexes_on_shard(cx: &DdlContext<'_>, table: &Table) -> DdlResult<Vec<DeclaredIndex>> {
    let shard = *cx
        .shards_of(table)
        .first()
        .ok_or_else(router::plan::no_shards)?;
    let create = cx.show_create(shard, &table.name).await?;
    Ok(indexes_of(&create)
        .map(|(indexes, _)| indexes)
        .unwrap_or_default())
}

/// Gives the parents the unique keys that the plan needs. They stay if the statement then fails.
pub(super) async fn add_parent_keys(cx: &DdlContext<'_>, plan: &KeyPlan) -> DdlResult {
    for (parent, key) in &plan.parent_keys {
        alter_other_table(cx, &add_parent_key(parent, key)).await?;
    }
    Ok(())
}

/// Runs an ALTER TABLE that the client's statement entails, as a job of its own with the user's privileges.
async fn alter_other_table(cx: &DdlContext<'_>, sql: &str) -> DdlResult {
    let parsed = ParsedDdl::new(sql, cx.requester.mode, cx.flavor())?;
    let oks = std::mem::take(&mut cx.report().oks);
    let done = Box::pin(alter::run(cx, &parsed.ddl, parsed.text())).await;
    cx.report().oks = oks;
    done
}

/// Checks that a key's parent exists and is not being moved. It may be missing if `foreign_key_checks` is
/// off: dumps create tables in name order, so the key is checked when the parent is created.
fn check_parent(cx: &DdlContext<'_>, name: &TableName, key: &ForeignKeyClause) -> DdlResult {
    let database = key.table.database.as_ref().unwrap_or(&name.database);
    let parent = TableName::new(database, &key.table.name);
    let catalog = cx.catalog();
    // After the cutover, the key would still reference the retired table.
    let moves_parent = |r: &Reshard| {
        r.spec
            .tables
            .iter()
            .any(|t| t.name == parent && t.is_copied())
    };
    if let Some((id, r)) = catalog.reshards.iter().find(|(_, r)| moves_parent(r)) {
        return Err(Rejected::Resharding(id.0, parent.to_string(), r.spec.text.clone()).into());
    }
    if parent != *name && cx.find(&parent).is_none() && cx.requester.checks_foreign_keys {
        return Err(ClientError::no_such_table(&parent.database, &parent.table).into());
    }
    Ok(())
}

/// Checks a new table's own foreign keys, and the existing keys that reference its name.
pub(crate) fn check_references(
    cx: &DdlContext<'_>,
    table: &Table,
    forward: ForwardReferences,
) -> DdlResult {
    let resolves = forward == ForwardReferences::ResolvedLater;
    let mut catalog = (*cx.catalog()).clone();
    catalog.insert_table(table.clone());
    let keys = table.definition.foreign_keys.iter();
    for key in keys.filter(|key| catalog.tables.contains_key(&key.table)) {
        match locality(&catalog, table, key) {
            KeyLocality::Local => check_actions(cx, table, key)?,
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
pub(super) async fn resolve_forward_references(
    cx: &DdlContext<'_>,
    parent: &TableName,
) -> DdlResult {
    let catalog = cx.catalog();
    let mut statements = Vec::new();
    for child in catalog.tables.values() {
        let keys = child.definition.foreign_keys.iter();
        for key in keys.filter(|key| key.table == *parent) {
            if locality(&catalog, child, key) != KeyLocality::Local {
                let stays_enforced =
                    decide(&catalog, child, key, RowCheck::NoRows)? != KeyDecision::NotEnforced;
                statements.extend(redeclare(&child.name, key, stays_enforced));
            }
        }
    }
    // The parent is still empty.
    let unchecked = cx.without_foreign_key_checks();
    for sql in &statements {
        alter_other_table(&unchecked, sql).await?;
    }
    Ok(())
}

/// Refuses a referential action that would change the sharding key of `table`.
fn check_actions(cx: &DdlContext<'_>, table: &Table, key: &ForeignKey) -> DdlResult {
    let catalog = cx.catalog();
    let has_parent = key.table == table.name || catalog.tables.contains_key(&key.table);
    if let Some(sharding) = table.sharding().filter(|_| has_parent) {
        let checked = side_effects::check_foreign_key(&catalog, &table.name, sharding, key);
        let table = table.name.to_string();
        checked.map_err(|why| DdlError::CascadeChangesKey { table, why })?;
    }
    Ok(())
}
