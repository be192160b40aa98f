//! What a proxy does for the job, a request at a time: the counterpart of `rebalance/src/{job,attempt}.rs`.

use crate::Bug;
use crate::luck::Fate;
use crate::service::Proposal;
use crate::shards::{Rename, SHARDS};
use crate::world::{Late, Proxy, World};
use catalog::ReshardStep;
use meta_client::MetaError;
use rebalance::machine::{Duty, Name, Reply, Stage, Switch, Task, aims_at_switch, put_back};

pub(crate) struct Attempt {
    switch: Switch,
    task: Task,
    serves_new: bool,
    conns: [u64; SHARDS],
    /// How many requests of the task are done.
    done: usize,
}

fn silence() -> MetaError {
    MetaError::Unknown("none came".to_string())
}

fn reply(is_done: bool) -> Reply {
    match is_done {
        true => Reply::Done,
        false => Reply::Failed(silence().into()),
    }
}

impl World {
    pub(crate) fn drive(&mut self, n: usize) -> Result<(), String> {
        let Some(mut attempt) = self.proxies[n].attempt.take() else {
            return self.do_duty(n);
        };
        let reply = match attempt.task.clone() {
            Task::Propose { step, epoch } => Some(self.propose(n, step, epoch)?),
            Task::Run(_) if self.luck.is_bad(16) => Some(reply(false)),
            Task::Run(stage) => self.run(stage, &mut attempt),
            Task::LetGo { put_back: true } => self.put_back(n, &mut attempt),
            Task::LetGo { put_back: false } => Some(Reply::Done),
            Task::End(_) => return Ok(()),
        };
        if let Some(reply) = reply {
            let (catalog, now_ms) = (&self.proxies[n].catalog, self.service.now_ms);
            (attempt.task, attempt.done) = (attempt.switch.next(reply, catalog, now_ms), 0);
        }
        self.proxies[n].attempt = Some(attempt);
        Ok(())
    }

    fn do_duty(&mut self, n: usize) -> Result<(), String> {
        let (me, id) = (self.proxies[n].incarnation, self.service.id);
        let catalog = self.proxies[n].catalog.clone();
        let Some(job) = catalog.reshards.get(&id) else {
            return Ok(());
        };
        if job.driver != me {
            let (by, instead_of) = (me, job.driver);
            let lives = |p: &Proxy| p.is_registered && p.incarnation == instead_of;
            if !self.proxies.iter().any(lives) {
                self.propose(n, ReshardStep::Drive { by, instead_of }, None)?;
            }
            return Ok(());
        }
        // Each connection to a shard begins by asking the service for that.
        let (may_connect, serves_new) = (self.service.is_driver(me), job.phase.is_switched());
        let mut conns = [0; SHARDS];
        let (switch, task) = match Duty::of(job, self.service.now_ms) {
            Duty::End => {
                return self
                    .propose(n, ReshardStep::End, Some(catalog.epoch))
                    .map(drop);
            }
            Duty::CleanUp if may_connect => {
                self.shards.clean_up();
                return self.propose(n, ReshardStep::Forget, None).map(drop);
            }
            Duty::Recover => Switch::recover(id, job),
            Duty::Work if may_connect && aims_at_switch(job) && !job.asked.limits.paused => {
                conns = std::array::from_fn(|shard| self.connect(shard));
                self.shards.prepare(serves_new);
                Switch::begin(id, job)
            }
            _ => return Ok(()),
        };
        self.proxies[n].attempt = Some(Attempt {
            switch,
            task,
            serves_new,
            conns,
            done: 0,
        });
        Ok(())
    }

    fn connect(&mut self, shard: usize) -> u64 {
        let ends_others = self.bug != Some(Bug::EndsNoConnection);
        self.shards.connect(shard, ends_others)
    }

