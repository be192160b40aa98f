//! `/v1/jobs`: jobs of all types, with their history.

use super::{ApiResult, App, api_error};
use admin_types::job::{JobPart, JobStepView, JobView};
use axum::Json;
use axum::extract::State;
use catalog::job::PlanState;
use catalog::job_history::JobRecord;
use catalog::reshard::{Goal, TableProgress};
use catalog::{Job, JobId, JobLease, JobState, Reshard, State as MetaState};
use std::cmp::Ordering;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_jobs))
}

/// List unfinished and recent jobs of all types, newest first.
#[utoipa::path(get, path = "/v1/jobs", responses((status = 200, body = Vec<JobView>)))]
async fn list_jobs(State(app): State<App>) -> ApiResult<Vec<JobView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let records = state.job_history.iter().rev();
    Ok(Json(records.map(|record| view(&state, record)).collect()))
}

fn view(state: &MetaState, record: &JobRecord) -> JobView {
    let outcome = record.ended.map(|(_, outcome)| outcome.name());
    let mut view = JobView {
        job: record.job.0,
        job_type: record.job_type.name().to_string(),
        state: outcome.unwrap_or("running").to_string(),
        description: record.text.clone(),
        user: record.who.clone(),
        owner: None,
        started_at_ms: record.started_at_ms,
        ended_at_ms: record.ended.map(|(at_ms, _)| at_ms),
        progress: String::new(),
        bytes: None,
        parts: Vec::new(),
        steps: Vec::new(),
        last_error: record.error.clone(),
    };
    if let Some(job) = state.catalog.jobs.get(&record.job) {
        add_shard_progress(&mut view, state, job);
    } else if let Some(reshard) = state.catalog.reshards.get(&record.job) {
        add_reshard_progress(&mut view, state, record.job, reshard);
    } else if let Some(lease) = state
        .catalog
        .job_leases()
        .find(|lease| lease.id == record.job)
    {
        add_copy_progress(&mut view, state, lease);
    }
    view
}

fn owner_name(state: &MetaState, incarnation: u64) -> Option<String> {
    Some(state.incarnations.get(&incarnation)?.name.clone())
}

fn add_shard_progress(view: &mut JobView, state: &MetaState, job: &Job) {
    view.owner = owner_name(state, job.owner);
    match job.state {
        JobState::Foreground | JobState::Background => {}
        JobState::Paused => view.state = "paused".to_string(),
        JobState::Cancelling { .. } => view.state = "cancelling".to_string(),
    }
    let part = |(shard, progress)| JobPart {
        name: state.catalog.shard_name(shard).to_string(),
        progress,
    };
    view.parts = job.progress().into_iter().map(part).collect();
    view.steps = job.plan_state().map(steps_of).unwrap_or_default();
    let done = job.done_shards();
    let all = view.parts.len();
    if let Some(progress) = state.provisioning.get(&job.id) {
        view.progress.clone_from(&progress.stage);
    } else if all > 0 {
        view.progress = format!("{done} of {all} shards");
    }
}

fn steps_of(PlanState { plan, position }: &PlanState) -> Vec<JobStepView> {
    let view = |(index, description): (usize, &String)| {
        let state = match index.cmp(&position.step) {
            Ordering::Greater => "pending",
            _ if position.failure.is_some() => "rolling back",
            Ordering::Equal => "current",
            Ordering::Less => "done",
        };
        JobStepView {
            description: description.clone(),
            state: state.to_string(),
            is_point_of_no_return: index == plan.point_of_no_return,
        }
    };
    plan.descriptions.iter().enumerate().map(view).collect()
}

fn add_copy_progress(view: &mut JobView, state: &MetaState, lease: JobLease) {
    view.owner = owner_name(state, lease.owner);
    if lease.state == JobState::Paused {
        view.state = "paused".to_string();
    } else if let Some(progress) = state.provisioning.get(&lease.id) {
        view.bytes = Some((progress.done_bytes, progress.total_bytes));
        let done = progress.done_bytes >> 20;
        let total = progress.total_bytes >> 20;
        view.progress = match total {
            0 => progress.stage.clone(),
            _ => format!("{}: {done} of about {total} MiB", progress.stage),
        };
    }
}

fn add_reshard_progress(view: &mut JobView, state: &MetaState, id: JobId, reshard: &Reshard) {
    view.owner = owner_name(state, reshard.driver);
    if reshard.spec.goal == Goal::Finished && !reshard.phase.is_cut_over() {
        view.state = "cancelling".to_string();
    } else if reshard.spec.limits.paused {
        view.state = "paused".to_string();
    }
    let progress = state.reshards.get(&id).cloned().unwrap_or_default();
    let part = |table: TableProgress| JobPart {
        progress: format!("{} of about {} rows copied", table.copied, table.total),
        name: table.name,
    };
    view.parts = progress.tables.into_iter().map(part).collect();
    view.progress = progress.stage;
    view.last_error = progress.last_error;
}
