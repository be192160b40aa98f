//! Inspects one server: its version, relevant settings and clock skew.

use crate::connection::{PROBE_TIMEOUT, connect};
use crate::refusal::refused;
use crate::{
    Cluster, ShardConfig, host_checks, management_account, promotion, provisioning,
    server_ownership,
};
use admin_types::report::{Finding, Severity};
use meta_client::MetaError;
use rebalance::ReshardError;
use rebalance::preflight::external_server::source_obstacles;
use shard::management_privileges::PrivilegeList;
use shard::{Login, ServerDefaults, ShardError, Timeouts};
use sql::Flavor;
use std::time::{SystemTime, UNIX_EPOCH};

/// Clock skew above which a warning is raised.
const CLOCK_DIFFERENCE_MS_MAX: u128 = 1_000;

/// A server variable, its acceptable values, and the consequence of any other value.
struct RequiredSetting {
    name: &'static str,
    good: &'static [&'static str],
    severity: Severity,
    why: &'static str,
}

const REQUIRED_SETTINGS: [RequiredSetting; 6] = [
    RequiredSetting {
        name: "log_bin",
        good: &["1", "ON"],
        severity: Severity::Warning,
        why: "replication and online resharding require the binary log",
    },
    RequiredSetting {
        name: "binlog_format",
        good: &["ROW"],
        severity: Severity::Warning,
        why: "with any other binlog format, statements that copy rows between shards are refused, and \
            online resharding is impossible",
    },
    RequiredSetting {
        name: "binlog_row_image",
        good: &["FULL"],
        severity: Severity::Warning,
        why: "online resharding requires full row images in the binary log",
    },
    RequiredSetting {
        name: "innodb_flush_log_at_trx_commit",
        good: &["1"],
        severity: Severity::Warning,
        why: "a power failure can lose acknowledged commits",
    },
    RequiredSetting {
        name: "sync_binlog",
        good: &["1"],
        severity: Severity::Warning,
        why: "a power failure can lose commits from the binary log",
    },
    RequiredSetting {
        name: "read_only",
        good: &["0", "OFF"],
        severity: Severity::Critical,
        why: "a primary must accept writes",
    },
];

/// Inspects a server that is to become a new shard, a shard's replacement, or an external server.
pub(crate) async fn probe(
    cluster: &Cluster,
    account: &ShardConfig,
    as_external: bool,
) -> Vec<Finding> {
    let subject = format!("shard {}", account.name);
    let login = match account.privileged_login(Timeouts::connecting_within(PROBE_TIMEOUT)) {
        Ok(login) => login,
        Err(e) => return vec![Finding::new(Severity::Critical, subject, e.to_string(), "")],
    };
    if as_external {
        return probe_external(cluster, &login).await;
    }
    let mut out = inspect(&subject, &login).await;
    let catalog = cluster.catalog();
    if catalog.is_streaming() {
        out.extend(crate::stream_checks::inspect_server(subject.clone(), &login).await);
    }
    // Report the flavor before leftover tables: a server of the other flavor probably has some.
    if let Ok(mut conn) = connect(&login).await {
        let differs = cluster
            .shards
            .kind
            .differs(Flavor::from_version(&conn.version));
        let advice = "use a server of the same flavor as the shards, or add it with --external to move \
            tables from or to it";
        out.extend(differs.map(|why| Finding::new(Severity::Critical, &subject, why, advice)));
        if !account.manager_user.is_empty() {
            out.extend(
                management_account::inspect(&subject, &login, PrivilegeList::Failover).await,
            );
        }
        if let Ok(defaults) = ServerDefaults::of(&mut conn).await {
            let kind = &cluster.shards.kind;
            let why = kind.differs_in(&account.name, &defaults);
            let names = kind.name_case().differs(defaults.has_lower_case_names());
            let why = names.or(why);
            out.extend(why.map(|why| misconfigured(&subject, why)));
        }
    }
    if let Some(known) = catalog.shard_named(&account.name) {
        let identity =
            server_ownership::inspect_identity(&subject, &login, &catalog, known.id).await;
        out.extend(or_unverified(&subject, "the server's identity", identity));
        if known.primary().address() != (&*login.host, login.port) {
            out.extend(promotion::inspect(cluster, &subject, &login).await);
        }
    } else {
        let leftovers = provisioning::check_empty(&subject, &login, &catalog).await;
        let what = "that the server is empty";
        out.extend(or_unverified(&subject, what, leftovers));
        let owner = server_ownership::inspect(&subject, &login, &catalog).await;
        out.extend(or_unverified(&subject, "the server's owner", owner));
    }
    out
}

async fn probe_external(cluster: &Cluster, login: &Login) -> Vec<Finding> {
    let subject = format!("external server {}", login.shard);
    let mut out = inspect_external(cluster, &subject, login).await;
    match server_ownership::inspect_external(&subject, login, &cluster.catalog()).await {
        // The missing privilege or connection is already reported.
        Err(_) if refuse_critical(&out).is_err() => {}
        owner => out.extend(or_unverified(&subject, "the server's owner", owner)),
    }
    out
}

