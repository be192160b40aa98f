//! `shardctl settings`: shows and changes cluster-wide settings.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use admin_types::command::AdminCommand;
use admin_types::setting::SettingView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List all settings.
    List,
    /// Show the value, default, range and description of a setting.
    Describe {
        /// Setting name.
        name: String,
    },
    /// Change a setting.
    Set {
        /// Setting name.
        name: String,
        /// New value; omit it to restore the default.
        value: Option<String>,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let wanted = match verb {
        Verb::Set {
            name,
            value,
            options,
        } => {
            let name = name.clone();
            let value = value.clone();
            return client
                .execute(AdminCommand::Set { name, value }, options, None)
                .await;
        }
        Verb::List => None,
        Verb::Describe { name } => Some(name),
    };
    let mut list: Vec<SettingView> = client.get("/v1/settings").await?;
    list.retain(|s| wanted.is_none_or(|w| s.name == *w));
    if let (true, Some(name)) = (list.is_empty(), wanted) {
        return Err(format!("there is no setting {name}; see `shardctl settings list`").into());
    }
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |s: &SettingView| {
        vec![
            s.name.clone(),
            s.value.clone(),
            s.default.clone(),
            s.range.clone(),
            s.help.clone(),
        ]
    };
    let rows = list.iter().map(row).collect();
    table(
        &["setting", "value", "default", "range", "description"],
        rows,
    );
    Ok(0)
}
