//! `shardctl admin`: manages the people who can log in to the dashboard and the admin API.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use crate::password::{self, PasswordSource};
use crate::{CliError, CliResult};
use admin_types::administrator::{AdminPassword, AdministratorRequest, AdministratorView};
use admin_types::command::AdminCommand;
use catalog::administrator::AccessRole;
use clap::Subcommand;

/// Examples for `--help`.
pub(crate) const EXAMPLES: &str = "Examples:\n  \
    shardctl --token-file admin.token admin add ann --role admin\n  \
    shardctl --user ann admin add bob --role viewer --generate\n  \
    shardctl --user ann admin set bob --role operator\n  \
    shardctl --user bob admin password bob";

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List administrators and their roles.
    List,
    /// Add an administrator.
    Add {
        /// Login name: letters, digits and . _ - @
        name: String,
        /// viewer, operator or admin.
        #[arg(long)]
        role: AccessRole,
        #[command(flatten)]
        password: PasswordSource,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change an administrator's role, also in open dashboard sessions.
    Set {
        /// Login name.
        name: String,
        /// viewer, operator or admin.
        #[arg(long)]
        role: AccessRole,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change an administrator's password and end their dashboard sessions. Every role may change its own.
    Password {
        /// Login name.
        name: String,
        #[command(flatten)]
        password: PasswordSource,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Drop an administrator and end their dashboard sessions.
    Drop {
        /// Login name.
        name: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let mut generated = None;
    let mut question = None;
    let mut new_password = |source: &PasswordSource| {
        let password = password::plain_text(source)?;
        generated = source.generate.then(|| password.clone());
        Ok::<_, CliError>(AdminPassword(password))
    };
    let (command, options) = match verb {
        Verb::List => return list(client).await,
        Verb::Add {
            name,
            role,
            password,
            options,
        } => {
            let command = AdministratorRequest::AddAdministrator {
                name: name.clone(),
                role: *role,
                password: new_password(password)?,
            };
            (command, options)
        }
        Verb::Set {
            name,
            role,
            options,
        } => {
            let name = name.clone();
            let role = *role;
            let command = AdministratorRequest::SetAdministratorRole { name, role };
            (command, options)
        }
        Verb::Password {
            name,
            password,
            options,
        } => {
            let command = AdministratorRequest::SetAdministratorPassword {
                name: name.clone(),
                password: new_password(password)?,
            };
            (command, options)
        }
        Verb::Drop { name, options } => {
            question = Some(format!("Drop administrator {name}?"));
            let name = name.clone();
            (AdministratorRequest::DropAdministrator { name }, options)
        }
    };
    let command = AdminCommand::Administrator(command);
    let code = client
        .execute(command, options, question.as_deref())
        .await?;
    if let Some(password) = generated.filter(|_| !options.dry_run) {
        eprintln!("Generated password: {password}");
    }
    Ok(code)
}

async fn list(client: &Client) -> CliResult {
    let list: Vec<AdministratorView> = client.get("/v1/administrators").await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |a: &AdministratorView| vec![a.name.clone(), a.role.name().to_string()];
    table(&["name", "role"], list.iter().map(row).collect());
    Ok(0)
}
