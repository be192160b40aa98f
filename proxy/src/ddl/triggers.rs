//! Triggers of tables with rows on several shards: each shard has them, made and dropped by one job.

use super::on_shard::Ends;
use super::{Change, Defines, answer};
use crate::exec::{Run, transaction};
use crate::session::{Done, Session, Stop};
use catalog::{Placement, ShardId, Table, TableName};
use errors::{DdlError, NameError};
use router::plan::ddl::check::check_routine;
use router::plan::ddl::text::SchemaObject;
use schema::{server_changes, trigger};
use sql::cursor::Cursor;
use sql::ddl::TriggerHead;
use sql::ident::quote_qualified;
use sql::{BeyondAscii, ObjectName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What runs on each shard.
struct Statement {
    text: String,
    /// Takes it back where another shard refuses it; `None` if something was there before, or went.
    undo: Option<String>,
}

/// Makes or drops a trigger; `None` if the statement is about something else, or a table on one shard.
pub(super) async fn run(s: &mut Session, name: &ObjectName, run: Run<'_>) -> Option<Done> {
    let change = Change::of(s);
    let cursor = Cursor::new(run.text, &run.lexed.tokens, change.client.settings.mode);
    let head = sql::ddl::trigger(cursor);
    let drops = change.drops_trigger(name, run).ok().flatten();
    let mut tables = change.with_trigger(name, run);
    if head.is_none() && drops.is_none() {
        return None;
    }
    // The table that CREATE names comes last.
    let table = change.find(&tables.pop()?)?;
    if !matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    ) {
        return None;
    }
    let done = match (head, drops) {
        (Some(head), _) => match judge(s, &table, &head, &tables, run) {
            Ok(used) => on_each_shard(s, &table, Wanted::Made(head, used), run).await,
            Err(stop) => Err(stop),
        },
        (None, text) => {
            let text = text.unwrap_or_default();
            on_each_shard(s, &table, Wanted::Dropped(text), run).await
        }
    };
    Some(done)
}

/// What is asked for.
enum Wanted {
    /// With the other tables that it uses.
    Made(TriggerHead, Vec<TableName>),
    /// By this text.
    Dropped(String),
}

/// A trigger must stay on its row's shard; gives the other tables that it uses. `others` are tables that have
/// one of its name.
fn judge(
    s: &Session,
    table: &Table,
    head: &TriggerHead,
    others: &[TableName],
    run: Run<'_>,
) -> Result<Vec<TableName>, Stop> {
    check_routine(run.text, &run.lexed.tokens)?;
    let name = head.name.name.clone();
    if others.iter().any(|t| *t != table.name) {
        return Err(DdlError::TriggerExists { trigger: name }.into());
    }
    let body = String::from_utf8_lossy(run.text.get(head.body..).unwrap_or_default());
    let mode = s.client.settings.mode;
    if !body.is_ascii() && mode.beyond_ascii != BeyondAscii::Utf8 {
        return Err(NameError::NotUtf8.into());
    }
    let with = (s.worker.flavor.get(), mode);
    let read = trigger::read(name, head.event.clone(), &body, with);
    let of = (&**run.catalog, &table.name);
    let checked = server_changes::check_trigger(of, &table.placement, &table.definition, &read);
    checked.map_err(|why| {
        let table = table.name.to_string();
        DdlError::TriggerApart { table, why }
    })?;
    let used = read.others().iter().filter(|o| o.table != table.name.table);
    let used: BTreeSet<_> = used
        .map(|o| TableName::new(&table.name.database, &o.table))
        .collect();
    Ok(used.into_iter().collect())
}

async fn on_each_shard(s: &mut Session, table: &Arc<Table>, wanted: Wanted, run: Run<'_>) -> Done {
    let all_stay = run.catalog.check_all_stay();
    all_stay.map_err(meta_client::MetaError::from)?;
    transaction::commit_all(s).await?;
    let mut change = Change::of(s);
    let mut objects = vec![table.name.clone()];
    let statement = match wanted {
        Wanted::Made(head, used) => {
            // They must not move or change meanwhile.
            objects.extend(used);
            change.trigger_text(table, &head, run).await?
        }
        Wanted::Dropped(text) => Statement { text, undo: None },
    };
    change.defines = Defines::Stored;
    let shards = change.shards_of(table);
    let mut job = change.start_job(&statement.text, objects, &shards).await?;
    let undo = statement.undo.as_deref();
    change
        .run_job_or_undo(&mut job, &statement.text, undo)
        .await?;
    change.finish_changed(&job, table).await?;
    let Change { ok, notes, .. } = change;
    Ok(answer(s, ok, notes, run))
}

impl Change<'_> {
    /// Drops what a half-made CREATE TRIGGER, whose job was cancelled, left on other shards than the
    /// database's own. The catalog does not know it.
    pub(super) async fn drop_unknown_trigger(
        &mut self,
        name: &ObjectName,
        home: ShardId,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        if self.drops_trigger(name, run)?.is_none() {
            return Ok(());
        }
        let name = self.full_name(name)?;
        let drop = SchemaObject::Trigger.drop_if_exists(&name.quoted());
        for shard in run.catalog.shard_ids().into_iter().filter(|s| *s != home) {
            if let Some(manager) = self.manager_of(shard) {
                self.run_as(&manager, &drop, Ends::WithKill).await?;
            }
        }
        Ok(())
    }

    /// The text that makes a trigger, and those who it runs as on every shard.
    async fn trigger_text(
        &mut self,
        table: &Table,
        head: &TriggerHead,
        run: Run<'_>,
    ) -> Result<Statement, Stop> {
        let shards = self.shards_of(table);
        let managed = shards.iter().any(|s| self.manager_of(*s).is_some());
        let defined = if managed {
            self.with_definer(run)?
        } else {
            None
        };
        if let Some((definer, _)) = &defined {
            for shard in shards {
                self.let_define(definer, shard).await?;
            }
        }
        let text = defined.map_or_else(|| run.text.to_vec(), |(_, text)| text);
        let name = quote_qualified(&table.name.database, &head.name.name);
        let drop = SchemaObject::Trigger.drop_if_exists(&name);
        Ok(Statement {
            text: String::from_utf8_lossy(&text).into_owned(),
            undo: (!head.may_be_there).then_some(drop),
        })
    }
}
