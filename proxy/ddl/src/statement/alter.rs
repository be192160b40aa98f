//! ALTER TABLE, CREATE INDEX and DROP INDEX: checks the statement, asks a server what it would do, and has
//! the shards apply it or rebuilds the table online (docs/decisions/schema-changes.md).

mod effect;
mod exchange;
mod inspection;
mod method;
mod rebuild;

use super::collations::check_charsets;
use super::foreign_keys::plan_altered_keys;
use super::{partitions, rename};
use crate::altered_table::AlteredTable;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::reservation::Reservation;
use crate::plan::catalog_change::DeclaredKeys;
use crate::text::{DdlText, ParsedDdl, actions_of};
use catalog::Table;
use catalog::definition::ForeignKey;
use errors::ClientError;
use router::plan::ddl::alter::check_alter;
use schema::definition_change::retained_columns;
use schema::global_index::alter::Alteration;
use sql::ddl::{AlterAction, AlterClauses, Ddl};

/// A statement that is being planned.
#[derive(Clone, Copy)]
struct AlterRequest<'a> {
    table: &'a Table,
    /// The client's text.
    sent: &'a str,
    /// The statement as the shards get it.
    text: DdlText<'a>,
    actions: &'a [AlterAction],
    clauses: &'a AlterClauses,
    foreign_keys: Option<&'a DeclaredKeys>,
    /// The foreign keys that the shards get.
    new_keys: &'a [ForeignKey],
}

impl<'a> AlterRequest<'a> {
    fn altered(&self) -> AlteredTable<'a> {
        AlteredTable {
            old: self.table,
            change: Alteration {
                actions: self.actions,
                statement: self.text.cursor(),
            },
            foreign_keys: self.foreign_keys,
        }
    }

    /// Returns the old and the new name of each column that the statement retains.
    fn retained_columns(&self) -> Vec<(String, String)> {
        retained_columns(
            &self.table.definition,
            self.actions,
            &self.clauses.dropped_columns,
        )
    }

    fn has_action(&self, is_wanted: impl Fn(&AlterAction) -> bool) -> bool {
        self.actions.iter().any(is_wanted)
    }

    fn is_drop_index(&self) -> bool {
        self.text.cursor().is_word("DROP")
    }
}

pub(super) async fn run(cx: &DdlContext<'_>, ddl: &Ddl, text: DdlText<'_>) -> DdlResult {
    let (name, if_exists) = match ddl {
        Ddl::AlterTable {
            table, if_exists, ..
        } => (cx.full_name(table)?, *if_exists),
        Ddl::CreateIndex { table, .. } | Ddl::DropIndex(table) => (cx.full_name(table)?, false),
        _ => return Ok(()),
    };
    if if_exists && cx.find(&name).is_none() {
        cx.report()
            .note(ClientError::no_such_table(&name.database, &name.table));
        return Ok(());
    }
    let table = cx.table(&name)?;
    let sent = text.sql();
    if let Some(job) = rebuild::running_job(cx, &name, &sent) {
        return Box::pin(rebuild::await_job(cx, job, &table, text)).await;
    }
    let mut keys = None;
    if let Ddl::AlterTable { actions, .. } = ddl {
        if Box::pin(partitions::run(cx, &table, text)).await? {
            return Ok(());
        }
        check_alter(&cx.catalog(), &table, actions, text.text, text.tokens)?;
        if let [AlterAction::RenameTo(to)] = &actions[..] {
            return Box::pin(rename::alter_name(cx, &table, cx.full_name(to)?, text)).await;
        }
        keys = Some(Box::pin(plan_altered_keys(cx, &table, text)).await?);
    }
    let sql = keys
        .as_ref()
        .map(|keys| keys.splices.clone().apply(text.text));
    let sql = sql.map_or(sent.clone(), |sql| {
        String::from_utf8_lossy(&sql).into_owned()
    });
    let parsed = ParsedDdl::new(&sql, text.mode, cx.flavor())?;
    let declared = keys.as_ref().map(DeclaredKeys::of);
    let request = AlterRequest {
        // It may be its own parent, and have got a key.
        table: &*cx.table(&name)?,
        sent: &sent,
        text: parsed.text(),
        actions: &actions_of(&parsed.ddl),
        clauses: &AlterClauses::of(parsed.text().cursor()).unwrap_or_default(),
        foreign_keys: declared.as_ref(),
        new_keys: keys.as_ref().map_or(&[], |keys| &keys.enforced),
    };
    let shards = cx.shards_of(request.table);
    check_charsets(cx, &sql, &shards).await?;
    // The other table's rows are replaced too, without row events in the binlog.
    let other = exchange::other_table(cx, request)?.map(|other| other.name.clone());
    let objects = [name].into_iter().chain(other.clone()).collect();
    let reservation = Reservation::take(cx, objects, &shards).await?;
    if let Some(archive) = other.filter(|_| shards.len() > 1) {
        let plan = reservation.planner().archive_partition(
            reservation.scope.clone(),
            request.table,
            archive,
            &sql,
        );
        return reservation.run(cx, request.sent, &plan).await;
    }
    Box::pin(method::run(cx, request, reservation)).await
}
