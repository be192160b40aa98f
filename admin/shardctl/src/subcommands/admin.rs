//! `shardctl admin`: manages the people who can log in to the dashboard and the admin API.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use crate::password::{self, PasswordSource};
use crate::{CliError, CliResult};
use admin_types::administrator::AdministratorView;
use admin_types::command::AdminCommand;
use aws_lc_rs::{pbkdf2, rand};
use catalog::administrator::{AccessRole, AdminVerifier, AdministratorCommand, Pbkdf2Hash};
use clap::Subcommand;
use std::num::NonZeroU32;

/// Minimum length of a password, in characters.
const PASSWORD_CHARS_MIN: usize = 12;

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
    let (mut generated, mut question) = (None, None);
    let mut new_verifier = |source: &PasswordSource| {
        let password = password::plain_text(source)?;
        generated = source.generate.then(|| password.clone());
        verifier_of(&password)
    };
    let (command, options) = match verb {
        Verb::List => return list(client).await,
        Verb::Add {
            name,
            role,
            password,
            options,
        } => {
            let command = AdministratorCommand::AddAdministrator {
                name: name.clone(),
                role: *role,
                verifier: new_verifier(password)?,
            };
            (command, options)
        }
        Verb::Set {
            name,
            role,
            options,
        } => {
            let (name, role) = (name.clone(), *role);
            let command = AdministratorCommand::SetAdministratorRole { name, role };
            (command, options)
        }
        Verb::Password {
            name,
            password,
            options,
        } => {
            let (name, verifier) = (name.clone(), new_verifier(password)?);
            let command = AdministratorCommand::SetAdministratorPassword { name, verifier };
            (command, options)
        }
        Verb::Drop { name, options } => {
            question = Some(format!("Drop administrator {name}?"));
            let name = name.clone();
            (AdministratorCommand::DropAdministrator { name }, options)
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

/// Hashes a new password with a random salt.
fn verifier_of(password: &str) -> Result<AdminVerifier, CliError> {
    if password.chars().count() < PASSWORD_CHARS_MIN {
        let why =
            format!("an administrator's password needs at least {PASSWORD_CHARS_MIN} characters");
        return Err(why.into());
    }
    let (iterations, mut salt, mut hash) = (Pbkdf2Hash::ITERATIONS, [0; 16], [0; 32]);
    let no_salt = |_| "cannot hash the password: no random source is available".to_string();
    rand::fill(&mut salt).map_err(no_salt)?;
    let count = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(algorithm, count, &salt, password.as_bytes(), &mut hash);
    Ok(AdminVerifier::from(Pbkdf2Hash {
        iterations,
        salt,
        hash,
    }))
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