/// Inspects whether tables can be moved from an external server. Only reads.
pub(crate) async fn inspect_external(
    cluster: &Cluster,
    subject: &str,
    login: &Login,
) -> Vec<Finding> {
    let checks = async {
        let mut conn = connect(login).await?;
        let defaults = ServerDefaults::of(&mut conn).await?;
        let kind = &cluster.shards.kind;
        let mut obstacles = Vec::from_iter(defaults.obstacle());
        obstacles.extend(kind.name_case().differs(defaults.has_lower_case_names()));
        // MySQL and MariaDB have different modes, so their settings are not compared.
        if kind.differs(Flavor::from_version(&conn.version)).is_none() {
            obstacles.extend(kind.differs_in(&login.shard, &defaults));
        }
        obstacles.extend(source_obstacles(&mut conn).await?);
        let mut out = vec![Finding::ok(
            subject,
            format!("reachable, version {}", conn.version),
        )];
        out.extend(
            obstacles
                .into_iter()
                .map(|why| Finding::new(Severity::Critical, subject, why, "")),
        );
        out.extend(host_checks::replication_source(subject, &mut conn).await?);
        Ok::<_, ReshardError>(out)
    };
    within_timeout(subject, login, checks).await
}

/// Returns the finding of a check, or a critical one if the check could not run.
fn or_unverified(
    subject: &str,
    what: &str,
    checked: Result<Option<Finding>, ShardError>,
) -> Option<Finding> {
    checked.unwrap_or_else(|error| {
        let text = format!("cannot verify {what}: {error}");
        let advice = "fix the error and retry, or use --force to skip the check";
        Some(Finding::new(Severity::Critical, subject, text, advice))
    })
}

/// Inspects a server's version, settings, clock, disk and replication.
pub(crate) async fn inspect(subject: &str, login: &Login) -> Vec<Finding> {
    within_timeout(subject, login, run_checks(subject, login)).await
}

async fn within_timeout<E: std::fmt::Display>(
    subject: &str,
    login: &Login,
    checks: impl Future<Output = Result<Vec<Finding>, E>>,
) -> Vec<Finding> {
    let inspected = tokio::time::timeout(PROBE_TIMEOUT, checks).await;
    let late = || format!("no response within {} s", PROBE_TIMEOUT.as_secs());
    match inspected {
        Ok(Ok(findings)) => findings,
        Ok(Err(e)) => vec![down(subject, login, e.to_string())],
        Err(_) => vec![down(subject, login, late())],
    }
}

fn misconfigured(subject: &str, why: String) -> Finding {
    let advice = "change the server's configuration: results would be wrong, so proxies do not use the \
        server";
    Finding::new(Severity::Critical, subject, why, advice)
}

fn down(subject: &str, login: &Login, why: String) -> Finding {
    let advice = format!(
        "start the server at {}:{}, or fix the account",
        login.host, login.port
    );
    Finding::new(Severity::Critical, subject, why, advice)
}

async fn run_checks(subject: &str, login: &Login) -> Result<Vec<Finding>, ShardError> {
    let mut conn = connect(login).await?;
    let names: Vec<_> = REQUIRED_SETTINGS
        .iter()
        .map(|w| format!("'{}'", w.name))
        .collect();
    let sql = format!(
        "SHOW GLOBAL VARIABLES WHERE Variable_name IN ({})",
        names.join(", ")
    );
    let variables = conn.rows_of(&sql).await?;
    let sql = "SELECT VERSION(), UNIX_TIMESTAMP(NOW(6))";
    let before = SystemTime::now();
    let rows = conn.rows_of(sql).await?;
    let mut row = rows.into_iter().next().unwrap_or_default().into_iter();
    let version = row.next().unwrap_or_default();
    let clock: f64 = row.next().and_then(|t| t.parse().ok()).unwrap_or(0.0);
    let mut out = vec![Finding::ok(
        subject,
        format!("reachable, version {version}"),
    )];
    out.extend(
        REQUIRED_SETTINGS
            .iter()
            .filter_map(|w| check(subject, w, &variables)),
    );
    let middle = before + before.elapsed().unwrap_or_default() / 2;
    let obstacle = ServerDefaults::of(&mut conn).await?.obstacle();
    out.extend(obstacle.map(|why| misconfigured(subject, why)));
    let local_ms = middle
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| d.as_millis());
    let skew = local_ms.abs_diff((clock * 1000.0) as u128);
    if skew > CLOCK_DIFFERENCE_MS_MAX {
        let skew = stats::formatting::millis(skew as u64);
        let text = format!("the server's clock differs from this proxy's by {skew}");
        let advice = "NOW() differs between shards: synchronize the clocks (NTP)";
        out.push(Finding::new(Severity::Warning, subject, text, advice));
    }
    out.extend(host_checks::inspect(subject, &mut conn).await?);
    Ok(out)
}

fn check(subject: &str, required: &RequiredSetting, variables: &[Vec<String>]) -> Option<Finding> {
    let row = variables
        .iter()
        .find(|r| r.first().is_some_and(|n| n == required.name))?;
    let value = row.get(1)?;
    if required.good.iter().any(|g| g.eq_ignore_ascii_case(value)) {
        return None;
    }
    let text = format!("{} is {value}", required.name);
    let advice = format!("set it to {}: {}", required.good[0], required.why);
    Some(Finding::new(required.severity, subject, text, advice))
}

/// Fails with all critical findings, one on each line, if there are any.
pub(crate) fn refuse_critical(findings: &[Finding]) -> Result<(), MetaError> {
    let mut critical = findings.to_vec();
    critical.retain(|finding| finding.severity == Severity::Critical);
    if critical.is_empty() {
        return Ok(());
    }
    Err(refused(notes(&critical).join("\n")))
}

/// Describes the findings that need attention.
pub(crate) fn notes(findings: &[Finding]) -> Vec<String> {
    let describe = |finding: &Finding| match finding.advice.as_str() {
        "" => format!("{}: {}", finding.subject, finding.text),
        advice => format!("{}: {}; {advice}", finding.subject, finding.text),
    };
    let noted = findings.iter().filter(|f| f.severity >= Severity::Warning);
    noted.map(describe).collect()
}
