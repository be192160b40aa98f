//! Distributed tracing: reads the trace context that an application sends, and encodes statements as OTLP
//! spans.

use crate::slow_statement::ShardTime;
use serde_json::{Value, json};
use std::fmt;

/// Marks the W3C Trace Context header in a statement comment (sqlcommenter).
const NAME: &[u8] = b"traceparent='";
/// Bytes at each end of a statement that are searched for the comment.
const SEARCH_BYTES: usize = 512;
/// The `sampled` trace flag.
const SAMPLED: u8 = 1;

/// Bytes as hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HexBytes<const N: usize>(pub [u8; N]);

impl<const N: usize> fmt::Display for HexBytes<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl<const N: usize> HexBytes<N> {
    fn read(text: &[u8]) -> Option<Self> {
        let mut bytes = [0; N];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        Some(Self(bytes)).filter(|b| b.0 != [0; N])
    }
}

/// The trace that a statement belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    /// Trace id.
    pub trace: HexBytes<16>,
    /// Id of the application span that sent the statement.
    pub parent: Option<HexBytes<8>>,
}

impl TraceContext {
    /// Extracts the context from a statement's comment; `None` unless the trace is sampled.
    pub fn of(statement: &[u8]) -> Option<Self> {
        let ends = [
            &statement[statement.len().saturating_sub(SEARCH_BYTES)..],
            &statement[..statement.len().min(SEARCH_BYTES)],
        ];
        ends.into_iter().find_map(Self::find)
    }

    fn find(text: &[u8]) -> Option<Self> {
        let at = text.windows(NAME.len()).position(|w| w == NAME)?;
        Self::of_header(text.get(at + NAME.len()..)?)
    }

    /// Parses the value of a `traceparent` header, ignoring trailing bytes.
    pub fn of_header(value: &[u8]) -> Option<Self> {
        let mut parts = value.split(|b| *b == b'-');
        let _version = parts.next()?;
        let trace = HexBytes::read(parts.next()?)?;
        let parent = HexBytes::read(parts.next()?)?;
        let HexBytes([flags]) = HexBytes::<1>::read(parts.next()?.get(..2)?)?;
        (flags & SAMPLED != 0).then_some(Self {
            trace,
            parent: Some(parent),
        })
    }
}

/// A traced statement. Times are in microseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedStatement {
    /// The trace that the statement belongs to.
    pub context: TraceContext,
    /// Id of the statement's span; child spans use the following ids.
    pub span: u64,
    /// End time, in Unix milliseconds.
    pub at_ms: u64,
    /// Time from the first byte of the statement to the end of its response.
    pub total_us: u64,
    /// Time spent parsing and planning.
    pub plan_us: u64,
    /// Time spent waiting for a server connection.
    pub wait_us: u64,
    /// Time spent waiting for the client to read the result.
    pub client_us: u64,
    /// Time the proxy spent merging results from several shards.
    pub merge_us: u64,
    /// Timing of each shard call.
    pub calls: Vec<ShardTime>,
    /// The statement without literals.
    pub text: String,
    /// The current database.
    pub database: String,
    /// User name.
    pub user: String,
    /// The shards involved.
    pub shards: Vec<String>,
    /// MySQL error code, if the statement failed.
    pub error: Option<u16>,
}

fn attribute(name: &str, value: &str) -> Value {
    json!({ "key": name, "value": { "stringValue": value } })
}

/// Numbers are strings in OTLP's JSON.
fn number(name: &str, value: u64) -> Value {
    json!({ "key": name, "value": { "intValue": value.to_string() } })
}

impl TracedStatement {
    /// The span name: the first word of the digest.
    fn name(&self) -> &str {
        self.text.split(' ').next().unwrap_or_default()
    }

    /// Start time, in Unix microseconds.
    fn start(&self) -> u64 {
        (self.at_ms * 1_000).saturating_sub(self.total_us)
    }

    /// Builds span `index`. Span 0 is the statement itself, and the others are its children.
    fn span(&self, index: u64, name: &str, from: u64, to: u64) -> Value {
        let id = |index| format!("{:016x}", self.span.wrapping_add(index));
        let application = self.context.parent.map(|p| p.to_string());
        json!({
            "traceId": self.context.trace.to_string(),
            "spanId": id(index),
            "parentSpanId": match index {
                0 => application.unwrap_or_default(),
                _ => id(0),
            },
            "name": name,
            "startTimeUnixNano": (from * 1_000).to_string(),
            "endTimeUnixNano": (to * 1_000).to_string(),
        })
    }

    fn statement_span(&self) -> Value {
        let mut statement_span = self.span(0, self.name(), self.start(), self.at_ms * 1_000);
        statement_span["kind"] = json!(2);
        statement_span["attributes"] = json!([
            attribute("db.system.name", "mysql"),
            attribute("db.namespace", &self.database),
            attribute("db.query.text", &self.text),
            attribute("db.user", &self.user),
            attribute("shardwright.shards", &self.shards.join(",")),
            number("shardwright.merge_us", self.merge_us),
        ]);
        if let Some(code) = self.error {
            statement_span["status"] =
                json!({ "code": 2, "message": format!("MySQL error {code}") });
        }
        statement_span
    }

