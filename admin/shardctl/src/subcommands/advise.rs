//! `shardctl advise`: prints sharding rules for a database as a rules file.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::json;
use admin_types::advice::{AdviceRequest, ShardingAdvice};
use std::path::Path;

/// Reads a rules file; `-` stands for standard input.
pub(crate) fn read_rules_file(path: &Path) -> Result<String, String> {
    let text = if path == Path::new("-") {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(path)
    };
    text.map_err(|e| format!("cannot read the rules file {}: {e}", path.display()))
}

pub(crate) async fn run(client: &Client, database: &str, rules: Option<&Path>) -> CliResult {
    let request = AdviceRequest {
        database: database.to_string(),
        rules_file: rules.map(read_rules_file).transpose()?,
    };
    let advice: ShardingAdvice = client.post("/v1/advice", &request).await?;
    if client.format == Format::Json {
        return json(&advice);
    }
    print!("{}", advice.rules_file);
    // Standard output is usually redirected to a file.
    if !advice.obstacles.is_empty() {
        eprintln!("There are obstacles to these rules: see the comments at the top.");
    }
    Ok(0)
}
