//! Rows on their way in one direction: copied, followed, compared, and switched when that is wanted.

use crate::Trouble;
use crate::arrival;
use crate::attempt::{Ended, carry_out};
use crate::changing::Changing;
use crate::conns::Role;
use crate::copy::{Lane, Shared};
use crate::cutover::{Cutover, Lanes, doubts_of};
use crate::differences::Doubt;
use crate::examine::in_the_servers;
use crate::fence::{BeyondReach, beyond_reach};
use crate::follow::{Changes, follow};
use crate::job::{Context, now_ms};
use crate::keepers;
use crate::machine::{Switch, aims_at_switch, is_to_end};
use crate::names::Copy;
use crate::pace::Attempts;
use crate::place::Places;
use crate::prepare::prepare;
use crate::rehearse::READY;
use crate::store::Place;
use crate::table::{MovingTable, Route};
use crate::throttle::{Throttle, rest};
use crate::verify::{Compared, Comparison, Pass};
use catalog::reshard::ReshardLimits;
use catalog::{Reshard, ShardId};
use futures_util::future::try_join_all;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How often the job looks at its orders.
const LOOK: Duration = Duration::from_millis(100);
/// How often it is looked whether every proxy can be fenced; none is fenced sooner after its last sign of
/// life.
const REACH_EVERY: Duration = Duration::from_secs(2);
/// How long a proxy may take to make its accounts.
const REACH_AGAIN: Duration = Duration::from_secs(1);
/// The log of a shard is read as a replica with a number from here on.
const SERVER_ID: u32 = 1 << 30;

/// Whether every proxy can be fenced.
enum Reach {
    /// It could not be found out, for this reason.
    Unknown(String),
    /// All could, at this moment.
    All(Instant),
    /// One could not. It may be gone from the list by the time of the switch, and write still: whoever was
    /// there during the work counts, until it has what it lacked.
    NotAll(Instant, BeyondReach),
}

/// The job in one of its phases.
pub(crate) struct Work<'c> {
    cx: &'c Context,
    /// As it was when this began.
    began: Reshard,
    route: Route,
    shared: Rc<Shared>,
    lanes: Lanes,
    changes: BTreeMap<ShardId, Rc<Changes>>,
    /// Ends them when dropped.
    tasks: JoinSet<()>,
    throttle: Throttle,
    reach: Reach,
    /// What is left to compare.
    pass: Option<Pass>,
    /// Rows that differed when they were last compared.
    doubts: BTreeSet<Doubt>,
    /// Held until all is copied and compared.
    turn: Option<OwnedSemaphorePermit>,
}

