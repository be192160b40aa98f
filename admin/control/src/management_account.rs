//! Reports the features that a shard loses because its management account lacks privileges.

use crate::connection::{PROBE_TIMEOUT, connect};
use admin_types::report::{Finding, Severity};
use shard::management_privileges::{PrivilegeList, PrivilegeShortfall};
use shard::{HeldPrivileges, Login, ShardError};
use sql::Flavor;

/// With the binlog on, no privilege but SUPER allows creating triggers and functions.
const TRIGGERS_NEED_SUPER: &str = "SELECT @@log_bin AND NOT @@log_bin_trust_function_creators";

/// Compares the account of `manager` with a list. The findings are critical if the shard cannot serve.
pub(crate) async fn inspect(subject: &str, manager: &Login, list: PrivilegeList) -> Vec<Finding> {
    let why = match tokio::time::timeout(PROBE_TIMEOUT, compare(subject, manager, list)).await {
        Ok(Ok(findings)) => return findings,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the server does not respond".to_string(),
    };
    let text = format!("cannot read the management account's privileges: {why}");
    vec![Finding::new(Severity::Warning, subject, text, "")]
}

async fn compare(
    subject: &str,
    manager: &Login,
    list: PrivilegeList,
) -> Result<Vec<Finding>, ShardError> {
    let mut conn = connect(manager).await?;
    let flavor = Flavor::from_version(&conn.version);
    let held = HeldPrivileges::read(&mut conn).await?;
    let mut severity = Severity::Warning;
    let mut out = Vec::new();
    if let Some(shortfall) = PrivilegeShortfall::of(&held, flavor, |feature| feature.list <= list) {
        if shortfall.prevents_serving {
            severity = Severity::Critical;
        }
        for cost in &shortfall.costs {
            let text = format!("the management account lacks {cost}");
            out.push(Finding::new(severity, subject, text, ""));
        }
        let text = if shortfall.prevents_serving {
            "the shard cannot serve with this account"
        } else {
            "the shard serves without these features"
        };
        let advice = format!("for all features, run {}", shortfall.grant);
        out.push(Finding::new(severity, subject, text, advice));
    }
    if !held.has("SUPER") && conn.run(TRIGGERS_NEED_SUPER).await?.number() == Some(1) {
        let undo = if flavor.mariadb {
            " transaction mode compensating,"
        } else {
            ""
        };
        let advice = format!(
            "set it to ON on every instance: without SUPER, it is needed for triggers, stored \
             functions,{undo} and refusing direct inserts after a cutover"
        );
        let text = "log_bin_trust_function_creators is OFF";
        out.push(Finding::new(severity, subject, text, advice));
    }
    Ok(out)
}
