//! `shardctl reshard`: rows move to other shards while applications go on.

mod advice;
mod bars;
mod history;
mod start;

pub(crate) use start::start_and_end;

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::output::{json, maybe, table};
use admin_types::order::Order;
use admin_types::reshard::{GuestChoices, LimitChange, ReshardView, ReshardWhat, TableRule};
use catalog::DayWindow;
use catalog::past::ReshardRecord;
use catalog::reshard::Goal;
use clap::{Args, Subcommand};
use start::{carried_out, start};

/// What is to move.
#[derive(Debug, Clone, Args)]
#[group(id = "what", required = true, multiple = false)]
pub(crate) struct What {
    /// Spread sharded tables evenly over all shards that are enabled; DATABASE.TABLE for one table group
    /// only.
    #[arg(long, value_name = "TABLE", num_args = 0..=1, default_missing_value = "")]
    spread: Option<String>,
    /// Take every row off one shard, or several.
    #[arg(long, value_name = "SHARD", num_args = 1..)]
    drain: Option<Vec<String>>,
    /// Give a table, with its table group, another sharding rule: `shop.orders 'HASH (id) ON (s1, s2)'`.
    /// Several times for tables that foreign keys connect.
    #[arg(long, value_names = ["TABLE", "RULE"], num_args = 2)]
    rule: Option<Vec<String>>,
    /// Move one partition of a table group: `shop.orders p3 s2`.
    #[arg(long, value_names = ["TABLE", "PARTITION", "SHARD"], num_args = 3)]
    partition: Option<Vec<String>>,
    /// Move hash slots of a table group, of those from 0 to 16383: `shop.orders 0-99 s3`.
    #[arg(long, value_names = ["TABLE", "SLOTS", "SHARD"], num_args = 3)]
    slots: Option<Vec<String>>,
    /// Move the rows of one sharding key of a table group, a customer that is too large for instance:
    /// `shop.orders 4711 s4`. Values of a key of several columns stand side by side with commas between.
    #[arg(
        long,
        value_names = ["TABLE", "KEY", "SHARD"],
        num_args = 3,
        allow_negative_numbers = true
    )]
    key: Option<Vec<String>>,
}

/// That, and by what it is spread.
#[derive(Debug, Clone, Args)]
pub(crate) struct Moving {
    #[command(flatten)]
    what: What,
    /// With --spread: partitions of ranges and lists count by the statements on them, not each as one.
    #[arg(long, requires = "spread")]
    by_load: bool,
    /// With --spread: they count by their bytes. The sharding keys of all rows are read for that.
    #[arg(long, requires = "spread", conflicts_with = "by_load")]
    by_size: bool,
    /// For tables that come from a guest or go to one: texts of the collation FROM, which the other kind of
    /// server lacks, are compared and sorted by TO from then on. Several times for several.
    #[arg(long, value_name = "FROM=TO", value_parser = two_collations)]
    collation: Vec<(String, String)>,
    /// With --rule TABLE 'SINGLE ON GUEST': the table may go to a guest, where no proxy serves it any more.
    #[arg(long, requires = "rule")]
    to_guest: bool,
}

fn two_collations(text: &str) -> Result<(String, String), String> {
    let example = "name two collations, as in utf8mb4_0900_ai_ci=utf8mb4_unicode_520_ci";
    let (from, to) = text.split_once('=').ok_or(example)?;
    Ok((from.to_string(), to.to_string()))
}

impl Moving {
    fn order(&self, auto: bool, limits: LimitChange) -> Result<Order, String> {
        Ok(Order::Reshard {
            what: self.what.read(self.by_load, self.by_size)?,
            auto,
            limits,
            guests: GuestChoices {
                collations: self.collation.iter().cloned().collect(),
                to_guest: self.to_guest,
            },
        })
    }
}

impl What {
    fn read(&self, by_load: bool, by_size: bool) -> Result<ReshardWhat, String> {
        if let Some(table) = &self.spread {
            let table = Some(table.clone()).filter(|t| !t.is_empty());
            return Ok(ReshardWhat::Spread {
                table,
                by_load,
                by_size,
            });
        }
        if let Some(shards) = self.drain.clone() {
            return Ok(ReshardWhat::Drain { shards });
        }
        if let Some([table, slots, shard]) = self.slots.as_deref() {
            let (first, last) = slots.split_once('-').unwrap_or((slots, slots));
            let wrong =
                |_| format!("{slots} are no slots: name one, or the first and the last as 0-99");
            return Ok(ReshardWhat::Slots {
                table: table.clone(),
                first: first.parse().map_err(wrong)?,
                last: last.parse().map_err(wrong)?,
                shard: shard.clone(),
            });
        }
        if let Some([table, key, shard]) = self.key.as_deref() {
            return Ok(ReshardWhat::Key {
                table: table.clone(),
                key: key.clone(),
                shard: shard.clone(),
            });
        }
        match (self.rule.as_deref(), self.partition.as_deref()) {
            (Some(rules), _) => Ok(ReshardWhat::Rules {
                tables: rules.chunks_exact(2).map(rule).collect(),
            }),
            (_, Some([table, partition, shard])) => Ok(ReshardWhat::Move {
                table: table.clone(),
                partition: partition.clone(),
                shard: shard.clone(),
            }),
            _ => Err(
                "say what is to move: --spread, --drain, --rule, --partition, --slots or --key"
                    .into(),
            ),
        }
    }
}

