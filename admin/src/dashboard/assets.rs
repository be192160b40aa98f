//! The dashboard's style sheet and script, embedded in the binary.

use axum::http::header;
use axum::response::IntoResponse;

/// Assets are cached only briefly, because the proxy may be upgraded.
const CACHE_POLICY: &str = "max-age=300";

pub(super) async fn style() -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, "text/css; charset=utf-8"),
        (header::CACHE_CONTROL, CACHE_POLICY),
    ];
    (
        headers,
        concat!(
            include_str!("../../assets/page.css"),
            include_str!("../../assets/charts.css"),
            include_str!("../../assets/console.css")
        ),
    )
}

pub(super) async fn script() -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, "text/javascript; charset=utf-8"),
        (header::CACHE_CONTROL, CACHE_POLICY),
    ];
    (
        headers,
        concat!(
            include_str!("../../assets/page.js"),
            include_str!("../../assets/charts.js")
        ),
    )
}
