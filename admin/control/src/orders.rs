//! An order of a DBA: checked as far as this process can, tried on a copy of the state or submitted, and
//! answered when the proxies work by it.

use crate::import::{Wanted, WholeDatabase};
use crate::proxies::Proxies;
use crate::refresh::Refresh;
use crate::traffic::now_ms;
use crate::transactions::Ending;
use crate::visits::Visits;
use crate::{Cluster, ShardConfig, reshard};
use admin_types::order::{Order, OrderReply, OrderRequest};
use admin_types::report::{Report, Severity};
use admin_types::reshard::{GuestChoices, LimitChange, ReshardWhat, TableRule};
use admin_types::sequence::draws_ids;
use admin_types::transaction::{TransactionList, TransactionView};
use catalog::reshard::{Goal, ReshardLimits, ReshardStep};
use catalog::{Answer, Change, Command, Fence, JobId, PendingRule, Proposal, Rejected, TableName};
use meta_client::{BoxFuture, MetaError, MetaService};
use schema::rule;
use schema::size::TableSizes;
use sql::shard_by::{Rule, parse_rule};
use std::sync::Arc;
use std::time::Duration;

/// What the admin port may ask for. It may be used from any thread.
pub struct Orders {
    cluster: Arc<Cluster>,
    visits: Visits,
}

fn invalid(why: impl Into<String>) -> MetaError {
    Rejected::Invalid(why.into()).into()
}

/// An order to whoever drives the job.
fn reshard_step(job: u64, step: ReshardStep) -> Change {
    let (job, driver) = (JobId(job), 0);
    Change::Catalog(Command::Reshard { job, driver, step })
}

fn put_server((name, host, port): (String, String, u16), is_guest: bool) -> Change {
    Change::Catalog(match is_guest {
        true => Command::PutGuest { name, host, port },
        false => Command::PutShard { name, host, port },
    })
}

/// A shard's name stands in rules and in file names.
fn check_shard_name(name: &str) -> Result<(), MetaError> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
    if (1..=64).contains(&name.len()) && name.bytes().all(plain) {
        return Ok(());
    }
    Err(invalid(
        "a shard's name has 1 to 64 letters, digits, _ and -",
    ))
}

impl Orders {
    /// Starts what talks to shards; their connections stay on this thread. `new_shards` is the account
    /// for shards that `accounts` does not name. Tables are compared with the catalog every
    /// `drift_check`, or only by an inspection if it is zero.
    pub fn start(
        cluster: Arc<Cluster>,
        accounts: Vec<ShardConfig>,
        new_shards: Option<ShardConfig>,
        drift_check: Duration,
    ) -> Self {
        let visits = Visits::start(cluster.clone(), accounts, new_shards, drift_check);
        Self { cluster, visits }
    }

    /// The metadata service.
    pub fn meta(&self) -> &dyn MetaService {
        &*self.cluster.meta
    }

    /// What orders work with.
    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// What may be asked of every proxy.
    pub fn proxies(&self) -> &Proxies {
        &self.cluster.proxies
    }

    /// A health report of everything.
    pub fn inspect(&self) -> BoxFuture<Report> {
        self.visits.inspect()
    }

    /// How large tables are, about; `None` if the shards take longer to say it. Then it is known soon.
    pub async fn table_sizes(&self, wait: Duration) -> Option<Arc<TableSizes>> {
        let asked = self.visits.sizes();
        tokio::time::timeout(wait, asked).await.ok()
    }

    /// Branches of transactions over several shards that wait for a decision.
    pub fn transactions(&self) -> BoxFuture<Result<TransactionList, MetaError>> {
        self.visits.transactions()
    }

    /// What became of one.
    pub fn transaction(&self, name: String) -> BoxFuture<Result<TransactionView, MetaError>> {
        self.visits.transaction(name)
    }

    /// The name of a database or table as the catalog would have it.
    pub fn name_as_kept(&self, name: &str) -> String {
        sql::name_case::as_kept(name, self.cluster.catalog().lower_case_names).into_owned()
    }

