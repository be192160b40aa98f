//! The Jobs page: unfinished resharding jobs, schema changes and imports, and forms to start a resharding.

use super::access::can_operate;
use super::live::Snapshot;
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::reshard::ReshardView;
use askama::Template;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use catalog::Job;
use catalog::reshard::ReshardLimits;

/// Maximum number of table or shard names that a field suggests.
const SUGGESTIONS_MAX: usize = 1_000;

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

/// A text field of a resharding form.
#[derive(Clone, Copy)]
struct Field {
    name: &'static str,
    label: &'static str,
    example: &'static str,
    /// The id of the list of suggestions; empty if there is none.
    list: &'static str,
    is_required: bool,
}

/// The form of one resharding operation.
struct OperationForm {
    name: &'static str,
    title: &'static str,
    fields: Vec<Field>,
}

#[derive(Template)]
#[template(path = "jobs.html")]
struct Jobs {
    layout: Layout,
    live: String,
    /// Empty for a viewer.
    operations: Vec<OperationForm>,
    tables: Vec<String>,
    shards: Vec<String>,
    default_pause_ms: u32,
}

#[derive(Template)]
#[template(path = "jobs_live.html")]
struct Live {
    reshards: Vec<ReshardRow>,
    jobs: Vec<JobRow>,
    secret: String,
    has_buttons: bool,
}

fn render_live(dashboard: &Dashboard, snapshot: &Snapshot, has_buttons: bool) -> String {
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
        has_buttons,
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

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let snapshot = dashboard.snapshot().await;
    let catalog = dashboard.current_catalog();
    let tables = catalog.tables.values().filter(|t| !t.is_view());
    let tables = tables.take(SUGGESTIONS_MAX).map(|t| t.name.to_string());
    let shards = catalog.shards.values().take(SUGGESTIONS_MAX);
    let operations = if can_operate() {
        operation_forms()
    } else {
        Vec::new()
    };
    html(&Jobs {
        layout: dashboard.layout("Jobs", "/jobs"),
        live: render_live(&dashboard, &snapshot, can_operate()),
        operations,
        tables: tables.collect(),
        shards: shards.map(|s| s.name.clone()).collect(),
        default_pause_ms: ReshardLimits::default().pause_ms_max,
    })
}

pub(super) async fn live(State(dashboard): State<Dashboard>) -> impl IntoResponse {
    // The updates are rendered after the request has been handled, when its user is no longer known.
    let has_buttons = can_operate();
    dashboard.send_live(move |dashboard, snapshot| render_live(dashboard, snapshot, has_buttons))
}

/// Returns the forms of the common resharding operations. `action_form` reads their fields.
fn operation_forms() -> Vec<OperationForm> {
    let field = |name, label, example, list| Field {
        name,
        label,
        example,
        list,
        is_required: true,
    };
    let form = |name, title, fields| OperationForm {
        name,
        title,
        fields,
    };
    let table = field("table", "Table", "database.table", "tables");
    let any_table = Field {
        example: "all sharded tables",
        is_required: false,
        ..table
    };
    let source = field("shard", "Shard", "", "shards");
    let target = field("shard", "To shard", "", "shards");
    let clause = field("clause", "SHARD BY", "HASH (customer_id)", "");
    let partition = field("partition", "Partition", "p3", "");
    let key = field("key", "Key", "4711", "");
    vec![
        form("spread", "Spread tables over all shards", vec![any_table]),
        form("drain", "Move all rows off a shard", vec![source]),
        form("rule", "Change a sharding rule", vec![table, clause]),
        form(
            "partition",
            "Move a partition",
            vec![table, partition, target],
        ),
        form("key", "Move the rows of one key", vec![table, key, target]),
    ]
}
