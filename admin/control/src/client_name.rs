//! Reports the triggers and routines in which USER() is the proxy's account: those of an adopted database,
//! and those that an earlier version has created.

use crate::connection::connect;
use admin_types::report::{Finding, Severity};
use catalog::Catalog;
use schema::client_name::programs_without;
use shard::{Login, ShardError};

/// Inspects one shard. A program that is on several shards has the same finding on each.
pub(crate) async fn inspect(subject: &str, login: &Login, catalog: &Catalog) -> Vec<Finding> {
    match programs(login, catalog).await {
        Ok(found) => found.into_iter().map(finding).collect(),
        Err(error) => {
            let text = format!("cannot check the triggers and routines: {error}");
            let advice = "run the inspection again";
            vec![Finding::new(Severity::Unknown, subject, text, advice)]
        }
    }
}

async fn programs(login: &Login, catalog: &Catalog) -> Result<Vec<String>, ShardError> {
    let mut conn = connect(login).await?;
    let mut found = Vec::new();
    for database in catalog.databases.keys() {
        found.extend(programs_without(&mut conn, database).await?);
    }
    Ok(found)
}

fn finding(program: String) -> Finding {
    let text = "its USER() returns the proxy's account on the shard, not the client's";
    let advice =
        format!("run SHOW CREATE {program}, then drop it and create it again through a proxy");
    Finding::new(Severity::Warning, program, text, advice)
}
