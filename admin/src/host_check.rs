//! Validates the Host header to prevent DNS rebinding. Another site could point its own name at this machine
//! and read the endpoints that need no token through a visitor's browser; the browser then sends that name as
//! Host.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::net::IpAddr;
use std::sync::Arc;

/// Returns the Host header without its port.
fn name(headers: &HeaderMap) -> &str {
    let host = headers.get(header::HOST).and_then(|h| h.to_str().ok());
    let host = host.unwrap_or_default();
    match host.strip_prefix('[') {
        // An IPv6 address contains colons itself.
        Some(rest) => rest.split_once(']').map_or("", |(address, _)| address),
        None => host.split_once(':').map_or(host, |(name, _)| name),
    }
}

/// Returns true if the Host header names the loopback interface.
pub(crate) fn is_local(headers: &HeaderMap) -> bool {
    ["127.0.0.1", "localhost", "::1"].contains(&name(headers))
}

/// Host names that the port accepts in addition to localhost and IP addresses.
#[derive(Clone)]
pub(crate) struct Hosts(Arc<[String]>);

impl Hosts {
    pub(crate) fn new(names: Vec<String>) -> Self {
        Self(names.into())
    }

    fn allow(&self, headers: &HeaderMap) -> bool {
        let name = name(headers);
        // IP addresses are safe: an attacker cannot make a browser treat one as the attacker's origin.
        is_local(headers)
            || name.parse::<IpAddr>().is_ok()
            || self.0.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

/// Middleware that refuses requests for any other host name.
pub(crate) async fn check(State(hosts): State<Hosts>, request: Request, next: Next) -> Response {
    if hosts.allow(request.headers()) {
        return next.run(request).await;
    }
    let text = "unknown host name: connect by IP address, or add the name to admin.hosts\n";
    (StatusCode::MISDIRECTED_REQUEST, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_loopback_and_configured_hosts_are_accepted() {
        let hosts = Hosts::new(vec!["proxy1.internal".to_string()]);
        let allows = |host: Option<&str>| {
            let mut headers = HeaderMap::new();
            if let Some(host) = host {
                headers.insert(header::HOST, host.parse().unwrap());
            }
            hosts.allow(&headers)
        };
        for good in [
            "localhost:8080",
            "127.0.0.1",
            "[::1]:8080",
            "10.1.2.3:8080",
            "[fd00::7]",
            "Proxy1.internal:8080",
        ] {
            assert!(allows(Some(good)), "{good}");
        }
        for bad in [
            "evil.example",
            "evil.example:8080",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "[::1.evil",
            "",
        ] {
            assert!(!allows(Some(bad)), "{bad}");
        }
        assert!(!allows(None));
    }
}