fn rule(of: &[String]) -> TableRule {
    TableRule {
        table: of[0].clone(),
        clause: of[1].clone(),
    }
}

/// How fast, and how patiently.
#[derive(Debug, Clone, Args)]
pub(crate) struct Limits {
    /// Rows copied in a second at most; 0 is no limit.
    #[arg(long)]
    rows_per_second: Option<u64>,
    /// Copying waits while more statements than this run on a server; 0 is no limit.
    #[arg(long)]
    threads_running_max: Option<u32>,
    /// Copying waits while a replica of a server is further behind than so many seconds; 0 is no limit.
    #[arg(long)]
    replica_lag_s_max: Option<u32>,
    /// Copying waits while a small commit takes longer on a server; 0 is no limit.
    #[arg(long)]
    commit_ms_max: Option<u32>,
    /// Copy rows in this part of the time, and rest between: 1 to 100.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    work_percent_max: Option<u8>,
    /// Copy rows from no more shards than these at the same time; 0 is no limit.
    #[arg(long)]
    streams_max: Option<u16>,
    /// Longest time that statements on the tables wait for one attempt to switch.
    #[arg(long)]
    pause_ms_max: Option<u32>,
    /// A transaction that has used one of the tables may keep the switch waiting for so long; then its
    /// connection is ended. 0 is no limit.
    #[arg(long)]
    transaction_s_max: Option<u32>,
    /// How long the way back stays open after the switch.
    #[arg(long)]
    way_back_s: Option<u64>,
    /// Copy rows, and switch, in this part of the day alone (UTC), as 22:00-06:00; `always` lifts it.
    #[arg(long, value_name = "HOURS")]
    between: Option<DayWindow>,
}