    /// Carries an order out in somebody's name, or says what it would do.
    pub async fn carry_out(&self, who: &str, asked: OrderRequest) -> Result<OrderReply, MetaError> {
        let OrderRequest {
            mut order,
            dry_run,
            expected_epoch,
        } = asked;
        for name in order.names_mut() {
            *name = self.name_as_kept(name);
        }
        if let Order::AimReshard { job, goal } = order {
            self.check_not_paused(job, goal)?;
            if goal == Goal::SwitchedBack {
                self.check_way_back(job).await?;
            }
        }
        let (answer, mut notes) = match order {
            Order::ImportTable { .. }
            | Order::ImportDatabase { .. }
            | Order::RefreshTable { .. }
            | Order::Reshard { .. }
            | Order::ResolveTransaction { .. } => {
                self.check_epoch(expected_epoch)?;
                self.on_shards(who, order, (dry_run, expected_epoch))
                    .await?
            }
            Order::AimReshard {
                job,
                goal: goal @ Goal::Switched,
            } if dry_run => {
                let step = reshard_step(job, ReshardStep::Aim(goal));
                let answer = self.tried(who, step, expected_epoch).await?;
                let seen = self.visits.rehearse(JobId(job)).await?;
                if !seen.in_the_way.is_empty() {
                    return Err(invalid(seen.in_the_way.join("; ")));
                }
                (answer, seen.fine)
            }
            order => {
                if matches!(order, Order::Traffic(_) | Order::Silence(_)) && !dry_run {
                    self.drop_expired(who).await;
                }
                let place = self.place_taken(&order).filter(|_| !dry_run);
                let (change, notes) = self.checked(order).await?;
                if let Some((name, host, port)) = place {
                    let taken = self.visits.take(&name, &host, port).await;
                    taken.map_err(invalid)?;
                }
                let done = match dry_run {
                    true => self.tried(who, change, expected_epoch).await,
                    false => self.made(who, change, expected_epoch).await,
                };
                (done?, notes)
            }
        };
        if !dry_run {
            notes.extend(self.behind(&answer).await);
        }
        Ok(OrderReply {
            dry_run,
            answer,
            notes,
        })
    }

    /// The server that is to take a shard's place, whatever rows it has.
    fn place_taken(&self, order: &Order) -> Option<(String, String, u16)> {
        match order {
            Order::PutShard {
                name,
                host,
                port,
                force: true,
                guest: false,
            } if self.cluster.catalog().shard_named(name).is_some() => {
                Some((name.clone(), host.clone(), *port))
            }
            _ => None,
        }
    }

    /// Carries out what shards are read for.
    async fn on_shards(
        &self,
        who: &str,
        order: Order,
        (dry_run, expected_epoch): (bool, Option<u64>),
    ) -> Result<(Answer, Vec<String>), MetaError> {
        match order {
            Order::ImportTable {
                database,
                table,
                clause,
            } => {
                let wanted = Wanted {
                    name: TableName::new(database, table),
                    rule: self.rule(&clause).map_err(invalid)?,
                    clause,
                    who: who.to_string(),
                    dry_run,
                };
                let imported = self.visits.import(wanted).await?;
                Ok((imported.answer, imported.notes))
            }
            Order::ImportDatabase { name, shard } => {
                let wanted = WholeDatabase {
                    name,
                    shard,
                    who: who.to_string(),
                    dry_run,
                };
                self.visits.import_database(wanted).await
            }
            Order::RefreshTable { database, table } => {
                let wanted = Refresh {
                    table: TableName::new(database, table),
                    who: who.to_string(),
                    dry_run,
                };
                self.visits.refresh(wanted).await
            }
            Order::ResolveTransaction { transaction, keep } => {
                let ending = Ending {
                    transaction,
                    keep,
                    who: who.to_string(),
                    dry_run,
                };
                self.visits.resolve(ending).await
            }
            Order::Reshard {
                what: ReshardWhat::Remove { shard: name },
                ..
            } if self.cluster.catalog().guest_named(&name).is_some() => {
                self.remove_guest(who, name, (dry_run, expected_epoch))
                    .await
            }
            Order::Reshard {
                what,
                auto,
                limits,
                guests,
            } => {
                let asked = (what, auto, limits, guests);
                let wanted = self.reshard(who, asked, (dry_run, expected_epoch))?;
                self.visits.reshard(wanted).await
            }
            _ => Err(invalid("no shard is read for it")),
        }
    }

    /// No statement uses a guest, so it leaves at once, also when its server is gone.
    async fn remove_guest(
        &self,
        who: &str,
        name: String,
        (dry_run, expected_epoch): (bool, Option<u64>),
    ) -> Result<(Answer, Vec<String>), MetaError> {
        let catalog = self.cluster.catalog();
        let guest = catalog.guest_named(&name).into_iter();
        let tables = guest.flat_map(|g| catalog.tables_only_on(g.id));
        let notes = tables.map(|t| format!("{} stays on {name}, and is forgotten", t.name));
        let notes = notes.collect();
        let change = Change::Catalog(Command::RemoveGuest { name });
        let answer = match dry_run {
            true => self.tried(who, change, expected_epoch).await,
            false => self.made(who, change, expected_epoch).await,
        };
        Ok((answer?, notes))
    }