impl<'c> Work<'c> {
    /// Makes the copies, or goes on with those that there are; `None` if changes are lost that the way back
    /// needs.
    pub(crate) async fn begin(
        cx: &'c Context,
        route: Route,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Result<Option<Self>, Trouble> {
        cx.report.begin(route.serving == Copy::New).await;
        let Some((_, began)) = cx.now() else {
            return Err(Trouble::new("another proxy has taken the job over"));
        };
        let concerned = route.concerned();
        let ended = concerned.iter().map(|s| cx.servers.end_all(*s, &concerned));
        try_join_all(ended).await?;
        let place = Place {
            job: cx.job(),
            serving: route.serving,
        };
        let Some(from) = prepare(&cx.servers, &route, place).await? else {
            return Ok(None);
        };
        let tables = Rc::new(route.tables.clone());
        let shared = Rc::new(Shared {
            servers: cx.servers.clone(),
            place,
            tables: tables.clone(),
            places: Places::default(),
            is_away: Cell::new(false),
            // What a server said to an earlier driver or attempt is not known.
            is_suspect: Cell::new(
                tables
                    .iter()
                    .any(|t| t.crossing.is_some() || t.may_collide()),
            ),
            // Until the limits are applied.
            is_paused: Cell::new(true),
            streams: Default::default(),
            rows_per_second: Cell::new(0),
            work_percent: Cell::new(100),
            one_at_a_time: tokio::sync::Mutex::default(),
        });
        let (mut lanes, mut all, mut tasks) = (Lanes::new(), BTreeMap::new(), JoinSet::new());
        for (source, position) in from {
            let changes = Rc::new(Changes::default());
            let log = cx.servers.open(source, Role::Follow(source)).await?;
            let server_id = SERVER_ID + (cx.job().0 as u32 % 1_000_000) * 1_000 + source.0 % 1_000;
            let log = (source, log);
            let follower = follow(log, server_id, position, tables.clone(), changes.clone());
            tasks.spawn_local(follower);
            let lane = Lane::open(source, shared.clone(), changes.clone()).await?;
            lanes.insert(source, lane.state.clone());
            all.insert(source, changes);
            tasks.spawn_local(lane.run());
        }
        Ok(Some(Work {
            cx,
            began: Reshard::clone(&began),
            throttle: Throttle::new(cx.servers.clone(), concerned),
            reach: Reach::Unknown("nobody has looked yet".to_string()),
            // The way back begins with copies that are complete.
            pass: (place.serving == Copy::Old).then(|| Pass::new(shared.clone())),
            route,
            shared,
            lanes,
            changes: all,
            tasks,
            doubts: BTreeSet::new(),
            turn,
        }))
    }

    /// Nothing that was copied counts any more: the log has lost a part that was not read yet.
    pub(crate) async fn forget(&mut self) -> Result<(), Trouble> {
        self.tasks.shutdown().await;
        for source in self.lanes.keys() {
            let mut conn = self.cx.servers.open(*source, Role::Prepare).await?;
            self.shared.place.forget(&mut conn).await?;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Trouble> {
        let failed = self.lanes.values().find_map(|l| l.failed.borrow().clone());
        failed.map_or(Ok(()), Err)
    }

    /// Copies and follows until the catalog has the job in another phase, or it is to end.
    pub(crate) async fn until_next_phase(&mut self) -> Result<(), Trouble> {
        let (mut attempts, mut compares_at) = (Attempts::new(), Instant::now());
        loop {
            self.check()?;
            let Some((_, now)) = self.cx.now() else {
                return Ok(());
            };
            // A hold that arrived late may be older than this work.
            if now.phase != self.began.phase || now.phase.is_held() || is_to_end(&now, now_ms()) {
                self.tasks.shutdown().await;
                return Ok(());
            }
            let (limits, report) = (&now.asked.limits, &self.cx.report);
            match self.pass {
                Some(_) => {
                    let lanes = self.lanes.len();
                    self.throttle.apply(limits, &self.shared, lanes).await;
                }
                None => self.throttle.rest(),
            }
            report.lanes(&self.shared, &self.lanes, &self.changes).await;
            self.look_for_proxies().await;
            let is_copied = self.lanes.values().all(|l| l.is_copied());
            self.follow_suspicion(&now);
            if is_copied && self.pass.is_some() && !self.shared.is_paused.get() {
                report.stage("comparing");
                if Instant::now() < compares_at {
                    tokio::time::sleep(LOOK).await;
                    continue;
                }
                let began = Instant::now();
                self.compare().await?;
                compares_at =
                    Instant::now() + rest((0, began.elapsed()), 0, limits.work_percent_max);
            } else if self.pass.is_none() && self.cx.is_to_switch() && attempts.is_due() {
                self.end_old_transactions(&now).await;
                if self.attempt(&now, &mut attempts).await? {
                    return Ok(());
                }
                attempts.put_off();
            } else {
                report.stage(&self.stage(limits, aims_at_switch(&now)));
                tokio::time::sleep(LOOK).await;
            }
        }
    }

    /// Begins another comparison if the last one says nothing any more; on the way back, once that is wanted.
    fn follow_suspicion(&mut self, now: &Reshard) {
        let is_needed = self.route.serving == Copy::Old || aims_at_switch(now);
        match &self.pass {
            // It has not begun, and will see all that was written until now.
            Some(pass) if pass.is_new() => self.shared.is_suspect.set(false),
            None if is_needed && self.shared.is_suspect.take() => {
                self.pass = Some(Pass::new(self.shared.clone()));
            }
            _ => {}
        }
    }

    /// What it does, for people.
    fn stage(&self, limits: &ReshardLimits, may_switch: bool) -> String {
        let has_work = self.pass.is_some() || may_switch;
        if let Some(resting) = Throttle::resting(limits).filter(|_| has_work) {
            return resting;
        }
        match (&self.pass, &self.throttle.busy, self.route.serving) {
            (Some(_), Some(busy), _) => format!("waiting: {busy}"),
            (Some(_), None, _) => "copying".to_string(),
            (None, _, Copy::Old) => READY.to_string(),
            (None, _, Copy::New) => "done; the way back is open".to_string(),
        }
    }

    async fn look_for_proxies(&mut self) {
        let looked = match &self.reach {
            Reach::Unknown(_) => None,
            Reach::All(at) | Reach::NotAll(at, _) => Some(*at),
        };
        if looked.is_some_and(|at| at.elapsed() < REACH_EVERY) {
            return;
        }
        let (now, concerned) = (Instant::now(), self.route.concerned());
        let before = match &self.reach {
            Reach::NotAll(_, before) => Some(before.clone()),
            _ => None,
        };
        let mut beyond = beyond_reach(&self.cx.servers, &concerned, before.as_ref()).await;
        if let (Ok(Some(_)), None) = (&beyond, &before) {
            // Accounts of one that has just registered come a moment later.
            tokio::time::sleep(REACH_AGAIN).await;
            beyond = beyond_reach(&self.cx.servers, &concerned, None).await;
        }
        self.reach = match (beyond, before) {
            (Ok(None), _) => Reach::All(now),
            (Ok(Some(beyond)), _) | (Err(_), Some(beyond)) => Reach::NotAll(now, beyond),
            (Err(e), None) => Reach::Unknown(e.to_string()),
        };
    }

    /// Compares the next rows; those that change all the time stay in doubt until the switch.
    async fn compare(&mut self) -> Result<(), Trouble> {
        let Some(pass) = &mut self.pass else {
            return Ok(());
        };
        match pass.go_on().await? {
            Compared::Some(table, stretches) => self.cx.report.compared(table, stretches),
            Compared::All(doubts) => {
                self.doubts = doubts;
                (self.pass, self.turn) = (None, None);
            }
        }
        Ok(())
    }

    /// Those that have kept an earlier attempt waiting for too long.
    async fn end_old_transactions(&self, now: &Reshard) {
        let limit = Duration::from_secs(now.asked.limits.transaction_s_max.into());
        let waited = self.cx.report.kept_waiting_for();
        if !limit.is_zero() && waited.is_some_and(|w| w >= limit) {
            let ended = keepers::end_old(&self.cx.peers, self.cx.job(), limit).await;
            self.cx.report.ended_transactions(ended);
        }
    }

    /// What is known to stand in the way of a switch, without making any statement wait.
    async fn obstacle(&self, attempts: &Attempts) -> Result<Option<Trouble>, Trouble> {
        let cx = self.cx;
        if let Reach::Unknown(why) | Reach::NotAll(_, BeyondReach { why, .. }) = &self.reach {
            return Ok(Some(Trouble::new(why.clone())));
        }
        if let Some(age) = attempts.blocker_age()
            && keepers::any(&cx.peers, cx.job(), age).await
        {
            let trouble = Trouble::new("a transaction still uses the tables");
            return Ok(Some(keepers::named(&cx.peers, cx.job(), trouble).await));
        }
        let Some((catalog, now)) = cx.now() else {
            return Ok(None);
        };
        let found = in_the_servers(&cx.servers, (&catalog, &self.route), &now).await?;
        Ok(found.first().map(Trouble::new))
    }

    /// Tries to switch; false if it was given up, and everything is as it was.
    async fn attempt(&mut self, now: &Reshard, attempts: &mut Attempts) -> Result<bool, Trouble> {
        let (cx, shared) = (self.cx, self.shared.clone());
        if let Some(obstacle) = self.obstacle(attempts).await? {
            cx.report.gave_up(&obstacle);
            return Ok(false);
        }
        cx.report.stage("switching");
        let mut comparison = Comparison::new(shared.clone());
        comparison.connect().await?;
        self.doubts = comparison.settle(&self.doubts).await?;
        let with = (&cx.servers, &cx.peers);
        let ready = Cutover::ready(with, (&self.route, &shared), &self.lanes);
        let mut cutover = ready.await?;
        cutover.check_servers().await?;
        let pause = Duration::from_millis(now.asked.limits.pause_ms_max.into());
        if let Err(trouble) = cutover.come_close(pause).await {
            cx.report.gave_up(&trouble);
            return Ok(false);
        }
        // Coming close takes up to seconds.
        if !cx.is_to_switch() {
            return Ok(false);
        }
        let mut tables = Changing {
            cx,
            job: &self.began,
            route: &self.route,
            tasks: &mut self.tasks,
            open: Some((cutover, comparison)),
            doubts: &self.doubts,
            transactions_wait: attempts.transactions_wait(pause),
        };
        let switch = Switch::begin(cx.job(), &self.began);
        let ended = carry_out(cx, switch, pause, &mut tables).await?;
        drop(tables);
        match ended {
            Ended::Switched(waited) => {
                tracing::info!(job = cx.job().0, ?waited, "tables have switched");
                cx.report.switched(waited);
                self.tasks.shutdown().await;
                if let Some((catalog, now)) = cx.now() {
                    arrival::insist((&cx.servers, &catalog), &now, &cx.report).await;
                }
                Ok(true)
            }
            Ended::GivenUp(trouble) => {
                tracing::warn!(job = cx.job().0, %trouble, "an attempt to switch was given up");
                self.resume().await?;
                if trouble.is_for_lock() {
                    cx.report.is_kept_waiting();
                    attempts.was_blocked(pause);
                }
                let trouble = keepers::named(&cx.peers, cx.job(), trouble).await;
                cx.report.gave_up(&trouble);
                Ok(false)
            }
        }
    }

    /// Starts over with the lanes where they were.
    async fn resume(&mut self) -> Result<(), Trouble> {
        let mut doubts = std::mem::take(&mut self.doubts);
        doubts.extend(doubts_of(&self.lanes));
        let again = Work::begin(self.cx, self.route.clone(), None).await?;
        let again = again.ok_or_else(|| Trouble::new("the binary log has lost changes"))?;
        let is_back = self.route.serving == Copy::New;
        let is_unsure = |t: &MovingTable| t.may_collide() || is_back && t.crossing.is_some();
        if !self.route.tables.iter().any(is_unsure) {
            // What was being written is written again, and the server warns again.
            again.shared.is_suspect.set(self.shared.is_suspect.get());
        }
        // Only what was compared is switched, and it is compared still, unless it has to be copied anew.
        let is_whole = again.lanes.values().all(|l| l.is_whole());
        *self = match is_whole {
            true => Work {
                doubts,
                pass: None,
                ..again
            },
            false => again,
        };
        Ok(())
    }
}