impl Limits {
    fn read(&self, paused: Option<bool>) -> LimitChange {
        LimitChange {
            paused,
            rows_per_second: self.rows_per_second,
            threads_running_max: self.threads_running_max,
            replica_lag_s_max: self.replica_lag_s_max,
            commit_ms_max: self.commit_ms_max,
            work_percent_max: self.work_percent_max,
            streams_max: self.streams_max,
            pause_ms_max: self.pause_ms_max,
            way_back_s: self.way_back_s,
            transaction_s_max: self.transaction_s_max,
            between: self.between,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// What would move, and what stands in the way; nothing happens.
    Plan {
        #[command(flatten)]
        what: Moving,
    },
    /// How load and bytes of each table group are spread, and what would even them out.
    Advise,
    /// Start to copy rows; applications go on as before.
    #[command(
        after_help = "Examples:\n  shardctl reshard start --spread --auto --wait\n  \
        shardctl reshard start --drain s3 s4 --auto --wait --yes\n  \
        shardctl reshard start --rule shop.orders 'HASH (customer_id)' --auto\n  \
        shardctl reshard start --partition shop.orders p2019 s4\n  \
        shardctl reshard start --key shop.orders 4711 s4 --auto --wait"
    )]
    Start {
        #[command(flatten)]
        what: Moving,
        /// Switch as soon as everything is copied, without waiting for `cutover`.
        #[arg(long)]
        auto: bool,
        /// Return when it has switched, or, without --auto, when it could; shows how far it is. Fails if it
        /// is cancelled or taken back meanwhile.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        how: How,
    },
    /// Redistributions that are not over.
    Status {
        /// Only this one.
        job: Option<u64>,
        /// Show how far they are until all are at their goal.
        #[arg(long, short)]
        watch: bool,
    },
    /// What became of the last redistributions, the newest first.
    History,
    /// Switch: rows are served from their new places.
    Cutover {
        /// The redistribution.
        job: u64,
        /// Return when it has switched.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        how: How,
    },
    /// Switch back: rows are served from where they were, with every change since.
    Rollback {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        how: How,
    },
    /// End the way back: the old copies are dropped.
    Finish {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        how: How,
    },
    /// Give up one that has not switched yet: the new copies are dropped.
    Cancel {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        how: How,
    },
    /// Copy no more rows for now, and do not switch.
    Pause {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        how: How,
    },
    /// Go on after a pause.
    Resume {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        how: How,
    },
    /// Other limits.
    Set {
        /// The redistribution.
        job: u64,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        how: How,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
    let none = LimitChange::default;
    let paused = |paused| LimitChange {
        paused: Some(paused),
        ..none()
    };
    match verb {
        Verb::Plan { what } => {
            let order = what.order(false, none())?;
            let how = How {
                dry_run: true,
                yes: false,
                expected_epoch: None,
            };
            client.order(order, &how, None).await
        }
        Verb::Advise => advice::show(client).await,
        Verb::Start {
            what,
            auto,
            wait,
            limits,
            how,
        } => {
            let order = what.order(*auto, limits.read(None))?;
            start(client, order, *wait, how).await
        }
        Verb::Status { job, watch } => status(client, *job, *watch).await,
        Verb::History => history::show(client).await,
        Verb::Cutover { job, wait, how } if *wait && !how.dry_run => {
            let goal = Goal::Switched;
            carried_out(client, Order::AimReshard { job: *job, goal }, how).await?;
            bars::watch(client, &[*job], bars::Until::Goal).await
        }
        Verb::Cutover { job, how, .. } => aim(client, *job, Goal::Switched, how, None).await,
        Verb::Rollback { job, how } => aim(client, *job, Goal::SwitchedBack, how, None).await,
        Verb::Finish { job, how } => {
            let danger = "The old copies are dropped, and there is no way back.";
            aim(client, *job, Goal::Ended, how, Some(danger)).await
        }
        Verb::Cancel { job, how } => {
            if find(client, *job).await?.is_switched() {
                let text = format!(
                    "redistribution {job} has switched already: `rollback` takes it back, `finish` ends it"
                );
                return Err(text.into());
            }
            aim(client, *job, Goal::Ended, how, None).await
        }
        Verb::Pause { job, how } => limit(client, *job, paused(true), how).await,
        Verb::Resume { job, how } => limit(client, *job, paused(false), how).await,
        Verb::Set { job, limits, how } => limit(client, *job, limits.read(None), how).await,
    }
}

async fn aim(client: &Client, job: u64, goal: Goal, how: &How, danger: Option<&str>) -> Shown {
    let order = Order::AimReshard { job, goal };
    client.order(order, how, danger).await
}

async fn limit(client: &Client, job: u64, limits: LimitChange, how: &How) -> Shown {
    let order = Order::LimitReshard { job, limits };
    client.order(order, how, None).await
}

async fn list(client: &Client) -> Result<Vec<ReshardView>, crate::Failed> {
    client.get("/v1/reshards").await
}

async fn past(client: &Client) -> Result<Vec<ReshardRecord>, crate::Failed> {
    client.get("/v1/reshards/history").await
}

async fn find(client: &Client, job: u64) -> Result<ReshardView, crate::Failed> {
    let found = list(client).await?.into_iter().find(|r| r.job == job);
    let missing =
        || format!("there is no redistribution {job}; `shardctl reshard status` shows all");
    found.ok_or_else(|| missing().into())
}

async fn status(client: &Client, job: Option<u64>, watch: bool) -> Shown {
    let mut all = list(client).await?;
    all.retain(|r| job.is_none_or(|j| j == r.job));
    if watch {
        let jobs = job.map_or_else(|| all.iter().map(|r| r.job).collect(), |job| vec![job]);
        let is_undone = |r: &&ReshardView| matches!(r.goal, Goal::SwitchedBack | Goal::Ended);
        let undone: Vec<u64> = all.iter().filter(is_undone).map(|r| r.job).collect();
        return bars::watch_also_undone(client, (&jobs, &undone), bars::Until::Goal).await;
    }
    if client.format == Format::Json {
        return json(&all);
    }
    let row = |r: &ReshardView| {
        let (copied, total) = r.rows();
        vec![
            r.job.to_string(),
            r.phase.clone(),
            r.stage.clone(),
            format!("{copied} of {total}"),
            r.rows_per_second.to_string(),
            r.lag_ms.to_string(),
            maybe(&r.pause_ms),
            r.text.clone(),
        ]
    };
    let head = [
        "job", "phase", "doing", "rows", "rows/s", "lag ms", "pause ms", "what",
    ];
    table(&head, all.iter().map(row).collect());
    for r in all.iter().filter(|r| !r.trouble.is_empty()) {
        println!("\n{}: {}", r.job, r.trouble);
    }
    Ok(0)
}
