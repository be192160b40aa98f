//! The admin port as used by plain HTTP clients, without `shardctl`.

use crate::harness::cluster::shared;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Sends a GET for a path that needs no token. Returns the response, including its headers.
pub fn get(port: u16, path: &str) -> String {
    http(port, &format!("GET {path} HTTP/1.1\r\nHost: localhost"))
}

/// Sends a request with the given request line and headers and an empty body. Returns the response.
pub fn http(port: u16, head: &str) -> String {
    send(port, &format!("{head}\r\nConnection: close\r\n\r\n"))
}

/// Sends a raw request and returns the response.
pub fn send(port: u16, request: &str) -> String {
    let mut s = TcpStream::connect(("127.0.0.1", port)).unwrap();
    s.write_all(request.as_bytes()).unwrap();
    let mut out = String::new();
    s.read_to_string(&mut out).unwrap();
    out
}

/// Submits a dashboard form with a cookie and returns the response.
pub fn form(port: u16, path: &str, cookie: &str, fields: &str) -> String {
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nCookie: {cookie}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{fields}",
        fields.len()
    );
    send(port, &request)
}

/// Logs in with a token and returns the session cookie.
pub fn cookie_of(port: u16, token: &str) -> String {
    let response = form(port, "/login", "", &format!("token={token}"));
    let cookie = response.split("set-cookie: ").nth(1);
    let cookie = cookie.unwrap_or_else(|| panic!("{response}"));
    cookie.split(';').next().unwrap().to_string()
}

/// Extracts the CSRF token from the forms of a page.
pub fn csrf_token(page: &str) -> String {
    let after = page.split("name=\"secret\" value=\"").nth(1);
    after.unwrap_or_else(|| panic!("{page}"))[..32].to_string()
}

#[test]
fn requests_for_a_foreign_host_are_refused() {
    let cluster = shared();
    for path in ["/metrics", "/v1/openapi.json", "/v1/shards"] {
        let head = format!("GET {path} HTTP/1.1\r\nHost: evil.example\r\nX-Shardwright-User: x");
        let response = http(cluster.admin, &head);
        let refused = ["HTTP/1.1 421", "HTTP/1.1 409"];
        assert!(
            refused.iter().any(|r| response.starts_with(r)),
            "{path}: {response}"
        );
    }
    assert!(get(cluster.admin, "/metrics").starts_with("HTTP/1.1 200"));
    // Health probes may use any host name.
    let probe = http(cluster.admin, "GET /healthz HTTP/1.1\r\nHost: evil.example");
    assert!(probe.starts_with("HTTP/1.1 200"), "{probe}");
}

#[test]
fn metrics_match_the_documentation() {
    let head = "GET /metrics HTTP/1.1\r\nHost: localhost\r\nAccept: application/openmetrics-text";
    let page = http(shared().admin, head);
    assert!(page.contains("application/openmetrics-text"), "{page}");
    assert!(page.ends_with("# EOF\n"), "{page}");
    let types = page.lines().filter_map(|l| l.strip_prefix("# TYPE "));
    let name = |l: &str| l.split(' ').next().unwrap().replacen("shardwright_", "", 1);
    let mut shown: Vec<String> = types.map(name).collect();
    shown.sort_unstable();
    let documentation = include_str!("../../../docs/reference/metrics.md");
    let rows = documentation.lines().filter_map(|l| l.strip_prefix("| "));
    let first = rows.filter_map(|l| l.split(" |").next());
    let mut named: Vec<_> = first
        .filter(|n| !["counter", "gauge", "histogram"].contains(n))
        .collect();
    named.sort_unstable();
    assert_eq!(shown, named);
}

#[test]
fn health_and_metrics_endpoints_respond() {
    let port = shared().admin;
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    assert!(get(port, "/readyz").contains("ready"));
    assert!(get(port, "/metrics").contains("shardwright_commands_total "));
}

#[test]
fn api_matches_openapi_and_refuses_cross_site_requests() {
    let cluster = shared();
    let page = http(cluster.admin, "GET /v1/shards HTTP/1.1\r\nHost: 127.0.0.1");
    assert!(page.starts_with("HTTP/1.1 409"), "{page}");
    let rebound = "GET /v1/shards HTTP/1.1\r\nHost: evil.example\r\nX-Shardwright-User: x";
    assert!(http(cluster.admin, rebound).starts_with("HTTP/1.1 409"));
    let good = "GET /v1/shards HTTP/1.1\r\nHost: localhost\r\nX-Shardwright-User: x";
    assert!(http(cluster.admin, good).starts_with("HTTP/1.1 200"));
    let document = get(cluster.admin, "/v1/openapi.json");
    let body = document.split("\r\n\r\n").nth(1).unwrap();
    let document: Value = serde_json::from_str(body).unwrap();
    // Every documented GET path without parameters exists, and its response matches its schema.
    for (path, methods) in document["paths"].as_object().unwrap() {
        if path.contains('{') || methods["get"].is_null() {
            continue;
        }
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Shardwright-User: x");
        let response = http(cluster.admin, &head);
        assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
        let body: Value = serde_json::from_str(response.split("\r\n\r\n").nth(1).unwrap()).unwrap();
        let schema = &methods["get"]["responses"]["200"]["content"]["application/json"]["schema"];
        validate(&document, schema, &body, path).unwrap();
    }
}

/// Validates a value against an OpenAPI schema: types match, required fields are present, and no others are.
fn validate(document: &Value, schema: &Value, value: &Value, at: &str) -> Result<(), String> {
    let schema = resolve(document, schema);
    let check = |holds: bool| {
        holds
            .then_some(())
            .ok_or_else(|| format!("{at}: {value} is not {schema}"))
    };
    if let Some(alternatives) = schema["oneOf"].as_array() {
        let matching = alternatives
            .iter()
            .filter(|a| validate(document, a, value, at).is_ok());
        return check(matching.count() == 1);
    }
    let kind = json!(match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(n) if n.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    });
    // A struct with a flattened field is an `allOf` of objects.
    let parts: Vec<_> = match schema["allOf"].as_array() {
        Some(parts) => parts.iter().map(|p| resolve(document, p)).collect(),
        None => vec![schema],
    };
    for part in &parts {
        let kinds = &part["type"];
        check(*kinds == kind || kinds.as_array().is_some_and(|k| k.contains(&kind)))?;
        check(part["enum"].as_array().is_none_or(|e| e.contains(value)))?;
        let mut required = part["required"].as_array().into_iter().flatten();
        check(required.all(|name| value.get(name.as_str().unwrap()).is_some()))?;
    }
    for (i, item) in value.as_array().into_iter().flatten().enumerate() {
        let described = schema["prefixItems"].get(i).unwrap_or(&schema["items"]);
        validate(document, described, item, &format!("{at}[{i}]"))?;
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let named = parts.iter().find_map(|p| p["properties"].get(name));
        let described = named.unwrap_or(&schema["additionalProperties"]);
        validate(document, described, field, &format!("{at}.{name}"))?;
    }
    Ok(())
}

/// Returns the schema that a `$ref` points to, or else `schema` itself.
fn resolve<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    match schema["$ref"].as_str() {
        Some(target) => document.pointer(&target[1..]).unwrap(),
        None => schema,
    }
}
