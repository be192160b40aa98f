//! The actions of the management console: a form leads to a preview, and its Confirm button to the result.
//!
//! A preview stays on the proxy and is executed at most once, so a double click or a reload only repeats the
//! result. It also holds the catalog epoch of its dry run, so it is not executed on a cluster that has
//! changed.

use super::Dashboard;
use super::access::{audit_name, role, secret};
use super::action_form::{Action, ActionForm};
use super::page::{Layout, PAGES, html};
use crate::role::required_for_command;
use admin_types::command::{AdminCommand, CommandRequest};
use admin_types::instance::ReplicationCommand;
use askama::Template;
use axum::extract::{Form, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use catalog::reshard::Goal;
use catalog::{Catalog, ChangeResult, JobId, Rejected};
use meta_client::MetaError;
use serde::Deserialize;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::OnceCell;

/// How long a preview can be confirmed.
const PREVIEW_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Maximum number of stored previews; the oldest is evicted.
const PREVIEWS_MAX: usize = 200;
/// How long the result page waits for the end of a switchover.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(45);

const STALE: &str = "The cluster has changed since the preview, so the action was not executed. Check this \
    new preview, and confirm again if you still want it.";

/// The result of confirming a preview.
#[derive(Clone)]
enum Outcome {
    /// The action was executed, with these notes.
    Done(Vec<String>),
    /// The action was refused or failed, with this error.
    Failed(String),
    /// The catalog has changed since the dry run.
    Stale,
}

/// An action that its user may confirm.
struct Preview {
    id: String,
    /// The user's name in the audit log.
    who: String,
    created: Instant,
    form: ActionForm,
    action: Action,
    /// The catalog epoch before the dry run.
    epoch: u64,
    outcome: OnceCell<Outcome>,
}

/// The recent previews, oldest first.
#[derive(Default)]
pub(super) struct Previews(Mutex<VecDeque<Arc<Preview>>>);

impl Previews {
    fn add(&self, preview: Preview) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= PREVIEWS_MAX {
            all.pop_front();
        }
        all.push_back(Arc::new(preview));
    }

    fn find(&self, id: &str, who: &str) -> Option<Arc<Preview>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = all.iter().find(|p| p.id == id && p.who == who).cloned();
        found.filter(|p| p.created.elapsed() < PREVIEW_LIFETIME)
    }
}