    fn propose(
        &mut self,
        n: usize,
        step: ReshardStep,
        epoch: Option<u64>,
    ) -> Result<Reply, String> {
        let is_last = matches!(step, ReshardStep::Switch { .. });
        let epoch = epoch.filter(|_| match self.bug {
            Some(Bug::UnboundRelease) => step != ReshardStep::Release,
            Some(Bug::UnboundEnd) => step != ReshardStep::End,
            Some(Bug::UnboundSwitch) => !is_last,
            _ => true,
        });
        let driver = self.proxies[n].incarnation;
        let proposal = Proposal {
            driver,
            step,
            epoch,
        };
        let fate = self.luck.fate();
        if matches!(fate, Fate::AnswerLost | Fate::Twice) {
            drop(self.service.apply(&proposal)?);
        }
        let answer = match fate {
            Fate::Fine | Fate::Twice => self.service.apply(&proposal)?,
            _ if is_last && self.bug == Some(Bug::TakesSilenceForNo) => return Ok(reply(false)),
            Fate::RequestLost | Fate::AnswerLost => Err(silence()),
            Fate::Late => {
                self.late.push(Late::Proposal(proposal));
                Err(silence())
            }
        };
        let reply = answer.map_or_else(Reply::from, |()| Reply::Done);
        // Behind a stale one, the news may not come in time.
        if reply == Reply::Done || reply == Reply::Stale && !self.luck.is_bad(3) {
            self.proxies[n].catalog = self.service.newest();
        }
        Ok(reply)
    }

    /// A part of a stage; `None` if there is more to do, or to wait for.
    fn run(&mut self, stage: Stage, attempt: &mut Attempt) -> Option<Reply> {
        let (shard, serves_new) = (attempt.done, attempt.serves_new);
        let pairs: &[_] = match (stage, self.bug) {
            (Stage::Drain(_), Some(Bug::NoDrain))
            | (Stage::Fence, Some(Bug::NoFence))
            | (Stage::CatchUp, Some(Bug::NoCatchUp)) => return Some(Reply::Done),
            (Stage::Drain(epoch), _) => {
                let is_past = |p: &Proxy| {
                    p.catalog.epoch >= epoch && p.statement.is_none_or(|s| s.epoch >= epoch)
                };
                let mut registered = self.proxies.iter().filter(|p| p.is_registered);
                return registered.all(is_past).then_some(Reply::Done);
            }
            (Stage::Fence, _) => {
                self.proxies
                    .iter_mut()
                    .for_each(|p| p.has_account &= p.is_registered);
                return Some(Reply::Done);
            }
            (Stage::CatchUp, _) => {
                let is_open = (0..SHARDS).all(|s| self.shards.is_open(s, attempt.conns[s]));
                return Some(reply(is_open && self.shards.catch_up(serves_new).is_some()));
            }
            (Stage::RenameAway, _) if self.shards.is_in(shard, serves_new) => {
                &[(Name::Own, Name::Away)]
            }
            (Stage::RenameIn, _) if self.shards.is_in(shard, !serves_new) => {
                &[(Name::Next, Name::Own)]
            }
            _ => &[],
        };
        if !self.rename(shard, attempt, pairs) {
            return Some(reply(false));
        }
        attempt.done += 1;
        (attempt.done == SHARDS).then_some(Reply::Done)
    }

    /// For each shard a new connection, and then a RENAME.
    fn put_back(&mut self, n: usize, attempt: &mut Attempt) -> Option<Reply> {
        let (shard, serves_new) = (attempt.done / 2, attempt.serves_new);
        if attempt.done.is_multiple_of(2) {
            if !self.service.is_driver(self.proxies[n].incarnation) {
                return Some(reply(false));
            }
            attempt.conns[shard] = self.connect(shard);
        } else {
            let [gives, gets] =
                [serves_new, !serves_new].map(|is_new| self.shards.is_in(shard, is_new));
            let pairs = put_back(self.shards.names(shard, serves_new), gives, gets);
            if !self.rename(shard, attempt, pairs) {
                return Some(reply(false));
            }
        }
        attempt.done += 1;
        (attempt.done == 2 * SHARDS).then_some(Reply::Done)
    }

    /// True if an OK has come.
    fn rename(&mut self, shard: usize, attempt: &Attempt, pairs: &'static [(Name, Name)]) -> bool {
        let rename = Rename {
            shard,
            conn: attempt.conns[shard],
            serves_new: attempt.serves_new,
            pairs,
        };
        if pairs.is_empty() {
            return true;
        }
        match self.luck.fate() {
            // A connection repeats nothing.
            Fate::Fine | Fate::Twice => return self.shards.rename(&rename),
            Fate::RequestLost => {}
            Fate::AnswerLost => drop(self.shards.rename(&rename)),
            Fate::Late => self.late.push(Late::Rename(rename)),
        }
        false
    }
}
