//! The time range in a page's URL, which links carry from page to page.

use axum::extract::{Query, Request};
use axum::middleware::Next;
use axum::response::Response;
use meta_client::clock::now_ms;
use stats::UtcTimestamp;
use stats::history::{InvalidRange, TimeRange};

const FROM_DEFAULT: &str = "now-15m";
const NOW: &str = "now";
/// The lengths that have a button.
pub(super) const PRESETS: [&str; 7] = ["5m", "15m", "1h", "6h", "24h", "7d", "30d"];

tokio::task_local! {
    static CURRENT: PageRange;
}

/// The time range of a request, and the rest of its URL.
#[derive(Debug, Clone, Default)]
pub(super) struct PageRange {
    /// The start, relative to now or as a UTC time. It needs no escaping in a URL.
    pub(super) from: String,
    pub(super) to: String,
    pub(super) path: String,
    /// The other query parameters.
    pub(super) others: Vec<(String, String)>,
    /// Why the default range is used instead of the URL's.
    pub(super) error: Option<InvalidRange>,
}

/// Formats Unix seconds as an end of a range.
pub(super) fn absolute(at_s: u64) -> String {
    let pattern = if at_s.is_multiple_of(60) {
        "%FT%R"
    } else {
        "%FT%T"
    };
    UtcTimestamp(at_s * 1_000).format(pattern)
}

impl PageRange {
    /// The range of the request that is being handled.
    pub(super) fn current() -> Self {
        CURRENT
            .try_with(Self::clone)
            .unwrap_or_else(|_| Self::of(String::new(), Vec::new()))
    }

    fn of(path: String, mut others: Vec<(String, String)>) -> Self {
        let mut take = |name: &str, default: &str| {
            let value = others.extract_if(.., |(key, _)| key == name).last();
            let value = value.map(|(_, value)| value.trim().to_string());
            value
                .filter(|value| !value.is_empty())
                .unwrap_or(default.to_string())
        };
        let from = take("from", FROM_DEFAULT);
        let to = take("to", NOW);
        let canonical = |text: String, at_s| {
            if text.starts_with(NOW) {
                text.replace('+', "")
            } else {
                absolute(at_s)
            }
        };
        let (from, to, error) = match TimeRange::parse(&from, &to, now_ms() / 1_000) {
            Ok(range) => (
                canonical(from, range.from_s),
                canonical(to, range.to_s),
                None,
            ),
            Err(error) => (FROM_DEFAULT.to_string(), NOW.to_string(), Some(error)),
        };
        Self {
            from,
            to,
            path,
            others,
            error,
        }
    }

    /// The range at this moment.
    pub(super) fn resolve(&self) -> TimeRange {
        TimeRange::parse(&self.from, &self.to, now_ms() / 1_000).unwrap_or_default()
    }

    /// True if the range moves with the clock.
    pub(super) fn ends_now(&self) -> bool {
        self.to == NOW
    }

    pub(super) fn is_preset(&self, length: &str) -> bool {
        self.ends_now() && self.from.strip_prefix("now-") == Some(length)
    }

    /// The query string that selects the range.
    pub(super) fn query(&self) -> String {
        format!("?from={}&to={}", self.from, self.to)
    }
}

/// Middleware that makes the request's range the current one.
pub(super) async fn scope(request: Request, next: Next) -> Response {
    let params = Query::try_from_uri(request.uri()).map_or(Vec::new(), |Query(params)| params);
    let range = PageRange::of(request.uri().path().to_string(), params);
    CURRENT.scope(range, next.run(request)).await
}
