//! The metadata service: the real catalog, with every epoch that it has had.

use catalog::reshard::{Goal, Moved, NewReshard, ReshardLimits};
use catalog::{
    Catalog, Command, JobId, Placement, Rejected, Reshard, ReshardStep, ShardId, Table,
    TableDefinition, TableId, TableName,
};
use meta_client::MetaError;
use rebalance::machine::Duty;
use std::sync::Arc;

/// The table's place in the catalog stands for which of its copies serve.
const OLD: Placement = Placement::Single(ShardId(1));
const NEW: Placement = Placement::Single(ShardId(2));

/// True if the new copies serve by a catalog.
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
            let (name, host) = (format!("s{port}"), "h".to_string());
            let put = Command::PutShard { name, host, port };
            catalog = catalog.apply(&put).unwrap();
        }
        let table = Table {
            id: TableId(0),
            name: TableName::new("d", "t"),
            placement: OLD,
            definition: Arc::new(TableDefinition::of_names(["id"])),
            auto_increment: None,
        };
        Arc::make_mut(&mut catalog.tables).insert(table.name.clone(), Arc::new(table.clone()));
        let start = Command::StartReshard(NewReshard {
            text: "move".into(),
            tables: vec![Moved::new(&table, NEW, None)],
            joins: Vec::new(),
            leaves: Vec::new(),
            goal: Goal::Switched,
            limits,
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

    /// A change of something else.
    pub(crate) fn next_epoch(&mut self) {
        let mut next = Catalog::clone(&self.newest());
        next.epoch += 1;
        self.catalogs.push(Arc::new(next));
    }

    /// The answer to a proposal; the outer error is an order that was acknowledged and then not obeyed.
    pub(crate) fn apply(&mut self, p: &Proposal) -> Result<Result<(), MetaError>, String> {
        let (catalog, before) = (self.newest(), self.job());
        let now = catalog.epoch;
        if let Some(expected) = p.epoch.filter(|e| *e != now) {
            return Ok(Err(Rejected::Epoch { expected, now }.into()));
        }
        let (job, driver, step) = (self.id, p.driver, p.step.clone());
        match catalog.apply(&Command::Reshard { job, driver, step }) {
            Ok(next) => self.catalogs.push(Arc::new(next)),
            Err(why) => return Ok(Err(why.into())),
        }
        let before = before.unwrap();
        match p.step {
            ReshardStep::Switch { .. } if before.asked.limits.paused => {
                return Err("it has switched while it was paused".to_string());
            }
            ReshardStep::Switch { .. } => self.switches += 1,
            ReshardStep::End
                if !matches!(Duty::of(&before, self.now_ms), Duty::End | Duty::CleanUp) =>
            {
                return Err(format!("it ends while its goal is {:?}", before.asked.goal));
            }
            _ => {}
        }
        Ok(Ok(()))
    }
}
