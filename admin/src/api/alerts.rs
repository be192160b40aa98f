//! `/v1/alerts`: firing alerts, alert history and silences.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::alert::AlertView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/alerts",
        response: "Alerts",
        summary: "List firing alerts, alert history and silences",
    }],
    schemas: &[
        Schema {
            name: "Alerts",
            fields: &[
                ("firing", "Alert[]"),
                ("history", "Alert[]"),
                ("silences", "Silence[]"),
            ],
        },
        Schema {
            name: "Alert",
            fields: &[
                ("name", "string"),
                ("subject", "string"),
                ("severity", "string"),
                ("text", "string"),
                ("since_ms", "integer"),
                ("until_ms", "integer?"),
                ("silenced", "boolean"),
            ],
        },
        Schema {
            name: "Silence",
            fields: &[
                ("number", "integer"),
                ("criteria", "string"),
                ("until_ms", "integer"),
                ("reason", "string"),
            ],
        },
    ],
    commands: &[
        Variant {
            name: "put_silence",
            fields: &[
                ("alert", "string?"),
                ("subject", "string?"),
                ("minutes", "integer"),
                ("reason", "string?"),
            ],
        },
        Variant {
            name: "drop_silence",
            fields: &[("number", "integer")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/alerts", get(list))
}

async fn list(State(app): State<App>) -> Json<AlertView> {
    Json(app.controller.alerts())
}
