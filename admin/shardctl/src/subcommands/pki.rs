//! `shardctl pki`: creates a certificate authority, certificates and tokens in a directory.

mod certificates;
mod directory;

use crate::CliResult;
use crate::cli::Format;
use crate::output::json;
use clap::{Args, Subcommand};
use directory::PkiDirectory;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Create the CA, certificates and tokens that are missing in a directory.
    ///
    /// Writes ca.pem, ca.key, cluster.token and admin.token, and NAME.pem and NAME.key for each --name.
    /// Existing keys and tokens are never replaced. A certificate is reissued if its names have changed or it
    /// has expired.
    #[command(
        after_help = "Examples:\n  shardctl pki init --dir pki --name meta1 --name meta2 --name meta3\n  \
        shardctl pki init --dir pki --name proxy1=proxy1.example.com,10.0.0.7\n  \
        shardctl pki init --dir pki --name meta1 --renew"
    )]
    Init(PkiArgs),
}

/// Arguments of `pki init`.
#[derive(Debug, Args)]
pub(crate) struct PkiArgs {
    /// Directory for the files.
    #[arg(long)]
    dir: PathBuf,
    /// A certificate, with the DNS names, wildcards and IP addresses that it is valid for [default: those of
    /// the existing certificate, or NAME].
    #[arg(long = "name", value_name = "NAME[=SAN,...]", num_args = 1.., value_parser = subject)]
    subjects: Vec<CertificateSubject>,
    /// Reissue the listed certificates. Their keys and the CA stay the same.
    #[arg(long, requires = "subjects")]
    renew: bool,
    /// Validity of the certificates that are issued, in days.
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u16).range(1..=3_650))]
    days: u16,
    /// Report what the command would write, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

/// A certificate to issue.
#[derive(Debug, Clone)]
struct CertificateSubject {
    /// The common name, and the stem of the file names.
    name: String,
    /// The subject alternative names, normalized.
    hosts: BTreeSet<String>,
    /// False if `hosts` is only the default for a new certificate.
    has_explicit_hosts: bool,
}

fn subject(text: &str) -> Result<CertificateSubject, String> {
    let (name, hosts) = text.split_once('=').unwrap_or((text, text));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_allowed) {
        return Err("NAME becomes a file name: use letters, digits, '-', '_' and '.'".to_string());
    }
    if name.eq_ignore_ascii_case("ca") {
        return Err("the name ca is reserved for the certificate authority".to_string());
    }
    Ok(CertificateSubject {
        name: name.to_string(),
        hosts: hosts.split(',').map(host).collect::<Result<_, _>>()?,
        has_explicit_hosts: text.contains('='),
    })
}

fn host(text: &str) -> Result<String, String> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(ip.to_string());
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let mut labels = text.strip_prefix("*.").unwrap_or(text).split('.');
    if labels.all(|label| !label.is_empty() && label.chars().all(is_allowed)) {
        return Ok(text.to_ascii_lowercase());
    }
    Err(format!(
        "'{text}' is not a DNS name, a wildcard such as *.example.com, or an IP address"
    ))
}

pub(crate) fn run(format: Format, Verb::Init(args): &Verb) -> CliResult {
    let mut names = BTreeSet::new();
    if let Some(twice) = args.subjects.iter().find(|s| !names.insert(&s.name)) {
        let text = format!("--name {} is given twice", twice.name);
        return Err(crate::CliError { text, code: 2 });
    }
    let mut dir = PkiDirectory::open(&args.dir, args.dry_run)?;
    certificates::issue_missing(&mut dir, args)?;
    for file in ["cluster.token", "admin.token"] {
        if dir.read(file)?.is_none() {
            let token = meta_client::token::generate().map_err(|e| e.to_string())?;
            dir.write(file, &format!("{token}\n"))?;
        }
    }
    let changed = !dir.written.is_empty();
    if format == Format::Json {
        let written = &dir.written;
        let dry_run = args.dry_run;
        let result =
            serde_json::json!({"changed": changed, "dry_run": dry_run, "written": written});
        return json(&result);
    }
    let verb = if args.dry_run { "Would write" } else { "Wrote" };
    for file in &dir.written {
        println!("{verb} {}", args.dir.join(file).display());
    }
    if !changed {
        println!("{} is up to date.", args.dir.display());
    }
    Ok(0)
}
