//! The Backups page: the recoverable window, the schedule and the backups.

use super::access::{can_operate, role};
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use backup::overview::{BackupOverview, BackupView};
use catalog::JobType;
use catalog::administrator::AccessRole;
use meta_client::clock::now_ms;

struct BackupRow {
    name: String,
    point: String,
    /// The position on the time axis, in percent.
    left: f64,
    took: String,
    method: &'static str,
    size: String,
    sources: String,
    retention: &'static str,
}

struct WindowBar {
    left: f64,
    width: f64,
    from: String,
    to: String,
}

#[derive(Template)]
#[template(path = "backups.html")]
struct Backups {
    layout: Layout,
    location: Option<String>,
    /// True if the user may start a backup.
    can_start: bool,
    /// True if the user may give another location than the cluster's.
    is_admin: bool,
    /// Each tile's name, value and detail.
    tiles: Vec<(&'static str, String, String)>,
    windows: Vec<WindowBar>,
    backups: Vec<BackupRow>,
    /// Each unfinished or just failed job's id, description, state and error.
    jobs: Vec<(u64, String, String, String)>,
}

fn tiles(overview: &BackupOverview, now: u64) -> Vec<(&'static str, String, String)> {
    let age = |name, ms: Option<u64>| match ms {
        Some(ms) => (name, formatting::ago(ms, now), formatting::timestamp(ms)),
        None => (name, "none".to_string(), String::new()),
    };
    let bytes: u64 = overview.backups.iter().map(|backup| backup.bytes).sum();
    let encryption = if overview.encrypted {
        "encrypted"
    } else {
        "not encrypted"
    };
    let archive = format!(
        "binlogs {}, {encryption}",
        formatting::bytes(overview.archive_bytes)
    );
    let (every, keep) = match &overview.schedule {
        Some(s) => (
            format!("every {}", formatting::span(s.every_s)),
            format!("kept for {}", formatting::span(s.keep_s)),
        ),
        None => (
            "none".to_string(),
            "see shardctl backup schedule".to_string(),
        ),
    };
    vec![
        age(
            "Last restore point",
            overview.windows.last().map(|window| window.to_ms),
        ),
        age(
            "Last backup",
            overview.backups.last().map(|backup| backup.point_ms),
        ),
        (
            "Stored",
            formatting::bytes(bytes + overview.archive_bytes),
            archive,
        ),
        ("Schedule", every, keep),
    ]
}

fn row(backup: &BackupView, left: f64) -> BackupRow {
    BackupRow {
        name: backup.name.clone(),
        point: formatting::timestamp(backup.point_ms),
        left,
        took: formatting::span(backup.point_ms.saturating_sub(backup.started_ms) / 1_000),
        method: backup.method.name(),
        size: formatting::bytes(backup.bytes),
        sources: Vec::from_iter(backup.shards.iter().map(|shard| shard.instance.as_str()))
            .join(", "),
        retention: if backup.scheduled {
            "expires"
        } else {
            "until deleted"
        },
    }
}

async fn jobs(dashboard: &Dashboard) -> Vec<(u64, String, String, String)> {
    let state = dashboard
        .controller
        .meta()
        .state()
        .await
        .unwrap_or_default();
    let records = state.job_history.of_type(JobType::Backup).rev().enumerate();
    let shown = records.filter(|(n, r)| r.ended.is_none() || *n == 0 && !r.error.is_empty());
    let rows = shown.map(|(_, record)| {
        let stage = match (record.ended, state.provisioning.get(&record.job)) {
            (Some((_, outcome)), _) => outcome.name().to_string(),
            _ if state
                .catalog
                .backups
                .jobs
                .get(&record.job)
                .is_some_and(|job| job.paused) =>
            {
                "paused".into()
            }
            (None, Some(p)) if p.total_bytes > 0 => {
                format!(
                    "{}, {} %",
                    p.stage,
                    formatting::percent(p.done_bytes, p.total_bytes)
                )
            }
            (None, progress) => progress.map(|p| p.stage.clone()).unwrap_or_default(),
        };
        (
            record.job.0,
            record.text.clone(),
            stage,
            record.error.clone(),
        )
    });
    rows.collect()
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let mut layout = dashboard.layout("Backups", "/backups");
    let now = now_ms();
    let overview = dashboard
        .controller
        .backups()
        .await
        .unwrap_or_else(|error| {
            layout.warnings.push(format!("backups: {error}"));
            BackupOverview::default()
        });
    layout.warnings.extend(
        overview
            .damaged
            .iter()
            .map(|path| format!("the file {path} is damaged or altered")),
    );
    layout.warnings.extend(overview.warning.clone());
    let start = overview
        .windows
        .first()
        .map_or(now, |window| window.from_ms);
    let left = |ms: u64| {
        (ms.saturating_sub(start) as f64 * 100.0 / now.saturating_sub(start).max(1) as f64)
            .min(100.0)
    };
    let windows = overview.windows.iter().map(|window| WindowBar {
        left: left(window.from_ms),
        width: left(window.to_ms) - left(window.from_ms),
        from: formatting::timestamp(window.from_ms),
        to: formatting::timestamp(window.to_ms),
    });
    let windows = windows.collect();
    let jobs = jobs(&dashboard).await;
    let has_location = dashboard.current_catalog().backups.destination.is_some();
    let is_admin = role() == AccessRole::Admin;
    html(&Backups {
        layout,
        can_start: is_admin || (has_location && can_operate()),
        is_admin,
        tiles: tiles(&overview, now),
        windows,
        backups: overview
            .backups
            .iter()
            .rev()
            .map(|backup| row(backup, left(backup.point_ms)))
            .collect(),
        location: overview.location.clone(),
        jobs,
    })
}
