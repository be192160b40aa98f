//! Reads a password from a file or the terminal, or generates one.
//! The passwords of SQL users are sent only as hashes.

use crate::CliError;
use catalog::Verifiers;
use clap::Args;
use std::io::{BufRead, IsTerminal};
use std::path::{Path, PathBuf};

/// Number of random bytes in a generated password.
const GENERATED_BYTES: usize = 18;

/// Options that supply a password instead of the prompt.
#[derive(Debug, Clone, Args)]
pub(crate) struct PasswordSource {
    /// Read the password from the first line of this file; - for standard input.
    #[arg(long, conflicts_with = "generate")]
    password_file: Option<PathBuf>,
    /// Generate a strong password and print it once.
    #[arg(long)]
    pub(crate) generate: bool,
}

/// A hashed password, ready to send to the cluster.
pub(crate) struct Password {
    /// The password's hashes.
    pub verifiers: Verifiers,
    /// The plain text of a generated password, which the user has not seen yet.
    generated: Option<String>,
}

impl Password {
    /// Prints a generated password. Call this after the cluster has accepted it.
    pub(crate) fn print_if_generated(&self) {
        if let Some(generated) = &self.generated {
            eprintln!("Generated password: {generated}");
        }
    }
}

/// Obtains the password from the selected source and hashes it.
pub(crate) fn password(from: &PasswordSource) -> Result<Password, CliError> {
    let password = plain_text(from)?;
    let hashes = wire::password::verifiers(&password).map_err(|e| e.to_string())?;
    Ok(Password {
        verifiers: Verifiers(hashes.to_vec()),
        generated: from.generate.then_some(password),
    })
}

/// Obtains a new password from the selected source.
pub(crate) fn plain_text(from: &PasswordSource) -> Result<String, CliError> {
    let password = match &from.password_file {
        _ if from.generate => generate()?,
        Some(path) => read_file(path)?,
        None if !std::io::stdin().is_terminal() => {
            let text = "cannot prompt for a password without a terminal: use --password-file or --generate";
            return Err(text.to_string().into());
        }
        None => prompt()?,
    };
    if password.is_empty() {
        return Err("the password is empty".to_string().into());
    }
    Ok(password)
}

/// Obtains the password with which the administrator `name` logs in.
pub(crate) fn for_login(name: &str, file: Option<&Path>) -> Result<String, CliError> {
    match (file, std::env::var("SHARDWRIGHT_PASSWORD")) {
        (Some(path), _) => read_file(path),
        (None, Ok(password)) => Ok(password),
        (None, Err(_)) if std::io::stdin().is_terminal() => {
            let asked = rpassword::prompt_password(format!("Log in as {name} with password: "));
            asked.map_err(|e| e.to_string().into())
        }
        (None, Err(_)) => Err(CliError::from(format!(
            "cannot prompt for the password of {name} without a terminal: pass --password-file before the \
             subcommand, or set SHARDWRIGHT_PASSWORD"
        ))),
    }
}

fn read_file(path: &Path) -> Result<String, CliError> {
    if path.as_os_str() == "-" {
        return read_first_line(std::io::stdin().lock());
    }
    let file = std::fs::File::open(path).map_err(|e| format!("{}: {e}", path.display()))?;
    read_first_line(std::io::BufReader::new(file))
}

fn read_first_line(mut from: impl BufRead) -> Result<String, CliError> {
    let mut line = String::new();
    from.read_line(&mut line).map_err(|e| e.to_string())?;
    Ok(line.trim_end_matches(['\r', '\n']).to_string())
}

fn prompt() -> Result<String, CliError> {
    let ask = |what: &str| rpassword::prompt_password(what).map_err(|e| e.to_string());
    let first = ask("Password: ")?;
    if first != ask("Repeat password: ")? {
        return Err("the passwords do not match; nothing was changed"
            .to_string()
            .into());
    }
    Ok(first)
}

fn generate() -> Result<String, CliError> {
    let mut bytes = [0u8; GENERATED_BYTES];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| {
        "cannot generate a password: no random source is \
        available"
            .to_string()
    })?;
    Ok(base64::Engine::encode(
        &base64::engine::general_purpose::URL_SAFE_NO_PAD,
        bytes,
    ))
}
