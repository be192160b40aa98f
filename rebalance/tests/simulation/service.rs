//! Models the metadata service: the real catalog, with its history of epochs.

use catalog::reshard::{Goal, NewReshard, ReshardLimits, TableMove};
use catalog::{
    Catalog, Command, JobId, Placement, Rejected, Reshard, ReshardStep, ShardId, Table,
    TableDefinition, TableId, TableName,
};
use meta_client::MetaError;
use rebalance::state_machine::JobAction;
use std::sync::Arc;

/// The table's placement in the catalog indicates which layout serves.
const OLD: Placement = Placement::Single(ShardId(1));
const NEW: Placement = Placement::Single(ShardId(2));

/// True if the new layout serves according to `catalog`.
pub(crate) fn serves_new(catalog: &Catalog) -> bool {
    catalog.tables.values().all(|t| t.placement == NEW)
}

#[derive(Debug, Clone)]
pub(crate) struct Proposal {
    pub(crate) driver: u64,
    pub(crate) step: ReshardStep,
    pub(crate) epoch: Option<u64>,
}

pub(crate) struct Service {
    pub(crate) id: JobId,
    /// Oldest first.
    pub(crate) catalogs: Vec<Arc<Catalog>>,
    pub(crate) switches: usize,
    pub(crate) now_ms: u64,
}

impl Service {
    pub(crate) fn new(limits: ReshardLimits) -> Self {
        let mut catalog = Catalog::default();
        for port in 1..=2 {
            let name = format!("s{port}");
            let host = "h".to_string();
            let put = Command::PutShard { name, host, port };
            catalog = catalog.apply(&put).unwrap();
        }
        let table = Table {
            id: TableId(0),
            name: TableName::new("d", "t"),
            placement: OLD,
            definition: Arc::new(TableDefinition::of_names(["id"])),
            auto_increment: None,
            options: Default::default(),
        };
        Arc::make_mut(&mut catalog.tables).insert(table.name.clone(), Arc::new(table.clone()));
        let start = Command::StartReshard(NewReshard {
            text: "move".into(),
            tables: vec![TableMove::new(&table, NEW, None)],
            joins: Vec::new(),
            leaves: Vec::new(),
            goal: Goal::CutOver,
            limits,
            method: Default::default(),
            objects: None,
        });
        let catalog = catalog.apply(&start).unwrap();
        Self {
            id: *catalog.reshards.keys().next().unwrap(),
            catalogs: vec![Arc::new(catalog)],
            switches: 0,
            now_ms: 0,
        }
    }

    pub(crate) fn newest(&self) -> Arc<Catalog> {
        self.catalogs.last().unwrap().clone()
    }

    pub(crate) fn job(&self) -> Option<Arc<Reshard>> {
        self.newest().reshards.get(&self.id).cloned()
    }

    pub(crate) fn is_driver(&self, incarnation: u64) -> bool {
        self.job().is_some_and(|job| job.driver == incarnation)
    }

    /// Advances the epoch, as an unrelated change would.
    pub(crate) fn next_epoch(&mut self) {
        let mut next = Catalog::clone(&self.newest());
        next.epoch += 1;
        self.catalogs.push(Arc::new(next));
    }

    /// Applies a proposal and returns the reply. The outer error reports an admin command that was
    /// acknowledged but not obeyed.
    pub(crate) fn apply(&mut self, p: &Proposal) -> Result<Result<(), MetaError>, String> {
        let catalog = self.newest();
        let before = self.job();
        let now = catalog.epoch;
        if let Some(expected) = p.epoch.filter(|e| *e != now) {
            return Ok(Err(Rejected::Epoch { expected, now }.into()));
        }
        let job = self.id;
        let driver = p.driver;
        let step = p.step.clone();
        match catalog.apply(&Command::Reshard { job, driver, step }) {
            Ok(next) => self.catalogs.push(Arc::new(next)),
            Err(why) => return Ok(Err(why.into())),
        }
        let before = before.unwrap();
        match p.step {
            ReshardStep::Cutover { .. } if before.spec.limits.paused => {
                return Err("the job cut over while it was paused".to_string());
            }
            ReshardStep::Cutover { .. } => self.switches += 1,
            ReshardStep::StartCleanup
                if !matches!(
                    JobAction::of(&before, self.now_ms),
                    JobAction::End | JobAction::CleanUp
                ) =>
            {
                return Err(format!(
                    "the job ended while its goal was {:?}",
                    before.spec.goal
                ));
            }
            _ => {}
        }
        Ok(Ok(()))
    }
}