    /// Spans for the statement, its phases, and each shard call.
    fn spans(&self) -> Vec<Value> {
        let start = self.start();
        let end = self.at_ms * 1_000;
        let planned = start + self.plan_us;
        let waited = planned + self.wait_us;
        let sent = end.saturating_sub(self.client_us);
        // Merging is interleaved with receiving rows; its total is shown at the end.
        let received = sent.saturating_sub(self.merge_us).max(waited);
        let parts = [
            ("plan", start, planned),
            ("wait for connection", planned, waited),
            ("execute on shards", waited, received),
            ("merge", received, sent),
            ("send to client", sent, end),
        ];
        let mut spans = vec![self.statement_span()];
        for (n, (name, from, to)) in (1..).zip(parts) {
            if to > from {
                spans.push(self.span(n, name, from, to));
            }
        }
        let calls = (parts.len() as u64 + 1..).zip(&self.calls);
        spans.extend(calls.map(|(n, call)| self.call(n, call)));
        spans
    }

    fn call(&self, index: u64, call: &ShardTime) -> Value {
        let from = self.start() + call.asked_us;
        let mut span = self.span(index, &call.to_string(), from, from + call.took_us);
        span["kind"] = json!(3);
        span["attributes"] = json!([
            attribute("shardwright.shard", &call.shard),
            number("shardwright.waited_us", call.waited_us),
        ]);
        span
    }
}

/// Encodes statements as the JSON body of an OTLP/HTTP request.
pub fn otlp(service: &str, statements: &[TracedStatement]) -> Value {
    let spans: Vec<_> = statements.iter().flat_map(|s| s.spans()).collect();
    json!({
        "resourceSpans": [{
            "resource": { "attributes": [
                attribute("service.name", "shardwright"),
                attribute("service.instance.id", service),
            ] },
            "scopeSpans": [{ "scope": { "name": "shardwright" }, "spans": spans }],
        }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const TRACE: &str = "5bd66ef5095369c7b0d1f8f4bd33716a";
    const PARENT: &str = "c532cb4098ac3dd2";

    #[test]
    fn only_complete_sampled_contexts_are_accepted() {
        let of =
            |comment: &str| TraceContext::of(format!("SELECT 1 /*a='b',{comment}*/").as_bytes());
        let good = of(&format!("traceparent='00-{TRACE}-{PARENT}-01'")).unwrap();
        assert_eq!(good.trace.to_string(), TRACE);
        assert_eq!(good.parent.unwrap().to_string(), PARENT);
        for bad in [
            format!("traceparent='00-{TRACE}-{PARENT}-00'"),
            format!("traceparent='00-{TRACE}-{PARENT}-"),
            format!("traceparent='00-{}-{PARENT}-01'", "0".repeat(32)),
            format!("traceparent='00-+{}-{PARENT}-01'", &TRACE[1..]),
            "traceparent='".to_string(),
        ] {
            assert_eq!(of(&bad), None, "{bad}");
        }
        let long = format!(
            "/*traceparent='00-{TRACE}-{PARENT}-01'*/ SELECT {}",
            "1,".repeat(9_999)
        );
        assert!(TraceContext::of(long.as_bytes()).is_some());
    }

    #[test]
    fn child_spans_lie_within_the_statement_span() {
        let statement = TracedStatement {
            context: TraceContext::of(format!("x traceparent='00-{TRACE}-{PARENT}-01'").as_bytes())
                .unwrap(),
            span: !127,
            at_ms: 10_000,
            total_us: 5_000,
            plan_us: 500,
            wait_us: 1_000,
            client_us: 0,
            merge_us: 300,
            calls: vec![ShardTime {
                shard: "s1".to_string(),
                step: "commit".to_string(),
                asked_us: 1_600,
                took_us: 3_000,
                waited_us: 2_900,
            }],
            text: "SELECT ?".to_string(),
            database: "shop".to_string(),
            user: "app".to_string(),
            shards: vec!["s1".to_string()],
            error: Some(1205),
        };
        let body = otlp("p1", &[statement]);
        let spans = &body["resourceSpans"][0]["scopeSpans"][0]["spans"];
        assert_eq!(spans.as_array().unwrap().len(), 6);
        assert_eq!(spans[0]["name"], "SELECT");
        assert_eq!(spans[0]["parentSpanId"], PARENT);
        assert_eq!(spans[0]["startTimeUnixNano"], "9995000000");
        assert_eq!(spans[1]["endTimeUnixNano"], "9995500000");
        assert_eq!(spans[2]["endTimeUnixNano"], "9996500000");
        assert_eq!(spans[3]["parentSpanId"], spans[0]["spanId"]);
        assert_eq!(spans[0]["status"]["code"], 2);
        assert_eq!(spans[4]["name"], "merge");
        assert_eq!(spans[4]["startTimeUnixNano"], "9999700000");
        assert_eq!(spans[5]["name"], "s1 (commit)");
        assert_eq!(spans[5]["startTimeUnixNano"], "9996600000");
        assert_eq!(spans[5]["endTimeUnixNano"], "9999600000");
        let ids: BTreeSet<_> = spans
            .as_array()
            .unwrap()
            .iter()
            .map(|s| s["spanId"].as_str())
            .collect();
        assert_eq!(ids.len(), 6);
    }
}
