//! Reads a password from a file or the terminal, or generates one. Only its hashes leave this process.

use crate::CliError;
use catalog::Verifiers;
use clap::Args;
use std::io::{BufRead, IsTerminal};
use std::path::PathBuf;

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
    generate: bool,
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
    let password = match &from.password_file {
        _ if from.generate => generate()?,
        Some(path) if path.as_os_str() == "-" => read_first_line(std::io::stdin().lock())?,
        Some(path) => {
            let file = std::fs::File::open(path);
            let file = file.map_err(|e| format!("{}: {e}", path.display()))?;
            read_first_line(std::io::BufReader::new(file))?
        }
        None if !std::io::stdin().is_terminal() => {
            let text = "cannot prompt for a password without a terminal: use --password-file or --generate";
            return Err(text.to_string().into());
        }
        None => prompt()?,
    };
    if password.is_empty() {
        return Err("the password is empty".to_string().into());
    }
    let hashes = wire::password::verifiers(&password).map_err(|e| e.to_string())?;
    Ok(Password {
        verifiers: Verifiers(hashes.to_vec()),
        generated: from.generate.then_some(password),
    })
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
