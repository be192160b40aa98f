//! `shardctl session`: lists client sessions on all proxies.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, or_dash, table, warn_incomplete};
use admin_types::session::{ClientSession, SessionList};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List client sessions on all proxies; KILL accepts their ids on any proxy.
    List,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let Verb::List = verb;
    let list: SessionList = client.get("/v1/sessions").await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |s: &ClientSession| {
        vec![
            s.proxy.clone(),
            s.id.to_string(),
            s.user.clone(),
            s.host.clone(),
            s.database.clone(),
            s.command.clone(),
            stats::formatting::span(s.seconds),
            if s.in_transaction { "open" } else { "-" }.to_string(),
            or_dash(&s.state.as_ref()),
            or_dash(&s.statement.as_ref().or(s.last_statement.as_ref())),
            s.transaction.join("; "),
        ]
    };
    let head = [
        "proxy",
        "id",
        "user",
        "host",
        "database",
        "command",
        "time",
        "transaction",
        "state",
        "statement",
        "in this transaction",
    ];
    table(&head, list.sessions.iter().map(row).collect());
    warn_incomplete(&list.unreachable, &list.stale);
    Ok(0)
}
