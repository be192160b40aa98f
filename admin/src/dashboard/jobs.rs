//! The Jobs page: unfinished resharding jobs, schema changes and imports.

use super::access::audit_name;
use super::live::Snapshot;
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::command::{AdminCommand, CommandRequest};
use admin_types::job::JobRequest;
use admin_types::reshard::ReshardView;
use askama::Template;
use axum::extract::{Form, State};
use axum::response::{IntoResponse, Response};
use catalog::Job;
use catalog::reshard::Goal;
use serde::Deserialize;

/// A schema change or import job, formatted for display.
struct JobRow {
    id: u64,
    what: String,
    objects: String,
    shards: Vec<(String, String)>,
}

/// A resharding job, formatted for display.
struct ReshardRow {
    view: ReshardView,
    percent: u64,
    rows: String,
    facts: Vec<(&'static str, String)>,
    /// Together with `is_paused`, selects the buttons to show.
    is_cut_over: bool,
    is_paused: bool,
}

#[derive(Template)]
#[template(path = "jobs.html")]
struct Jobs {
    layout: Layout,
    live: String,
    /// Success or error message of the submitted form, if any.
    notice: Option<Result<String, String>>,
}

#[derive(Template)]
#[template(path = "jobs_live.html")]
struct Live {
    reshards: Vec<ReshardRow>,
    jobs: Vec<JobRow>,
    secret: String,
}

fn render_live(dashboard: &Dashboard, snapshot: &Snapshot) -> String {
    let catalog = dashboard.controller.meta().watch().borrow().clone();
    let row = |job: &Job| {
        let objects: Vec<_> = job.objects.iter().map(|o| o.to_string()).collect();
        let shards = job.progress().into_iter();
        let named = |(s, progress)| (catalog.shard_name(s).to_string(), progress);
        JobRow {
            id: job.id.0,
            what: job.statement_text(),
            objects: objects.join(", "),
            shards: shards.map(named).collect(),
        }
    };
    let live = Live {
        reshards: snapshot.reshards.iter().map(reshard).collect(),
        jobs: catalog.jobs.values().map(row).collect(),
        secret: dashboard.logins.form_secret.clone(),
    };
    live.render().unwrap_or_default()
}

fn reshard(view: &ReshardView) -> ReshardRow {
    let (copied, total) = view.rows();
    let mut facts = vec![
        ("Phase", view.phase.replace('_', " ")),
        ("Rows per second", formatting::count(view.rows_per_second)),
        ("Lag", formatting::duration(view.lag_ms * 1_000)),
    ];
    if let Some(ms) = view.pause_ms {
        facts.push(("Cutover pause", formatting::duration(ms * 1_000)));
    }
    if !view.driver.is_empty() {
        facts.push(("Owner", view.driver.clone()));
    }
    ReshardRow {
        percent: formatting::percent(copied, total),
        rows: format!(
            "{} of about {}",
            formatting::count(copied),
            formatting::count(total)
        ),
        facts,
        is_cut_over: view.is_cut_over(),
        is_paused: view.limits.paused,
        view: view.clone(),
    }
}

async fn page(dashboard: Dashboard, notice: Option<Result<String, String>>) -> Response {
    let snapshot = dashboard.snapshot().await;
    html(&Jobs {
        layout: dashboard.layout("Jobs", "/jobs"),
        live: render_live(&dashboard, &snapshot),
        notice,
    })
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    page(dashboard, None).await
}

pub(super) async fn live(State(dashboard): State<Dashboard>) -> impl IntoResponse {
    dashboard.send_live(render_live)
}

/// The action of a resharding job's button.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum JobAction {
    Cutover,
    Rollback,
    Finish,
    Cancel,
    Pause,
    Resume,
}

/// The form that a resharding job's buttons submit.
#[derive(Deserialize)]
pub(super) struct JobForm {
    job: u64,
    job_action: JobAction,
}

pub(super) async fn update(
    State(dashboard): State<Dashboard>,
    Form(JobForm { job, job_action }): Form<JobForm>,
) -> Response {
    let set_goal = |goal| AdminCommand::SetReshardGoal { job, goal };
    let control = |request| AdminCommand::ControlJob { job, request };
    let command = match job_action {
        JobAction::Cutover => set_goal(Goal::CutOver),
        JobAction::Rollback => set_goal(Goal::RolledBack),
        JobAction::Finish => set_goal(Goal::Finished),
        JobAction::Pause => control(JobRequest::Pause),
        JobAction::Resume => control(JobRequest::Resume),
        JobAction::Cancel => control(JobRequest::Cancel),
    };
    let request = CommandRequest {
        command,
        dry_run: false,
        expected_epoch: None,
    };
    let done = dashboard.controller.execute(&audit_name(), request).await;
    let notice = done.map(|_| format!("Updated resharding job {job}."));
    page(dashboard, Some(notice.map_err(|e| e.to_string()))).await
}
