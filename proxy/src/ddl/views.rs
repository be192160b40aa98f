//! Views: on one shard, or on all if each of them can answer for its part.

use super::progress::Running;
use super::{Change, Defines};
use crate::exec::Run;
use crate::session::Stop;
use catalog::job::Effect;
use catalog::{Placement, ShardId, ShardProgress, Table, TableDefinition, TableId, TableName};
use errors::{DdlError, ErrorClass, NameError};
use meta_client::MetaError;
use router::names::{Common, Named, named};
use router::plan::ddl::steps;
use router::plan::ddl::text::SchemaObject;
use router::views::{self, ViewRows};
use router::{PlanContext, Traits};
use sql::ObjectName;
use std::sync::Arc;

/// Where a new view goes.
struct Home {
    shards: Vec<ShardId>,
    /// `None` if one shard has all that it needs.
    rows: Option<ViewRows>,
}

/// True if a server has refused to show a view, or shows none: it makes some that it cannot read.
fn is_answer(stop: &Stop) -> bool {
    match stop {
        Stop::Error(error) => error.class() == ErrorClass::Mistake,
        Stop::Server(_) => true,
        Stop::Gone => false,
    }
}

impl Change<'_> {
    pub(super) async fn create_view(
        &mut self,
        view: &ObjectName,
        replace: bool,
        query: usize,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let name = self.full_name(view)?;
        let old = self.find(&name);
        if old.as_ref().is_some_and(|t| !replace || !t.is_view()) {
            return Err(super::exists(&name).into());
        }
        let Home { shards, rows } = self.home_of_view(&name, query, run)?;
        let first = shards
            .first()
            .copied()
            .ok_or_else(router::plan::no_shards)?;
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let defined = match self.manager_of(first) {
            Some(_) => self.with_definer(run)?,
            None => None,
        };
        let mut text = sql.clone();
        if let Some((definer, with_definer)) = defined {
            self.may_read(query, first, run).await?;
            for shard in &shards {
                self.let_define(&definer, *shard).await?;
            }
            text = String::from_utf8_lossy(&with_definer).into_owned();
            self.defines = Defines::Evaluated;
        }
        let mut job = self.start_job(&sql, vec![name.clone()], &shards).await?;
        let drop = SchemaObject::View.drop_if_exists(&name.quoted());
        let undo = old.is_none().then_some(drop.as_str());
        self.run_job_or_undo(&mut job, &text, undo).await?;
        let definition = match self.info_of(&name, first).await {
            Ok(definition) => definition,
            // One that was not answered is asked again when the statement is repeated.
            Err(e) if !is_answer(&e) => return Err(e),
            Err(e) => return Err(self.take_view_back(&mut job, (name, old), (&drop, e)).await),
        };
        if rows.is_some() && definition.view.is_none() {
            // Without its query nobody could know what it needs.
            self.abandon_job(&job).await?;
            self.step(steps::drop_view(&name, shards), Effect::Nothing)
                .await?;
            let table = name.to_string();
            return Err(DdlError::ViewOfSeveral { table }.into());
        }
        let table = Table {
            id: TableId(0),
            name: name.clone(),
            placement: self.placement_of_view(first, rows, &definition),
            definition: definition.into(),
            auto_increment: None,
        };
        self.finish_job(&job, Effect::put_table(&table)).await?;
        let mut before = old.map_or_else(Vec::new, |t| self.shards_of(&t));
        before.retain(|s| !shards.contains(s));
        match before.is_empty() {
            true => Ok(()),
            false => {
                let step = steps::drop_view(&name, before);
                self.step(step, Effect::Nothing).await
            }
        }
    }

    /// A table that a new view shows has gone meanwhile.
    async fn take_view_back(
        &mut self,
        job: &mut Running,
        (name, old): (TableName, Option<Arc<Table>>),
        (drop, why): (&str, Stop),
    ) -> Stop {
        self.undo_job(job, drop).await;
        let ended = async {
            if old.is_none() {
                return self.abandon_job(job).await;
            }
            // The old one is gone with it, and that is what the job has done.
            for i in 0..job.shards.len() {
                self.note_progress(job, i, ShardProgress::Done).await?;
            }
            self.finish_job(job, Effect::DropTables(vec![name])).await
        };
        ended.await.err().unwrap_or(why)
    }

    fn home_of_view(&self, name: &TableName, query: usize, run: Run<'_>) -> Result<Home, Stop> {
        let catalog = self.worker.catalog();
        let database = self.client.database.name();
        let tokens = run.lexed.tokens.get(query..).unwrap_or_default();
        let names = named(&catalog, database, run.text, tokens);
        if names.information_schema {
            return Err(DdlError::OwnSchema { what: "a view" }.into());
        }
        let traits = Traits::of(run.text, tokens);
        let of_connection = traits.named_locks || traits.last_insert_id;
        if of_connection || traits.session_values {
            return Err(DdlError::ViewOfConnection.into());
        }
        router::stored_locks::check(&catalog, database, (run.text, tokens))?;
        // Where it shows which rows was decided for the views that were there when their tables began to
        // move.
        let tables: Vec<_> = names.tables.iter().map(|t| t.name.clone()).collect();
        catalog
            .check_unmoved(&tables)
            .map_err(MetaError::Rejected)?;
        let home = catalog.default_shard(Some(&name.database));
        let home = home.ok_or_else(router::plan::no_shards)?;
        let one = |shard| Home {
            shards: vec![shard],
            rows: None,
        };
        match names.common() {
            Common::OneShard(shard) => return Ok(one(shard)),
            Common::Nothing => return Ok(one(home)),
            Common::Reference | Common::Sharded(_) => {}
            Common::Apart(t, _) => {
                let table = t.to_string();
                return Err(DdlError::ViewOfSeveral { table }.into());
            }
        }
        let ctx = PlanContext {
            in_own: false,
            catalog: &catalog,
            database,
            mode: self.client.settings.mode,
            flavor: self.worker.flavor.get(),
        };
        let rows = ViewRows::of(ctx, super::define::query_of_view(query, run))?;
        let shards = match rows {
            ViewRows::Parts(_) | ViewRows::Anywhere => catalog.shard_ids(),
            // Its definition needs a server that has all the tables.
            ViewRows::Together => vec![single_home(&names)?.unwrap_or(home)],
        };
        Ok(Home {
            shards,
            rows: Some(rows),
        })
    }

    fn placement_of_view(
        &self,
        home: ShardId,
        rows: Option<ViewRows>,
        definition: &TableDefinition,
    ) -> Placement {
        let catalog = self.worker.catalog();
        let ctx = PlanContext {
            in_own: false,
            catalog: &catalog,
            database: None,
            mode: self.client.settings.mode,
            flavor: self.worker.flavor.get(),
        };
        match rows {
            Some(ViewRows::Anywhere) => Placement::Reference,
            Some(ViewRows::Parts(like)) => match views::sharding(ctx, definition, &like) {
                Some(sharding) => Placement::Sharded(Box::new(sharding)),
                None => Placement::View(home),
            },
            Some(ViewRows::Together) | None => Placement::View(home),
        }
    }

    pub(super) async fn drop_views(
        &mut self,
        views: &[ObjectName],
        if_exists: bool,
    ) -> Result<(), Stop> {
        let mut missing = Vec::new();
        for name in self.to_drop(views, true, if_exists)? {
            let Some(entry) = self.find(&name).filter(|t| t.is_view()) else {
                missing.push(name);
                continue;
            };
            let step = steps::drop_view(&name, self.shards_of(&entry));
            self.step(step, Effect::DropTables(vec![name])).await?;
        }
        let mariadb = self.worker.flavor.get().mariadb;
        self.missing(&missing, if_exists, |names| match mariadb {
            true => NameError::UnknownViews { views: names },
            false => NameError::UnknownTables { tables: names },
        })
    }
}

/// The shard of the single tables among them, if there are any; an error if they have several.
fn single_home(names: &Named) -> Result<Option<ShardId>, Stop> {
    let mut home: Option<(ShardId, &TableName)> = None;
    for t in &names.tables {
        let (Placement::Single(shard) | Placement::View(shard)) = t.placement else {
            continue;
        };
        match home {
            Some((other, name)) if other != shard => {
                let table = name.to_string();
                return Err(DdlError::ViewOfSeveral { table }.into());
            }
            _ => home = Some((shard, &t.name)),
        }
    }
    Ok(home.map(|h| h.0))
}