    /// Who does not work by a change yet. It is made: they only learn of it later.
    async fn behind(&self, answer: &Answer) -> Option<String> {
        let Answer::Done { epoch } = answer else {
            return None;
        };
        let settled = self.cluster.settle(*epoch, Vec::new(), Duration::ZERO);
        let why = settled.await.err()?;
        Some(format!("not everybody works by it yet: {why}"))
    }

    /// Redistributions as they are asked for, with the rule read.
    fn reshard(
        &self,
        who: &str,
        (what, auto, limits, guests): (ReshardWhat, bool, LimitChange, GuestChoices),
        (dry_run, expected_epoch): (bool, Option<u64>),
    ) -> Result<reshard::Wanted, MetaError> {
        let asked = match &what {
            ReshardWhat::Rules { tables } => tables.clone(),
            _ => Vec::new(),
        };
        let read = |r: TableRule| Ok((self.rule(&r.clause).map_err(invalid)?, r));
        let rules: Result<Vec<_>, MetaError> = asked.into_iter().map(read).collect();
        Ok(reshard::Wanted {
            what,
            rules: rules?,
            guests,
            auto,
            limits: limits.on(&ReshardLimits::default()),
            who: who.to_string(),
            dry_run,
            expected_epoch,
        })
    }

    /// An order to switch must not seem to be carried out, and wait without end.
    fn check_not_paused(&self, job: u64, goal: Goal) -> Result<(), MetaError> {
        let catalog = self.cluster.catalog();
        let known = catalog.reshards.get(&JobId(job));
        let switches = matches!(goal, Goal::Switched | Goal::SwitchedBack);
        match switches && known.is_some_and(|r| r.asked.limits.paused) {
            true => Err(invalid(format!(
                "redistribution {job} is paused: go on with `shardctl reshard resume {job}` first"
            ))),
            false => Ok(()),
        }
    }

    /// Nor must an order to switch back where the old copies follow no more.
    async fn check_way_back(&self, job: u64) -> Result<(), MetaError> {
        let state = self.meta().state().await?;
        let progress = state.reshards.get(&JobId(job));
        match progress.filter(|p| p.stage == rebalance::NO_WAY_BACK) {
            Some(p) => Err(invalid(format!(
                "redistribution {job} cannot be taken back: {}",
                p.trouble
            ))),
            None => Ok(()),
        }
    }

    fn check_epoch(&self, expected: Option<u64>) -> Result<(), MetaError> {
        let now = self.cluster.catalog().epoch;
        match expected.filter(|e| *e != now) {
            Some(expected) => Err(Rejected::Epoch { expected, now }.into()),
            None => Ok(()),
        }
    }

    /// The answer that the service would give: the same code, on a copy of its state.
    async fn tried(
        &self,
        who: &str,
        change: Change,
        expected_epoch: Option<u64>,
    ) -> Result<Answer, MetaError> {
        let mut state = self.meta().state().await?;
        let proposal = Proposal {
            request: "dry run".to_string(),
            who: who.to_string(),
            at_ms: 0,
            expected_epoch,
            change,
        };
        match state.apply(&proposal) {
            Answer::Rejected(why) => Err(why.into()),
            answer => Ok(answer),
        }
    }

    async fn made(
        &self,
        who: &str,
        change: Change,
        expected_epoch: Option<u64>,
    ) -> Result<Answer, MetaError> {
        let catalog = self.cluster.catalog();
        if let Change::Catalog(put @ Command::PutShard { name, host, port }) = &change
            && catalog.shard_named(name).is_none()
        {
            // What the service would refuse must not touch the server either.
            catalog.apply(put)?;
            // A statement that is on its way to the shards does not know the new one.
            if let Some(job) = catalog.jobs.values().next() {
                let why = "a change of structure is not done yet (SHOW DDL JOBS): job";
                return Err(invalid(format!("{why} {}", job.id.0)));
            }
            let prepared = self.visits.prepare(name, host, *port).await;
            prepared.map_err(invalid)?;
            let answer = self
                .meta()
                .submit(who, change.clone(), expected_epoch)
                .await?;
            // Tables that were made meanwhile did not reach it.
            let prepared = self.visits.prepare(name, host, *port).await;
            prepared.map_err(invalid)?;
            return Ok(answer);
        }
        if let Change::Catalog(put @ Command::PutGuest { name, host, port }) = &change {
            catalog.apply(put)?;
            let taken = self.visits.take(name, host, *port).await;
            taken.map_err(invalid)?;
        }
        self.meta().submit(who, change, expected_epoch).await
    }

