//! `shardctl inspect`: prints the cluster health report. The highest severity determines the exit code.

use crate::cli::Format;
use crate::client::Client;
use crate::output::{json, table};
use crate::{CliError, CliResult};
use admin_types::report::{Finding, Report, Severity};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// A job, as a proxy of any version lists it.
#[derive(Deserialize)]
struct ListedJob {
    job: u64,
    job_type: String,
    ended_at_ms: Option<u64>,
    /// Absent if the proxy is from before DDL jobs had plans.
    steps: Option<IgnoredAny>,
}

/// Adds what an earlier proxy cannot know: that this version, to which it is being upgraded, cannot continue
/// its DDL jobs.
async fn inspect(client: &Client) -> Result<Report, CliError> {
    let mut report: Report = client.get_when_ready("/v1/inspect").await?;
    // The jobs cannot be listed while the metadata service is down.
    if report.severity() == Severity::Critical {
        return Ok(report);
    }
    let jobs: Vec<ListedJob> = client.get("/v1/jobs").await?;
    for job in jobs {
        if job.job_type == "ddl" && job.ended_at_ms.is_none() && job.steps.is_none() {
            let finding = Finding::ddl_job_of_earlier_version(job.job);
            report.findings.push(finding);
        }
    }
    Ok(Report::new(report.findings))
}

pub(crate) async fn run(client: &Client, markdown: bool) -> CliResult {
    let report = inspect(client).await?;
    if client.format == Format::Json {
        json(&report)?;
    } else if markdown {
        print!("{}", report.markdown());
    } else {
        let row = |f: &Finding| {
            vec![
                f.severity.to_string(),
                f.subject.clone(),
                f.text.clone(),
                f.advice.clone(),
            ]
        };
        let rows = report.findings.iter().map(row).collect();
        table(&["severity", "subject", "finding", "advice"], rows);
    }
    Ok(match report.severity() {
        // Some checks can never be made on MySQL; a constant 10 would hide the warnings.
        Severity::Ok | Severity::Unknown => 0,
        Severity::Warning => 10,
        Severity::Critical => 20,
    })
}
