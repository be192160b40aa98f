//! Timelines of one shard, whose GTID sequence number is the time in seconds unless a test says otherwise.

use super::*;
use crate::manifest::{BaseCopy, ManifestKind};

fn point(second: u64, from: &str, to: &str, is_base: bool) -> RestorePoint {
    let file = |path: String| StoredFile {
        path,
        ..StoredFile::default()
    };
    let part = ShardPoint {
        gtids: to.into(),
        base: is_base.then(BaseCopy::default),
        from: from.into(),
        to: to.into(),
        binlog: vec![file(format!("binlog {second}"))],
        ..ShardPoint::default()
    };
    RestorePoint {
        time_ms: second * 1_000,
        until_ms: second * 1_000,
        shards: [(ShardId(1), part)].into(),
        ..RestorePoint::default()
    }
}

fn manifest(kind: ManifestKind, points: Vec<RestorePoint>) -> Manifest {
    Manifest {
        name: format!("{kind:?} {}", points[0].time_ms / 1_000),
        kind,
        points,
        ..Manifest::default()
    }
}

fn step(from: u64, to: u64, is_base: bool) -> RestorePoint {
    point(to, &format!("0-1-{from}"), &format!("0-1-{to}"), is_base)
}

fn backup(second: u64) -> Manifest {
    manifest(
        ManifestKind::Scheduled,
        vec![step(second - 3, second, true)],
    )
}

/// Points every 10 s after `from`, up to `to`.
fn archive(from: u64, to: u64) -> Manifest {
    let points = (from..to).step_by(10).map(|n| step(n, n + 10, false));
    manifest(ManifestKind::Archive, points.collect())
}

fn since(cutoff: u64, now: u64) -> Retention {
    Retention {
        now_ms: now * 1_000,
        keep_ms: (now - cutoff) * 1_000,
        pause_max_ms: WINDOW_GAP_MS,
    }
}

/// Returns the manifest as a clock that is wrong by `seconds` would have written it.
fn shifted(mut manifest: Manifest, seconds: i64) -> Manifest {
    for point in &mut manifest.points {
        point.time_ms = point.time_ms.saturating_add_signed(seconds * 1_000);
        point.until_ms = point.time_ms;
    }
    manifest
}

fn chain(timeline: &Timeline<'_>, second: u64) -> Result<Vec<String>, String> {
    let plan = timeline
        .plan(&PointChoice::Time(second * 1_000))
        .map_err(|e| e.to_string())?;
    Ok(Vec::from_iter(
        plan.shards[&ShardId(1)]
            .parts
            .iter()
            .map(|part| part.to.clone()),
    ))
}

#[test]
fn a_restore_starts_from_the_last_base_copy_before_its_time() {
    let all = [backup(10), archive(10, 60), backup(35)];
    let timeline = Timeline::new(&all, |_| true);
    assert_eq!(
        chain(&timeline, 34).unwrap(),
        ["0-1-10", "0-1-20", "0-1-30"]
    );
    assert_eq!(
        chain(&timeline, 55).unwrap(),
        ["0-1-35", "0-1-40", "0-1-50"]
    );
    assert_eq!(timeline.windows(), [(10_000, 60_000)]);
    for (second, nearest) in [(9, "00:00:10"), (61, "00:01:00")] {
        let error = chain(&timeline, second).unwrap_err();
        assert!(
            error.contains("outside") && error.contains(nearest),
            "{error}"
        );
    }
}

#[test]
fn a_damaged_file_costs_only_the_points_that_need_it() {
    let all = [backup(10), archive(10, 90), backup(65)];
    let without = |path: &'static str| Timeline::new(&all, move |file| file.path != path);
    let error = chain(&without("binlog 30"), 41).unwrap_err();
    assert!(
        error.contains("gap") && error.contains("00:00:20"),
        "{error}"
    );
    assert_eq!(
        chain(&without("binlog 30"), 70).unwrap(),
        ["0-1-65", "0-1-70"]
    );
    assert_eq!(chain(&without("binlog 65"), 70).unwrap().len(), 7);
}