    /// The change behind an order, once what can be checked from here is checked.
    async fn checked(&self, order: Order) -> Result<(Change, Vec<String>), MetaError> {
        let mut notes = Vec::new();
        let change = match order {
            Order::PutShard {
                name,
                host,
                port,
                force,
                guest,
            } => {
                notes = self.probed((&name, &host, port), (force, guest)).await?;
                put_server((name, host, port), guest)
            }
            Order::DisableShard { name, disabled } => {
                self.check_another_takes_tables(&name, disabled)?;
                Change::Catalog(Command::DisableShard { name, disabled })
            }
            Order::PutRule {
                database,
                table,
                clause,
            } => {
                let rule = self.rule(&clause).map_err(invalid)?;
                let checked = rule::check_shard_names(&self.cluster.catalog(), &rule.by);
                checked.map_err(|e| invalid(e.to_string()))?;
                let table = TableName::new(database, table);
                let rule = PendingRule { clause };
                Change::Catalog(Command::PutRule { table, rule })
            }
            Order::DropRule { database, table } => {
                let table = TableName::new(database, table);
                Change::Catalog(Command::DropRule { table })
            }
            Order::RaiseSequence {
                database,
                table,
                next,
            } => self.raised(&database, &table, next)?,
            Order::Set { name, value } => Change::Set { name, value },
            Order::Drain {
                incarnation,
                draining,
            } => Change::Drain {
                incarnation,
                draining,
            },
            Order::Fence { incarnation } => Change::Fence(Fence::new(incarnation, "by order")),
            Order::AimReshard { job, goal } => reshard_step(job, ReshardStep::Aim(goal)),
            Order::LimitReshard { job, limits } => {
                let catalog = self.cluster.catalog();
                let known = catalog.reshards.get(&JobId(job));
                let missing = || Rejected::Missing(format!("redistribution {job}"));
                let limits = limits.on(&known.ok_or_else(missing)?.asked.limits);
                reshard_step(job, ReshardStep::Limit(limits))
            }
            Order::ImportTable { .. }
            | Order::ImportDatabase { .. }
            | Order::RefreshTable { .. }
            | Order::Reshard { .. }
            | Order::ResolveTransaction { .. } => {
                return Err(invalid("shards are read for it first"));
            }
            Order::Traffic(order) => Change::Catalog(order.at(now_ms())),
            Order::Silence(order) => Change::Catalog(order.at(now_ms())),
            Order::User(order) => Change::Catalog(order.into()),
        };
        Ok((change, notes))
    }

    fn check_another_takes_tables(&self, name: &str, disabled: bool) -> Result<(), MetaError> {
        let catalog = self.cluster.catalog();
        let mut others = catalog.shards.values().filter(|s| s.name != name);
        if disabled && others.all(|s| s.disabled) {
            return Err(invalid("it is the last shard that takes new tables"));
        }
        Ok(())
    }

    fn raised(&self, database: &str, table: &str, next: u64) -> Result<Change, MetaError> {
        let catalog = self.cluster.catalog();
        let name = format!("{database}.{table}");
        let Some(found) = catalog.table(database, table) else {
            return Err(Rejected::Missing(format!("table {name}")).into());
        };
        if !draws_ids(found) {
            let why = format!("{name} draws no ids from the metadata service");
            return Err(invalid(why));
        }
        Ok(Change::RaiseSequence {
            table: found.id,
            next,
        })
    }

    /// Reads a sharding clause.
    fn rule(&self, clause: &str) -> Result<Rule, String> {
        let (text, mode) = (clause.as_bytes(), sql::LexMode::default());
        let flavor = self.cluster.flavor();
        let lexed = sql::Lexed::new(text, mode, flavor).map_err(|e| e.to_string())?;
        let rule = parse_rule(&mut sql::cursor::Cursor::new(text, &lexed.tokens, mode));
        rule.map_err(|e| e.to_string())
    }

    /// Inspects a server that is to be a shard; what is no obstacle becomes notes.
    async fn probed(
        &self,
        server: (&str, &str, u16),
        (force, as_guest): (bool, bool),
    ) -> Result<Vec<String>, MetaError> {
        check_shard_name(server.0)?;
        let found = self.visits.probe(server, as_guest).await;
        let bad = found.iter().find(|f| f.severity == Severity::Critical);
        if let (Some(first), false) = (bad, force) {
            return Err(invalid(format!(
                "{}: {}; {}",
                first.subject, first.text, first.advice
            )));
        }
        let noted = found.iter().filter(|f| f.severity > Severity::Ok);
        Ok(noted
            .map(|f| match f.advice.is_empty() {
                true => format!("{}: {}", f.subject, f.text),
                false => format!("{}: {}; {}", f.subject, f.text, f.advice),
            })
            .collect())
    }
}
