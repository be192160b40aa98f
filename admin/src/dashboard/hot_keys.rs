//! The Hot keys page: the sharding keys with the most statements and time.

use super::page::{Layout, html};
use super::{Dashboard, access, formatting};
use admin_types::statistics::HotKey;
use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use stats::history::Selection;
use stats::{DigestId, DigestSet, DigestView};

const ROWS_MAX: usize = 50;

#[derive(serde::Deserialize)]
pub(super) struct KeyFilter {
    digest: Option<DigestId>,
}

#[derive(Template)]
#[template(path = "hot_keys.html")]
struct HotKeysPage {
    layout: Layout,
    keys: Vec<HotKey>,
    digest: Option<DigestId>,
    digests: DigestSet,
}

impl HotKeysPage {
    fn statements(&self, key: &HotKey) -> Vec<&DigestView> {
        Vec::from_iter(key.digests.iter().filter_map(|id| self.digests.get(*id)))
    }
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Query(KeyFilter { digest }): Query<KeyFilter>,
) -> Response {
    let layout = dashboard.layout("Hot keys", "/hot-keys");
    let range = layout.range.resolve();
    let controller = &dashboard.controller;
    let (mut list, history) = tokio::join!(
        controller.hot_keys(range, access::role()),
        controller.proxies().history(range, Selection::Digests)
    );
    list.keys
        .retain(|key| digest.is_none_or(|id| key.digests.contains(&id)));
    list.keys.truncate(ROWS_MAX);
    let layout = layout.warn_unreachable(&list.unreachable, None);
    html(&HotKeysPage {
        layout: layout.with_history(&history.coverage),
        keys: list.keys,
        digest,
        digests: history.report.digests,
    })
}
