//! The simulated cluster: proxies and their statements, the DBA, faults, and the invariants checked at every
//! step.

use crate::Bug;
use crate::driver::Attempt;
use crate::rng::Rng;
use crate::service::{Proposal, Service, serves_new};
use crate::shards::{KEYS, Rename, Shards};
use catalog::reshard::{Goal, ReshardLimits};
use catalog::{Catalog, ReshardStep};
use std::sync::Arc;

/// Includes fenced proxies that are still running.
const PROXIES_MAX: usize = 4;

/// An update that is planned but has not reached its shard.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Statement {
    key: usize,
    shard: usize,
    pub(crate) epoch: u64,
}

pub(crate) struct Proxy {
    pub(crate) incarnation: u64,
    /// The latest catalog that the proxy has received.
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) is_registered: bool,
    pub(crate) has_account: bool,
    is_frozen: bool,
    pub(crate) statement: Option<Statement>,
    pub(crate) attempt: Option<Attempt>,
}

/// A request whose sender has timed out.
pub(crate) enum Late {
    Proposal(Proposal),
    Rename(Rename),
}

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) bug: Option<Bug>,
    pub(crate) service: Service,
    pub(crate) shards: Shards,
    pub(crate) proxies: Vec<Proxy>,
    pub(crate) late: Vec<Late>,
    last_incarnation: u64,
    /// The last acknowledged value of each row.
    acknowledged: [u64; KEYS],
}

impl World {
    pub(crate) fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut rng = Rng::new(seed);
        let limits = ReshardLimits {
            rollback_window_s: [20, 3600][rng.below(2)],
            ..ReshardLimits::default()
        };
        let mut world = Self {
            service: Service::new(limits),
            shards: Shards::new(&mut rng),
            rng,
            bug,
            proxies: Vec::new(),
            late: Vec::new(),
            last_incarnation: 0,
            acknowledged: [0; KEYS],
        };
        (0..2).for_each(|_| world.start_proxy());
        world
    }

    fn start_proxy(&mut self) {
        self.last_incarnation += 1;
        self.proxies.push(Proxy {
            incarnation: self.last_incarnation,
            catalog: self.service.newest(),
            is_registered: true,
            has_account: true,
            is_frozen: false,
            statement: None,
            attempt: None,
        });
    }

    /// Submits an admin command; the catalog refuses one that the phase does not allow.
    pub(crate) fn admin_command(&mut self, step: ReshardStep) -> Result<(), String> {
        let driver = 0;
        let epoch = None;
        self.service
            .apply(&Proposal {
                driver,
                step,
                epoch,
            })
            .map(drop)
    }

    /// Randomly injects a fault or an admin command.
    pub(crate) fn inject_fault(&mut self) -> Result<(), String> {
        let n = self.rng.below(self.proxies.len());
        match self.rng.below(400) {
            0..2 => self.proxies[n].is_frozen = true,
            2..10 => self.proxies[n].is_frozen = false,
            10..16 if self.proxies[n].is_frozen && self.proxies[n].is_registered => self.replace(n),
            16..20 => self.service.next_epoch(),
            20..26 => {
                use Goal::{CutOver, Finished, Ready, RolledBack};
                let goals = [Ready, CutOver, CutOver, RolledBack, RolledBack];
                let goal = goals[self.rng.below(goals.len())];
                let goal = if self.rng.fault_once_in(30) {
                    Finished
                } else {
                    goal
                };
                self.admin_command(ReshardStep::SetGoal(goal))?;
            }
            26..30 => {
                let Some(job) = self.service.job() else {
                    return Ok(());
                };
                let mut limits = job.spec.limits.clone();
                limits.paused = self.rng.fault_once_in(4);
                self.admin_command(ReshardStep::SetLimits(limits))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Deregisters a proxy without its knowledge, and starts another.
    fn replace(&mut self, n: usize) {
        self.proxies[n].is_registered = false;
        if self.proxies.len() == PROXIES_MAX {
            let dies = self.proxies.iter().position(|p| !p.is_registered);
            self.proxies.remove(dies.unwrap());
        }
        self.start_proxy();
    }

    pub(crate) fn stop_faults(&mut self) {
        self.rng.faults_disabled = true;
        self.proxies.retain(|p| p.is_registered);
        self.proxies.iter_mut().for_each(|p| p.is_frozen = false);
    }

    /// Simulates one event and advances the clock by 100 ms.
    pub(crate) fn step(&mut self) -> Result<(), String> {
        self.service.now_ms += 100;
        let n = self.rng.below(self.proxies.len());
        match self.rng.below(64) {
            0 => self.deliver_late(),
            _ if self.proxies[n].is_frozen => Ok(()),
            1..12 => {
                self.receive_catalog(n);
                Ok(())
            }
            12..32 => self.step_statement(n),
            _ => self.drive(n),
        }
    }

    fn deliver_late(&mut self) -> Result<(), String> {
        match self.rng.take(&mut self.late) {
            Some(Late::Proposal(p)) => drop(self.service.apply(&p)?),
            Some(Late::Rename(r)) => drop(self.shards.rename(&r)),
            None => {}
        }
        Ok(())
    }

    /// Delivers a later catalog, not necessarily the latest.
    fn receive_catalog(&mut self, n: usize) {
        let all = &self.service.catalogs;
        let proxy = &mut self.proxies[n];
        let later = &all[all.partition_point(|c| c.epoch <= proxy.catalog.epoch)..];
        if !later.is_empty() {
            proxy.catalog = later[self.rng.below(later.len())].clone();
        }
    }

    /// Plans an update, or runs the planned one, which must find the last acknowledged value.
    fn step_statement(&mut self, n: usize) -> Result<(), String> {
        let proxy = &mut self.proxies[n];
        let Some(statement) = proxy.statement.take() else {
            let catalog = &proxy.catalog;
            let key = self.rng.below(KEYS);
            let is_held = catalog
                .reshards
                .values()
                .any(|job| job.phase.is_buffering());
            proxy.statement = (!is_held).then(|| Statement {
                key,
                shard: self.shards.place(key, serves_new(catalog)),
                epoch: catalog.epoch,
            });
            return Ok(());
        };
        if !proxy.has_account {
            return Ok(());
        }
        let last = &mut self.acknowledged[statement.key];
        match self.shards.row(statement.shard, statement.key) {
            Some(value) if value == last => {
                *value = *last + 1;
                *last += 1;
            }
            found => return Err(format!("{statement:?} finds {found:?} instead of {last}")),
        }
        Ok(())
    }

    /// Checks that each row exists exactly once, where the catalog says, even after all late requests arrive.
    pub(crate) fn check_end(&mut self) -> Result<(), String> {
        while !self.late.is_empty() {
            self.deliver_late()?;
        }
        let is_new = serves_new(&self.service.newest());
        for (key, last) in self.acknowledged.iter().enumerate() {
            let found = self.shards.row(self.shards.place(key, is_new), key);
            if found.as_deref() != Some(last) {
                return Err(format!("row {key} ends as {found:?} instead of {last}"));
            }
        }
        match self.shards.rows() {
            KEYS => Ok(()),
            rows => Err(format!("{rows} rows are left")),
        }
    }
}
