//! Redistributions: what moves, and how far it is.

use super::{App, Reply, failed};
use crate::openapi::{Read, Resource, Schema, Variant};
use admin_types::reshard::{ReshardAdvice, ReshardView};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::past::ReshardRecord;
use catalog::{JobId, Reshard, State as Known};
use std::time::Duration;

/// How long advice waits for the sizes of tables; shardctl waits longer for the advice.
const SIZES_TIME: Duration = Duration::from_secs(20);

pub(super) const RESOURCE: Resource = Resource {
    reads: &[
        Read {
            path: "/v1/reshards",
            answer: "Reshard[]",
            summary: "Redistributions that are not over",
        },
        Read {
            path: "/v1/reshards/advice",
            answer: "ReshardAdvice[]",
            summary: "How load and bytes of each table group are spread, and what would even them out",
        },
        Read {
            path: "/v1/reshards/history",
            answer: "ReshardRecord[]",
            summary: "What became of the last redistributions, the newest first",
        },
    ],
    schemas: &[
        Schema {
            name: "ReshardWhat",
            // Exactly one of them.
            fields: &[
                ("spread", "any?"),
                ("drain", "any?"),
                ("remove", "any?"),
                ("move", "any?"),
                ("slots", "any?"),
                ("key", "any?"),
                ("rules", "any?"),
            ],
        },
        Schema {
            name: "GuestChoices",
            fields: &[("collations", "any?"), ("to_guest", "boolean?")],
        },
        Schema {
            name: "ReshardAdvice",
            fields: &[
                ("tables", "string"),
                ("shards", "any"),
                ("moves", "any"),
                ("note", "string"),
                ("is_uneven_in_size", "boolean"),
            ],
        },
        Schema {
            name: "ReshardRecord",
            fields: &[
                ("job", "integer"),
                ("text", "string"),
                ("who", "string"),
                ("began_ms", "integer"),
                ("switched_ms", "integer?"),
                ("ended", "any?"),
                ("rows", "integer"),
                ("pause_ms", "integer?"),
            ],
        },
        Schema {
            name: "ReshardLimits",
            fields: &[
                ("paused", "boolean?"),
                ("rows_per_second", "integer?"),
                ("threads_running_max", "integer?"),
                ("replica_lag_s_max", "integer?"),
                ("commit_ms_max", "integer?"),
                ("work_percent_max", "integer?"),
                ("streams_max", "integer?"),
                ("pause_ms_max", "integer?"),
                ("way_back_s", "integer?"),
                ("transaction_s_max", "integer?"),
                ("between", "string?"),
            ],
        },
        Schema {
            name: "Reshard",
            fields: &[
                ("job", "integer"),
                ("text", "string"),
                ("phase", "string"),
                ("stage", "string"),
                ("joins", "boolean"),
                ("goal", "string"),
                ("limits", "any"),
                ("driver", "string"),
                ("tables", "any"),
                ("rows_per_second", "integer"),
                ("lag_ms", "integer"),
                ("pause_ms", "integer?"),
                ("attempts_given_up", "integer"),
                ("transactions_ended", "integer"),
                ("trouble", "string"),
            ],
        },
    ],
    orders: &[
        Variant {
            name: "reshard",
            fields: &[
                ("what", "ReshardWhat"),
                ("auto", "boolean"),
                ("limits", "ReshardLimits"),
                ("guests", "GuestChoices?"),
            ],
        },
        Variant {
            name: "aim_reshard",
            fields: &[("job", "integer"), ("goal", "string")],
        },
        Variant {
            name: "limit_reshard",
            fields: &[("job", "integer"), ("limits", "ReshardLimits")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/reshards", get(list))
        .route("/v1/reshards/advice", get(advice))
        .route("/v1/reshards/history", get(history))
}

async fn history(State(app): State<App>) -> Reply<Vec<ReshardRecord>> {
    let state = app.orders.meta().state().await.map_err(failed)?;
    let mut all: Vec<_> = state.past_reshards.into_iter().rev().collect();
    // A record is brought up to date when the catalog changes; the pause is noted after the switch.
    for record in &mut all {
        let noted = state.reshards.get(&record.job).and_then(|p| p.pause_ms);
        record.pause_ms = noted.or(record.pause_ms);
    }
    Ok(Json(all))
}

async fn advice(State(app): State<App>) -> Json<Vec<ReshardAdvice>> {
    let loads = app.orders.proxies().partitions().await;
    let catalog = app.orders.meta().watch().borrow().clone();
    let sizes = app.orders.table_sizes(SIZES_TIME).await;
    Json(control::advise(
        &catalog,
        &loads,
        &sizes.unwrap_or_default(),
    ))
}

async fn list(State(app): State<App>) -> Reply<Vec<ReshardView>> {
    let state = app.orders.meta().state().await.map_err(failed)?;
    Ok(Json(reshards(&state)))
}

/// The redistributions of a state.
pub(crate) fn reshards(state: &Known) -> Vec<ReshardView> {
    let all = state.catalog.reshards.iter();
    all.map(|(id, r)| view(state, *id, r)).collect()
}

fn view(state: &Known, id: JobId, r: &Reshard) -> ReshardView {
    let known = state.reshards.get(&id).cloned().unwrap_or_default();
    let driver = state.incarnations.get(&r.driver);
    ReshardView {
        job: id.0,
        text: r.asked.text.clone(),
        phase: r.phase.name().to_string(),
        // It notes what it does now and then: small tables have moved before the first time.
        stage: match (known.stage.is_empty(), r.driver, r.phase.is_switched()) {
            (false, ..) => known.stage,
            (true, _, true) => "done; the way back is open".to_string(),
            (true, 0, false) => "waiting for a proxy to take it".to_string(),
            (true, _, false) => "preparing".to_string(),
        },
        joins: !r.asked.joins.is_empty(),
        goal: r.asked.goal,
        limits: r.asked.limits.clone(),
        driver: driver.map(|i| i.name.clone()).unwrap_or_default(),
        tables: known.tables,
        rows_per_second: known.rows_per_second,
        lag_ms: known.lag_ms,
        pause_ms: known.pause_ms,
        attempts_given_up: known.attempts_given_up,
        transactions_ended: known.transactions_ended,
        trouble: known.trouble,
    }
}
