//! Orders that start redistributions, and the ways back of earlier ones that stand in their way.

use super::{bars, list, past};
use crate::cli::How;
use crate::client::Client;
use crate::{Failed, Shown};
use admin_types::order::{Order, OrderReply, OrderRequest};
use admin_types::reshard::ReshardView;
use catalog::reshard::Goal;
use std::time::{Duration, Instant};

/// How long the copies of an earlier redistribution may take to be dropped.
const END_TIME: Duration = Duration::from_secs(600);
/// For so long after a switch, the trouble of an attempt before it may still be shown.
const STALE_TIME: Duration = Duration::from_secs(3);

/// Starts redistributions, and returns when they are over.
pub(crate) async fn start_and_end(client: &Client, order: Order, how: &How) -> Shown {
    if how.dry_run {
        return client.order(order, how, None).await;
    }
    let started = started(client, order, how).await?;
    bars::watch(client, &started, bars::Until::Over).await
}

pub(super) async fn start(client: &Client, order: Order, wait: bool, how: &How) -> Shown {
    if how.dry_run {
        return client.order(order, how, None).await;
    }
    if !wait {
        let give = async || client.order(order.clone(), how, None).await;
        return ending_way_backs(client, how, give).await;
    }
    let started = started(client, order, how).await?;
    bars::watch(client, &started, bars::Until::Goal).await
}

/// Gives the order, and the numbers of what it has started: by the history, since one may be over already.
async fn started(client: &Client, order: Order, how: &How) -> Result<Vec<u64>, Failed> {
    let last = past(client).await?.iter().map(|r| r.job).max();
    carried_out(client, order, how).await?;
    let all = past(client).await?.into_iter().map(|r| r.job);
    Ok(all.filter(|j| Some(*j) > last).map(|j| j.0).collect())
}

/// Gives an order whose end is waited for; only that is the answer.
pub(super) async fn carried_out(client: &Client, order: Order, how: &How) -> Result<(), Failed> {
    let request = OrderRequest {
        order,
        dry_run: false,
        expected_epoch: how.expected_epoch,
    };
    let give = async || client.post("/v1/orders", &request).await;
    let reply: OrderReply = ending_way_backs(client, how, give).await?;
    reply.notes.iter().for_each(|n| eprintln!("{n}"));
    Ok(())
}

/// Gives an order; with `--yes`, the way back of an earlier redistribution ends where it stands in the way.
async fn ending_way_backs<T>(
    client: &Client,
    how: &How,
    give: impl AsyncFn() -> Result<T, Failed>,
) -> Result<T, Failed> {
    let mut ended = Vec::new();
    loop {
        let error = match give().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        // What ends changes the catalog, which somebody wants as it is.
        let job = named_in(&error.text).filter(|_| how.expected_epoch.is_none());
        let Some(job) = job.filter(|j| !ended.contains(j)) else {
            return Err(error);
        };
        // One in trouble may have the last copies of rows: a person has to look.
        let is_fine = |r: &ReshardView| !r.is_switched() || r.trouble.is_empty();
        match wait_for(client, job, STALE_TIME, is_fine).await? {
            None => {}
            Some(r) if r.goal == Goal::Ended || r.phase == "ending" => {}
            Some(r) if !r.is_switched() || !is_fine(&r) || r.goal == Goal::SwitchedBack => {
                return Err(error);
            }
            Some(_) if how.yes => finish(client, job).await?,
            Some(_) => {
                let text = format!("{}; or repeat this with --yes, which does that", error.text);
                return Err(text.into());
            }
        }
        if wait_for(client, job, END_TIME, |_| false).await?.is_some() {
            let text = format!(
                "redistribution {job} is not over yet: `shardctl reshard status` says why; repeat this then"
            );
            return Err(text.into());
        }
        ended.push(job);
    }
}

/// The redistribution that an order was refused for.
fn named_in(refusal: &str) -> Option<u64> {
    let (_, job) = refusal.rsplit_once("shardctl reshard finish ")?;
    let digits: String = job.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

async fn finish(client: &Client, job: u64) -> Result<(), Failed> {
    eprintln!("redistribution {job} ends, and with it its way back");
    let goal = Goal::Ended;
    let request = OrderRequest {
        order: Order::AimReshard { job, goal },
        dry_run: false,
        expected_epoch: None,
    };
    let _: OrderReply = client.post("/v1/orders", &request).await?;
    Ok(())
}

/// The job once it is as wanted or the time is up; `None` once it is over.
async fn wait_for(
    client: &Client,
    job: u64,
    limit: Duration,
    is_there: impl Fn(&ReshardView) -> bool,
) -> Result<Option<ReshardView>, Failed> {
    let until = Instant::now() + limit;
    loop {
        let now = list(client).await?.into_iter().find(|r| r.job == job);
        if now.as_ref().is_none_or(&is_there) || Instant::now() > until {
            return Ok(now);
        }
        tokio::time::sleep(bars::LOOK).await;
    }
}