#[test]
fn transactions_that_a_failover_lost_are_not_replayed_after_it() {
    let promoted = point(40, "0-1-20", "0-1-25,0-2-40", false);
    let all = [
        backup(10),
        archive(10, 30),
        backup(29),
        manifest(ManifestKind::Archive, vec![promoted]),
    ];
    let timeline = Timeline::new(&all, |_| true);
    assert_eq!(chain(&timeline, 30).unwrap(), ["0-1-29", "0-1-30"]);
    assert_eq!(
        chain(&timeline, 40).unwrap(),
        ["0-1-10", "0-1-20", "0-1-25,0-2-40"]
    );
}

#[test]
fn retention_keeps_every_time_since_the_cutoff_restorable() {
    let mut all = Vec::from_iter((10..400).step_by(50).map(|n| archive(n, n + 50)));
    all.extend([10, 125, 260, 333].map(backup));
    let summaries = Vec::from_iter(all.iter().cloned().map(Manifest::summarize));
    assert!(summaries.iter().all(|summary| summary.points.len() == 1));
    let full = Timeline::new(&all, |_| true);
    let coarse = Timeline::new(&summaries, |_| true);
    for cutoff in 10..=410 {
        let expired = coarse.expired(since(cutoff, 410));
        let left = Timeline::new(all.iter().filter(|m| !expired.contains(&*m.name)), |_| true);
        for second in (cutoff..=410).step_by(7) {
            let last = |timeline| chain(timeline, second).map(|mut parts| parts.pop());
            assert_eq!(
                last(&left),
                last(&full),
                "{second} with the cutoff {cutoff}"
            );
        }
    }
    let expired = Vec::from_iter(coarse.expired(since(200, 410)));
    assert_eq!(expired, ["Archive 20", "Archive 70", "Scheduled 10"]);
    assert_eq!(all.len() - coarse.expired(since(410, 410)).len(), 3);
}

#[test]
fn retention_keeps_the_first_of_several_backups_within_one_manifest() {
    let all = [
        backup(10),
        archive(10, 90),
        backup(35),
        backup(55),
        backup(75),
    ];
    let summaries = all.map(Manifest::summarize);
    let coarse = Timeline::new(&summaries, |_| true);
    assert_eq!(coarse.windows(), [(10_000, 90_000)]);
    assert!(!coarse.expired(since(25, 90)).contains("Scheduled 10"));
}

#[test]
fn a_time_that_the_clock_has_shown_twice_means_its_first_occurrence() {
    let all = [backup(10), archive(10, 60), shifted(archive(60, 120), -35)];
    let timeline = Timeline::new(&all, |_| true);
    assert_eq!(timeline.broken_manifests().count(), 0);
    for (second, last) in [(47, "0-1-40"), (60, "0-1-60"), (66, "0-1-100")] {
        assert_eq!(chain(&timeline, second).unwrap().last().unwrap(), last);
    }
}

#[test]
fn points_from_a_clock_that_was_ahead_hide_no_others_and_expire_in_their_turn() {
    const AHEAD: u64 = 1_000_000;
    let all = [
        backup(10),
        archive(10, 60),
        shifted(backup(65), AHEAD as i64),
        shifted(archive(60, 110), AHEAD as i64),
        backup(115),
        archive(110, 500),
    ];
    let full = Timeline::new(&all, |_| true);
    assert_eq!(chain(&full, 125).unwrap(), ["0-1-115", "0-1-120"]);
    let summaries = all.map(Manifest::summarize);
    let during = Timeline::new(&summaries[..4], |_| true);
    assert!(during.expired(since(AHEAD - 90, AHEAD + 110)).is_empty());
    let after = Timeline::new(&summaries, |_| true);
    assert_eq!(after.expired(since(300, 500)).len(), 4);
}