#[derive(Template)]
#[template(path = "action_preview.html")]
struct PreviewPage {
    layout: Layout,
    id: String,
    effect: &'static str,
    facts: Vec<(&'static str, String)>,
    /// The notes of the dry run.
    notes: Vec<String>,
    /// True if a dry run has found no obstacle.
    has_passed: bool,
    /// Reasons to think twice, which do not prevent the action.
    cautions: Vec<String>,
    back: &'static str,
}

#[derive(Template)]
#[template(path = "action_result.html")]
struct ResultPage {
    layout: Layout,
    notice: Option<Result<String, String>>,
    notes: Vec<String>,
    back: &'static str,
    back_title: &'static str,
}

fn result_page(
    dashboard: &Dashboard,
    title: &str,
    back: &'static str,
    result: Result<(String, Vec<String>), String>,
) -> Response {
    let (notice, notes) = match result {
        Ok((text, notes)) => (Ok(text), notes),
        Err(why) => (Err(why), Vec::new()),
    };
    let menu_entry = PAGES.iter().find(|(path, _)| *path == back);
    html(&ResultPage {
        layout: dashboard.layout(title, back),
        notice: Some(notice),
        notes,
        back,
        back_title: menu_entry.map_or(back, |(_, title)| *title),
    })
}

/// Returns the 403 response if the user's role is too low for the action's command.
fn forbidden(dashboard: &Dashboard, form: &ActionForm, action: &Action) -> Option<Response> {
    let needed = required_for_command(action.command.as_ref()?, &dashboard.current_catalog());
    if role() >= needed {
        return None;
    }
    let role = role().name();
    let needed = needed.name();
    let why = format!("this action requires the role {needed}; you are logged in as {role}");
    let page = result_page(dashboard, &action.title, form.page(), Err(why));
    Some((StatusCode::FORBIDDEN, page).into_response())
}

/// Returns true for a cutover that is accepted even if its dry run fails, and then waits until it can run.
fn can_wait(command: &AdminCommand, catalog: &Catalog) -> bool {
    let AdminCommand::SetReshardGoal {
        job,
        goal: Goal::CutOver,
    } = command
    else {
        return false;
    };
    let known = catalog.reshards.get(&JobId(*job));
    known.is_some_and(|r| {
        !r.phase.is_cut_over() && !r.spec.limits.paused && r.spec.goal != Goal::Finished
    })
}

/// Runs the dry run of a form's action, and renders its preview or the reason why it is refused.
async fn preview_page(
    dashboard: &Dashboard,
    form: ActionForm,
    mut cautions: Vec<String>,
) -> Response {
    let catalog = dashboard.current_catalog();
    let who = audit_name();
    let page = form.page();
    let action = match form.to_action(&catalog) {
        Ok(action) => action,
        Err(why) => return result_page(dashboard, "Invalid action", page, Err(why)),
    };
    if let Some(response) = forbidden(dashboard, &form, &action) {
        return response;
    }
    let mut notes = Vec::new();
    let mut has_passed = false;
    if let Some(command) = &action.command {
        let request = CommandRequest {
            command: command.clone(),
            dry_run: true,
            expected_epoch: None,
        };
        match dashboard.controller.execute(&who, request).await {
            Ok(response) => {
                notes = response.notes;
                has_passed = true;
            }
            Err(why) if can_wait(command, &catalog) => cautions.push(format!(
                "The job cannot cut over right now: {why}. If you confirm, it cuts over as soon as it can."
            )),
            Err(why) => {
                let why = format!("The dry run failed, and nothing was changed: {why}");
                return result_page(dashboard, &action.title, page, Err(why));
            }
        }
    }
    let Some(id) = secret() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let response = html(&PreviewPage {
        layout: dashboard.layout(action.title.clone(), page),
        id: id.clone(),
        effect: action.effect,
        facts: action.facts.clone(),
        notes,
        has_passed,
        cautions,
        back: page,
    });
    dashboard.previews.add(Preview {
        id,
        who,
        created: Instant::now(),
        form,
        action,
        epoch: catalog.epoch,
        outcome: OnceCell::new(),
    });
    response
}

/// Shows what the action of a form would do.
pub(super) async fn preview(
    State(dashboard): State<Dashboard>,
    Form(form): Form<ActionForm>,
) -> Response {
    preview_page(&dashboard, form, Vec::new()).await
}

/// The form of the Confirm button.
#[derive(Deserialize)]
pub(super) struct Confirmation {
    /// The id of the preview.
    preview: String,
}

/// Executes a preview, unless that has happened already, and shows the result.
pub(super) async fn confirm(
    State(dashboard): State<Dashboard>,
    Form(confirmation): Form<Confirmation>,
) -> Response {
    let who = audit_name();
    let Some(found) = dashboard.previews.find(&confirmation.preview, &who) else {
        let why = "This preview has expired. Check on the Audit page whether its action was executed, and \
            otherwise submit the form again.";
        let page = "/audit";
        return result_page(&dashboard, "Expired preview", page, Err(why.to_string()));
    };
    // The role may have changed since the preview.
    if let Some(response) = forbidden(&dashboard, &found.form, &found.action) {
        return response;
    }
    // A double click closes the first connection, which would drop this future halfway through the action.
    let task = tokio::spawn(execute_once(dashboard.clone(), found.clone()));
    let outcome = task.await.unwrap_or_else(|e| {
        Outcome::Failed(format!(
            "the action was interrupted ({e}); check on the Audit page whether it was executed"
        ))
    });
    let action = &found.action;
    let page = found.form.page();
    let result = match outcome {
        Outcome::Stale => {
            return preview_page(&dashboard, found.form.clone(), vec![STALE.to_string()]).await;
        }
        // The result of an inspection is its report.
        Outcome::Done(_) if action.command.is_none() => {
            return Redirect::to(page).into_response();
        }
        Outcome::Done(notes) => Ok((action.done.clone(), notes)),
        Outcome::Failed(why) => Err(why),
    };
    result_page(&dashboard, &action.title, page, result)
}

async fn execute_once(dashboard: Dashboard, preview: Arc<Preview>) -> Outcome {
    let execution = execute(&dashboard, &preview);
    preview.outcome.get_or_init(|| execution).await.clone()
}

async fn execute(dashboard: &Dashboard, preview: &Preview) -> Outcome {
    let Some(command) = &preview.action.command else {
        dashboard.inspect(&preview.who).await;
        return Outcome::Done(Vec::new());
    };
    // Every cutover attempt changes the epoch, which must not keep an operator from pausing or cancelling.
    let is_job_control = matches!(command, AdminCommand::ControlJob { .. });
    let request = CommandRequest {
        command: command.clone(),
        dry_run: false,
        expected_epoch: (!is_job_control).then_some(preview.epoch),
    };
    let response = match dashboard.controller.execute(&preview.who, request).await {
        Ok(response) => response,
        Err(MetaError::Rejected(Rejected::Epoch { .. })) => return Outcome::Stale,
        Err(why) => return Outcome::Failed(why.to_string()),
    };
    if let AdminCommand::Replication(ReplicationCommand::Switchover { shard, .. }) = command
        && let ChangeResult::Done { epoch } = response.result
        && let Err(why) = wait_for_switchover(dashboard, shard, epoch).await
    {
        return Outcome::Failed(why);
    }
    Outcome::Done(response.notes)
}

/// Waits for the end of the switchover that began at `epoch`, because its command only records the request.
async fn wait_for_switchover(dashboard: &Dashboard, shard: &str, epoch: u64) -> Result<(), String> {
    let outcome_in = |catalog: &Catalog| {
        let last = catalog.shard_named(shard)?.replication.last_outcome.clone();
        last.filter(|outcome| outcome.epoch >= epoch)
    };
    let mut updates = dashboard.controller.meta().watch();
    let ended = updates.wait_for(|catalog| outcome_in(catalog).is_some());
    drop(tokio::time::timeout(SWITCHOVER_TIMEOUT, ended).await);
    let state = match outcome_in(&dashboard.current_catalog()) {
        None => "has not ended yet, and the cluster keeps trying".to_string(),
        Some(outcome) if outcome.epoch > epoch => "was followed by another one".to_string(),
        Some(outcome) => match outcome.error {
            None => return Ok(()),
            Some(why) => format!("was abandoned: {why}"),
        },
    };
    Err(format!(
        "The switchover of shard {shard} {state}. The Topology page shows the current primary."
    ))
}
