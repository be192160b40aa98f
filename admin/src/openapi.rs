//! Builds the OpenAPI document from the descriptions of the individual resources.

use crate::api::{LOG_CHANGE, MEMBER_CHANGES, RESOURCES};
use serde_json::{Map, Value, json};

/// Names and types of an object's fields. A type is `string`, `integer`, `boolean`, `any` or a schema name,
/// followed by `?` if it is nullable or `[]` for an array.
pub(crate) type Fields = &'static [(&'static str, &'static str)];

/// A GET endpoint.
pub(crate) struct GetEndpoint {
    pub(crate) path: &'static str,
    /// The response type, in the notation of [`Fields`].
    pub(crate) response: &'static str,
    pub(crate) summary: &'static str,
}

/// A named object schema.
pub(crate) struct Schema {
    pub(crate) name: &'static str,
    pub(crate) fields: Fields,
}

/// One alternative of a request body: an object whose only field is named after the variant.
pub(crate) struct Variant {
    pub(crate) name: &'static str,
    pub(crate) fields: Fields,
}

/// The endpoints, schemas and commands of one API resource.
pub(crate) struct Resource {
    pub(crate) endpoints: &'static [GetEndpoint],
    pub(crate) schemas: &'static [Schema],
    /// The resource's commands for `POST /v1/commands`.
    pub(crate) commands: &'static [Variant],
}

fn schema_of(kind: &str) -> Value {
    if let Some(inner) = kind.strip_suffix("[]") {
        return json!({ "type": "array", "items": schema_of(inner) });
    }
    if let Some(inner) = kind.strip_suffix('?') {
        return json!({ "anyOf": [schema_of(inner), { "type": "null" }] });
    }
    match kind {
        "any" => json!({}),
        "string" | "integer" | "boolean" => json!({ "type": kind }),
        name => json!({ "$ref": format!("#/components/schemas/{name}") }),
    }
}

fn object(fields: Fields) -> Value {
    let properties: Map<String, Value> = fields
        .iter()
        .map(|(n, k)| ((*n).to_string(), schema_of(k)))
        .collect();
    let required: Vec<_> = fields
        .iter()
        .filter(|(_, k)| !k.ends_with('?'))
        .map(|(n, _)| n)
        .collect();
    json!({ "type": "object", "properties": properties, "required": required })
}

fn variant(v: &Variant) -> Value {
    json!({ "type": "object", "properties": { (v.name): object(v.fields) }, "required": [v.name] })
}

fn standard_responses(kind: &str) -> Value {
    let ok = json!({ "application/json": { "schema": schema_of(kind) } });
    json!({
        "200": { "description": "Success", "content": ok },
        "401": { "description": "The token is missing or invalid" },
        "404": { "description": "The object does not exist" },
        "409": { "description": "The request was refused; the body gives the reason" },
        "503": { "description": "The metadata service is unreachable; nothing was changed" },
        "504": { "description": "The outcome is unknown; check whether the change was applied before \
            retrying" },
    })
}

fn get_operation(r: &GetEndpoint) -> Value {
    let in_path = r.path.split('/').filter_map(|part| {
        let name = part.strip_prefix('{')?.strip_suffix('}')?;
        let schema = schema_of("string");
        Some(json!({ "name": name, "in": "path", "required": true, "schema": schema }))
    });
    let parameters: Vec<_> = in_path.collect();
    let responses = standard_responses(r.response);
    json!({ "get": { "summary": r.summary, "parameters": parameters, "responses": responses } })
}

fn post_operation(summary: &str, body: Value, kind: &str) -> Value {
    let content = json!({ "application/json": { "schema": body } });
    let body = json!({ "required": true, "content": content });
    json!({ "post": { "summary": summary, "requestBody": body, "responses": standard_responses(kind) } })
}

fn paths() -> Map<String, Value> {
    let endpoints = RESOURCES.iter().flat_map(|r| r.endpoints);
    let mut paths: Map<String, Value> = endpoints
        .map(|r| (r.path.to_string(), get_operation(r)))
        .collect();
    let commands = RESOURCES.iter().flat_map(|r| r.commands);
    let commands: Vec<_> = commands.map(variant).collect();
    let request = json!({
        "type": "object",
        "required": ["command"],
        "properties": {
            "command": { "oneOf": commands },
            "dry_run": { "type": "boolean", "default": false },
            "expected_epoch": schema_of("integer?"),
        },
    });
    let command = post_operation("Execute an admin command", request, "CommandResponse");
    paths.insert("/v1/commands".to_string(), command);
    let members: Vec<_> = MEMBER_CHANGES.iter().map(variant).collect();
    let summary = "Add, promote or remove a metadata node";
    let change = post_operation(summary, json!({ "oneOf": members }), "Cluster");
    paths.insert("/v1/members".to_string(), change);
    let change = post_operation(
        "Set the log filter of every proxy",
        object(LOG_CHANGE),
        "LogList",
    );
    if let (Some(log), Some(post)) = (paths.get_mut("/v1/log"), change.get("post")) {
        log["post"] = post.clone();
    }
    paths
}

/// Returns the OpenAPI 3.1 document.
pub(crate) fn document() -> Value {
    let schemas = RESOURCES.iter().flat_map(|r| r.schemas);
    let schemas: Map<String, Value> = schemas
        .map(|s| (s.name.to_string(), object(s.fields)))
        .collect();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Shardwright admin API", "version": env!("CARGO_PKG_VERSION") },
        "security": [{ "token": [] }],
        "paths": paths(),
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_types::command::CommandRequest;

    /// Returns a sample value of a field type.
    fn example(kind: &str) -> Value {
        match kind {
            "string[]" => json!(["x"]),
            "integer" | "integer?" => json!(1),
            "boolean" | "boolean?" => json!(true),
            "ReshardOperation" => json!({ "drain": { "shards": ["s1"] } }),
            "ReshardLimits" => json!({ "paused": true }),
            "ExternalServerOptions?" => {
                json!({ "collations": { "a_ci": "a_bin" }, "to_external": true })
            }
            // Privileges are parsed from their names, so the sample must be one.
            "string" | "string?" => json!("read"),
            other => panic!("no command has a field of type {other}"),
        }
    }

    #[test]
    fn every_command_deserializes_as_described() {
        let commands: Vec<&Variant> = RESOURCES.iter().flat_map(|r| r.commands).collect();
        assert!(commands.len() > 10);
        for o in commands {
            let fields = o.fields.iter().map(|(n, k)| (n.to_string(), example(k)));
            let mut fields: Map<String, Value> = fields.collect();
            // `goal` is an enum.
            if let Some(goal) = fields.get_mut("goal") {
                *goal = json!("ready");
            }
            let request = json!({ "command": { (o.name): fields } });
            let read = serde_json::from_value::<CommandRequest>(request.clone());
            assert!(read.is_ok(), "{request}: {read:?}");
            let mut more = request;
            more["command"][o.name]["surplus"] = json!(1);
            let read = serde_json::from_value::<CommandRequest>(more.clone());
            assert!(read.is_err(), "{more}");
        }
    }

    #[test]
    fn every_referenced_schema_is_defined() {
        let document = document();
        let text = document.to_string();
        let named = text.split("#/components/schemas/").skip(1);
        for name in named.filter_map(|rest| rest.split('"').next()) {
            let schema = &document["components"]["schemas"][name];
            assert!(schema.is_object(), "{name}");
        }
    }
}
