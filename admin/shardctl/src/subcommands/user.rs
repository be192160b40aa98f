//! `shardctl user`: manages cluster users, their passwords and their privileges.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use crate::password::{PasswordSource, password};
use crate::{CliError, CliResult};
use admin_types::command::AdminCommand;
use admin_types::user::{UserCommand, UserView};
use catalog::PrivilegeSet;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  shardctl user add app@10.0.0.0/8\n  shardctl user grant app@10.0.0.0/8 shop \
        read,write\n  shardctl user grant clerk shop select,insert --table orders\n  shardctl user grant dba \
        '*' admin\n\nPrivileges have MySQL's names. Shorthands: read, write, ddl (schema changes), admin \
        (ALL PRIVILEGES).\nManage roles, routines and login options with SQL."
)]
pub(crate) enum Verb {
    /// List the cluster's users; users defined in a proxy's configuration file are not included.
    List,
    /// Show a user's grants.
    Show {
        /// User name.
        name: String,
    },
    /// Create a user without privileges; prompts for the password and sends only its hashes.
    Add {
        /// User name.
        name: String,
        /// Source of the password.
        #[command(flatten)]
        password: PasswordSource,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change a user's password; prompts for the new one.
    Password {
        /// User name.
        name: String,
        /// Source of the password.
        #[command(flatten)]
        password: PasswordSource,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change one option of a user, effective from the next statement.
    #[command(group = clap::ArgGroup::new("option").required(true))]
    Set {
        /// User name.
        name: String,
        /// Where reads run: primary, replica, or any (the primary and the replicas).
        #[arg(long, group = "option")]
        reads: Option<catalog::ReadPreference>,
        /// Temporary space that one statement may use on each shard; 0 for pool.repartition_bytes_max.
        #[arg(long, group = "option", value_name = "BYTES")]
        repartition_bytes_max: Option<u64>,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Drop a user; its sessions are closed at their next statement.
    Drop {
        /// User name.
        name: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Grant privileges on a database or table, effective from the next statement.
    Grant(GrantArgs),
    /// Revoke privileges on a database or table, effective from the next statement.
    Revoke(GrantArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct GrantArgs {
    /// User name.
    name: String,
    /// Database name, or '*' for the privileges on all databases.
    database: String,
    /// Comma-separated privileges, such as select,insert or read,write.
    privileges: PrivilegeSet,
    /// Only on this table or view.
    #[arg(long)]
    table: Option<String>,
    #[command(flatten)]
    options: ChangeOptions,
}

impl GrantArgs {
    fn grant(&self) -> UserCommand {
        UserCommand::Grant {
            name: self.name.clone(),
            database: self.database.clone(),
            table: self.table.clone(),
            privileges: self.privileges,
        }
    }

    fn revoke(&self) -> UserCommand {
        UserCommand::Revoke {
            name: self.name.clone(),
            database: self.database.clone(),
            table: self.table.clone(),
            privileges: self.privileges,
        }
    }
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let mut generated = None;
    let mut new_password = |from| password(from).map(|new| generated.insert(new).verifiers.clone());
    let (command, options, question) = match verb {
        Verb::List => return show(client, None).await,
        Verb::Show { name } => return show(client, Some(name)).await,
        Verb::Add {
            name,
            password: from,
            options,
        } => {
            let name = name.clone();
            let password = new_password(from)?;
            (UserCommand::CreateUser { name, password }, options, None)
        }
        Verb::Password {
            name,
            password: from,
            options,
        } => {
            let name = name.clone();
            let password = new_password(from)?;
            (UserCommand::SetPassword { name, password }, options, None)
        }
        Verb::Set {
            name,
            reads,
            repartition_bytes_max,
            options,
        } => {
            let name = name.clone();
            let command = match *reads {
                Some(reads) => UserCommand::SetReadPreference { name, reads },
                None => UserCommand::SetRepartitionLimit {
                    name,
                    bytes_max: repartition_bytes_max.unwrap_or(0),
                },
            };
            (command, options, None)
        }
        Verb::Drop { name, options } => {
            let question = format!("This drops user {name} and its grants.");
            let name = name.clone();
            (UserCommand::DropUser { name }, options, Some(question))
        }
        Verb::Grant(args) => (args.grant(), &args.options, None),
        Verb::Revoke(args) => (args.revoke(), &args.options, None),
    };
    let done = client.execute(AdminCommand::User(command), options, question.as_deref());
    let done = done.await?;
    if let Some(generated) = generated.filter(|_| !options.dry_run) {
        generated.print_if_generated();
    }
    Ok(done)
}

async fn show(client: &Client, name: Option<&String>) -> Result<u8, CliError> {
    let mut list: Vec<UserView> = client.get("/v1/users").await?;
    if let Some(name) = name {
        list.retain(|user| user.name == *name);
        if list.is_empty() {
            return Err(format!("there is no user {name} in the catalog").into());
        }
    }
    if client.format == Format::Json {
        return json(&list);
    }
    let mut rows = Vec::new();
    for user in &list {
        let mut add = |on: String, what: String| {
            rows.push(vec![user.name.clone(), on, what, user.status.join(", ")])
        };
        if user.grants.is_empty() && user.roles.is_empty() {
            add("-".into(), "none".into());
        }
        user.roles
            .iter()
            .for_each(|role| add("-".into(), format!("role {role}")));
        for grant in &user.grants {
            let on = format!(
                "{}.{}",
                grant.database,
                grant.object.as_deref().unwrap_or("*")
            );
            let privileges = grant.privileges;
            let all = [PrivilegeSet::OF_DATABASES, PrivilegeSet::ALL];
            let is_all = privileges.has_all(all[usize::from(grant.database == "*")]);
            add(
                on,
                if is_all {
                    "ALL PRIVILEGES".into()
                } else {
                    privileges.to_string()
                },
            );
        }
    }
    table(&["user", "on", "privileges", "status"], rows);
    for user in list.iter().filter(|user| !user.reads.is_primary()) {
        println!("Read preference of {}: {}", user.name, user.reads);
    }
    for user in &list {
        if let Some(bytes) = user.repartition_bytes_max {
            println!(
                "Repartition limit of {}: {bytes} bytes per shard",
                user.name
            );
        }
    }
    Ok(0)
}
