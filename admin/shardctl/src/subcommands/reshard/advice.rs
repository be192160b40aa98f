//! `shardctl reshard advise`: reports skew in table groups.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, printable, table};
use admin_types::reshard::{ReshardAdvice, ShardShare};
use admin_types::statistics::HotKeyList;

/// Prints each shard's share of every table group, and the command that would balance the group.
pub(super) async fn show(client: &Client) -> CliResult {
    let all: Vec<ReshardAdvice> = client.get("/v1/reshards/advice").await?;
    let keys: HotKeyList = client.get("/v1/history/keys?from=now-1m").await?;
    crate::output::warn_incomplete(&keys.unreachable, &None);
    if client.format == Format::Json {
        return json(&all);
    }
    let mut rows = Vec::new();
    for advice in &all {
        let sum = |of: fn(&ShardShare) -> u64| advice.shards.iter().map(of).sum::<u64>().max(1);
        let now = sum(|s| s.statements);
        let after = sum(|s| s.statements_after);
        for (n, s) in advice.shards.iter().enumerate() {
            rows.push(vec![
                if n == 0 {
                    advice.tables.clone()
                } else {
                    String::new()
                },
                s.shard.clone(),
                s.statements.to_string(),
                format!("{} %", s.statements * 100 / now),
                format!("{} %", s.statements_after * 100 / after),
                s.bytes.map_or("?".to_string(), |b| {
                    format!("{:.1}", b as f64 / f64::from(1 << 20))
                }),
            ]);
        }
    }
    table(
        &[
            "tables",
            "shard",
            "statements",
            "share",
            "share after moves",
            "MiB",
        ],
        rows,
    );
    for advice in &all {
        println!("{}: {}", advice.tables, advice.note);
        for m in &advice.moves {
            println!("  move partition {} to {}", m.partition, m.shard);
        }
        let one = advice.tables.split(", ").next().unwrap_or_default();
        if !advice.moves.is_empty() {
            println!("  shardctl reshard start --spread {one} --by-load --auto");
        }
        for key in &advice.hot_keys {
            println!("  {}\n    {}", printable(&key.to_string()), key.advice);
            if let Some(command) = &key.command {
                println!("    {}", printable(command));
            }
        }
        if advice.is_uneven_in_size {
            println!(
                "  uneven in size; this command reads the sharding keys and plans how to balance it:"
            );
            println!("  shardctl reshard plan --spread {one} --by-size");
        }
    }
    Ok(0)
}
