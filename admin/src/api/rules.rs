//! `/v1/rules`: sharding rules that apply whenever their table is created.

use super::{ApiResult, App};
use admin_types::rule::RuleView;
use axum::Json;
use axum::extract::State;
use catalog::foreign_key_rule::ForeignKeyRule;
use catalog::{PendingRule, TableName};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_rules))
}

/// List sharding rules.
#[utoipa::path(get, path = "/v1/rules", responses((status = 200, body = Vec<RuleView>)))]
async fn list_rules(State(app): State<App>) -> ApiResult<Vec<RuleView>> {
    let view = |(name, rule): (&TableName, &PendingRule)| RuleView {
        database: name.database.clone(),
        table: name.table.clone(),
        clause: rule.clause.clone(),
    };
    let declared = |(name, rules): (&TableName, &Vec<ForeignKeyRule>)| RuleView {
        database: name.database.clone(),
        table: name.table.clone(),
        clause: Vec::from_iter(rules.iter().map(ForeignKeyRule::to_string)).join(" "),
    };
    let catalog = app.catalog();
    let declared = catalog.foreign_key_rules.iter().map(declared);
    Ok(Json(
        catalog.rules.iter().map(view).chain(declared).collect(),
    ))
}
