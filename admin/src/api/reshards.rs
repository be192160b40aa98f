//! `/v1/reshards`: progress and history of resharding jobs, and balancing advice.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::reshard::{ReshardAdvice, ReshardView};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::job_history::ReshardRecord;
use catalog::{JobId, Reshard, State as MetaState};
use std::time::Duration;

/// How long the advice endpoint waits for table sizes. Shorter than the read timeout of `shardctl`.
const SIZES_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[
        GetEndpoint {
            path: "/v1/reshards",
            response: "Reshard[]",
            summary: "List unfinished resharding jobs",
        },
        GetEndpoint {
            path: "/v1/reshards/advice",
            response: "ReshardAdvice[]",
            summary: "Get the load and size of each table group by shard, with suggested moves",
        },
        GetEndpoint {
            path: "/v1/reshards/history",
            response: "ReshardRecord[]",
            summary: "List recent resharding jobs and their outcomes, newest first",
        },
    ],
    schemas: &[
        Schema {
            name: "ReshardOperation",
            // Exactly one field must be set.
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
            name: "ExternalServerOptions",
            fields: &[("collations", "any?"), ("to_external", "boolean?")],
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
                ("started_at_ms", "integer"),
                ("cutover_at_ms", "integer?"),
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
                ("rollback_window_s", "integer?"),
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
                ("adds_shard", "boolean"),
                ("goal", "string"),
                ("limits", "any"),
                ("driver", "string"),
                ("tables", "any"),
                ("rows_per_second", "integer"),
                ("lag_ms", "integer"),
                ("pause_ms", "integer?"),
                ("aborted_cutovers", "integer"),
                ("killed_transactions", "integer"),
                ("last_error", "string"),
            ],
        },
    ],
    commands: &[
        Variant {
            name: "reshard",
            fields: &[
                ("operation", "ReshardOperation"),
                ("auto", "boolean"),
                ("limits", "ReshardLimits"),
                ("external", "ExternalServerOptions?"),
            ],
        },
        Variant {
            name: "set_reshard_goal",
            fields: &[("job", "integer"), ("goal", "string")],
        },
        Variant {
            name: "set_reshard_limits",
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

async fn history(State(app): State<App>) -> ApiResult<Vec<ReshardRecord>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let mut all: Vec<_> = state.reshard_history.into_iter().rev().collect();
    // A history record is updated only when the catalog changes, but the pause is reported after the cutover.
    for record in &mut all {
        let reported = state.reshards.get(&record.job).and_then(|p| p.pause_ms);
        record.pause_ms = reported.or(record.pause_ms);
    }
    Ok(Json(all))
}

async fn advice(State(app): State<App>) -> Json<Vec<ReshardAdvice>> {
    let loads = app.controller.proxies().partitions().await;
    let catalog = app.controller.meta().watch().borrow().clone();
    let sizes = app.controller.table_sizes(SIZES_TIMEOUT).await;
    Json(control::advise(
        &catalog,
        &loads,
        &sizes.unwrap_or_default(),
    ))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<ReshardView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    Ok(Json(reshards(&state)))
}

/// Returns the unfinished resharding jobs in `state`.
pub(crate) fn reshards(state: &MetaState) -> Vec<ReshardView> {
    let all = state.catalog.reshards.iter();
    all.map(|(id, r)| view(state, *id, r)).collect()
}

fn view(state: &MetaState, id: JobId, r: &Reshard) -> ReshardView {
    let progress = state.reshards.get(&id).cloned().unwrap_or_default();
    let driver = state.incarnations.get(&r.driver);
    ReshardView {
        job: id.0,
        text: r.spec.text.clone(),
        phase: r.phase.name().to_string(),
        // The driver reports its stage only periodically; small tables move before the first report.
        stage: match (progress.stage.is_empty(), r.driver, r.phase.is_cut_over()) {
            (false, ..) => progress.stage,
            (true, _, true) => "done; the rollback window is open".to_string(),
            (true, 0, false) => "waiting for a proxy to claim the job".to_string(),
            (true, _, false) => "preparing".to_string(),
        },
        adds_shard: !r.spec.joins.is_empty(),
        goal: r.spec.goal,
        limits: r.spec.limits.clone(),
        driver: driver.map(|i| i.name.clone()).unwrap_or_default(),
        tables: progress.tables,
        rows_per_second: progress.rows_per_second,
        lag_ms: progress.lag_ms,
        pause_ms: progress.pause_ms,
        aborted_cutovers: progress.aborted_cutovers,
        killed_transactions: progress.killed_transactions,
        last_error: progress.last_error,
    }
}
