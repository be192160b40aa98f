//! Virtual tables about statements and sessions, collected from all proxies.

use crate::exec::system::virtual_tables::cell::{Cell, ROWS_MAX, Rows};
use peers::call::SessionView;
use peers::{PeerOutcome, PeerReplies};
use stats::{DigestOrder, DigestReport, DigestView, ShardTime, SlowStatement};
use std::cmp::Reverse;

pub(super) fn digests(replies: PeerReplies<DigestReport>) -> Rows {
    let parts = replies.per_proxy.into_iter().filter_map(|h| h.result.ok());
    let sum = DigestReport::merged(parts, DigestOrder::Time, ROWS_MAX);
    let row = |d: &DigestView| {
        let f = &d.stats.totals;
        let shards: Vec<_> = d.stats.shards.keys().map(String::as_str).collect();
        vec![
            d.id.to_string().into(),
            d.database.as_str().into(),
            d.text.as_str().into(),
            f.count.into(),
            f.errors.into(),
            f.total_us.into(),
            f.mean_us().into(),
            d.stats.quantile_us(950).into(),
            f.max_us.into(),
            f.wait_us.into(),
            f.client_us.into(),
            f.merge_us.into(),
            f.rows_sent.into(),
            f.rows_changed.into(),
            f.bytes.into(),
            shards.join(",").into(),
            Cell::Timestamp(f.first_ms),
            Cell::Timestamp(f.last_ms),
        ]
    };
    sum.digests.iter().map(row).collect()
}

/// Flattens the replies, pairing each item with its proxy's name.
fn by_proxy<T>(replies: &PeerReplies<Vec<T>>) -> Vec<(&str, &T)> {
    let mut all = Vec::new();
    for PeerOutcome { proxy, result } in &replies.per_proxy {
        let of = result.iter().flatten();
        all.extend(of.map(|one| (&*proxy.name, one)));
    }
    all
}

/// Formats the shards that a statement waited for, longest wait first.
fn waits(s: &SlowStatement) -> String {
    let wait = |t: &ShardTime| format!("{t} {} us", t.waited_us);
    s.waits.iter().map(wait).collect::<Vec<_>>().join(", ")
}

pub(super) fn slow_log(replies: PeerReplies<Vec<SlowStatement>>) -> Rows {
    let row = |proxy: &str, s: &SlowStatement| {
        vec![
            Cell::Timestamp(s.at_ms),
            proxy.into(),
            u64::from(s.session).into(),
            s.user.as_str().into(),
            s.host.as_str().into(),
            s.database.as_str().into(),
            s.digest.map(|d| d.to_string()).into(),
            s.text.as_str().into(),
            s.total_us.into(),
            s.wait_us.into(),
            s.client_us.into(),
            s.merge_us.into(),
            s.rows_sent.into(),
            s.rows_changed.into(),
            s.bytes.into(),
            s.error.map(u64::from).into(),
            s.shards.join(",").into(),
            waits(s).into(),
            s.transaction.clone().into(),
            s.cause_name().into(),
        ]
    };
    // Keep the newest entries across all proxies.
    let mut all = by_proxy(&replies);
    all.sort_by_key(|(_, s)| Reverse(s.at_ms));
    let rows = all.iter().take(ROWS_MAX).map(|(proxy, s)| row(proxy, s));
    rows.collect()
}

pub(super) fn sessions(replies: PeerReplies<Vec<SessionView>>) -> Rows {
    let row = |proxy: &str, s: &SessionView| {
        vec![
            proxy.into(),
            u64::from(s.id).into(),
            s.user.as_str().into(),
            s.host.as_str().into(),
            s.database.as_str().into(),
            s.command.as_str().into(),
            s.seconds.into(),
            s.statement.clone().into(),
            u64::from(s.in_transaction).into(),
            s.pins.as_str().into(),
        ]
    };
    // Active sessions come first, longest-running first.
    let mut all = by_proxy(&replies);
    all.sort_by_key(|(_, s)| Reverse((s.statement.is_some() || s.in_transaction, s.seconds)));
    let rows = all.iter().take(ROWS_MAX).map(|(proxy, s)| row(proxy, s));
    rows.collect()
}
