//! The cluster inspection report, covering shards, their tables, the metadata service and the proxies.

use crate::connection::{CONCURRENT_SHARDS_MAX, PROBE_TIMEOUT, connect};
use crate::last_inspection::InspectionRun;
use crate::shard_tables::ShardTables;
use crate::{Cluster, certificates, drift, instances, management_account, probe};
use admin_types::report::{Finding, Report, Severity};
use catalog::{Catalog, Job, JobState, Shard};
use futures_util::{StreamExt, stream};
use meta_client::{ClusterView, MemberRole, ProxyView};
use rebalance::preflight::definition_obstacles;
use shard::Login;
use shard::management_privileges::PrivilegeList;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use supervisor::Backoff;
use txn::undo::retention::missing_triggers;

/// Maximum lag of a metadata node, in log entries, before it is reported.
const NODE_LAG_ENTRIES_MAX: u64 = 1_000;
/// A proxy without a heartbeat for longer than this is reported.
const PROXY_SILENCE_MS_MAX: u64 = 3_000;

/// A proxy reports its epoch at least this often.
const PROXY_REPORT: Duration = Duration::from_millis(2_500);
/// How often the proxy list is read within that time.
const PROXY_REPORT_POLLS: u32 = 25;

fn is_behind(p: &ProxyView, epoch: u64) -> bool {
    p.epoch.is_none_or(|e| e < epoch)
}

pub(crate) async fn inspect(cluster: &Cluster) -> Report {
    let mut out = Vec::new();
    tokio::join!(
        shards(cluster, &mut out),
        crate::process_health::check_nodes(cluster)
    );
    out.extend(cluster.processes.findings());
    // Concurrently, because each may use up its time limit.
    let (variables, mode, orphans, misplaced, disks) = tokio::join!(
        crate::server_variables::inspect(cluster),
        crate::transaction_mode::inspect(cluster),
        crate::orphans::inspect(cluster),
        crate::misplaced_rows::inspect(cluster),
        crate::disks::inspect(cluster)
    );
    out.extend(variables);
    out.extend(mode);
    out.extend(orphans.into_iter().chain(misplaced).chain(disks));
    out.extend(crate::backups::inspect(cluster).await);
    if cluster.catalog().is_streaming() {
        out.extend(crate::stream_checks::inspect(cluster).await);
    }
    out.extend(certificates::inspect_proxies(cluster).await);
    if !cluster.processes.lacks_quorum() {
        registered_processes(cluster, &mut out).await;
    }
    out.extend(crate::responsiveness::overload(cluster));
    out.extend(crate::responsiveness::lost_proxies(cluster));
    let run = InspectionRun {
        at_ms: meta_client::clock::now_ms(),
        who: None,
        report: Report::new(out),
        audit_error: None,
    };
    cluster.proxies.publish_inspection(&run);
    run.report
}

/// Checks the nodes, proxies and jobs that the metadata service lists.
async fn registered_processes(cluster: &Cluster, out: &mut Vec<Finding>) {
    match cluster.meta.cluster().await {
        Ok(view) => nodes(&view, out),
        Err(e) => {
            let advice =
                "queries and DML continue; schema changes wait until a majority of nodes is back";
            out.push(Finding::new(
                Severity::Critical,
                "metadata service",
                e.to_string(),
                advice,
            ));
        }
    }
    let epoch = cluster.catalog().epoch;
    if let Ok(mut list) = cluster.meta.proxies().await {
        let mut retries = Backoff::fixed(PROXY_REPORT / PROXY_REPORT_POLLS).within(PROXY_REPORT);
        while list.iter().any(|p| is_behind(p, epoch)) && retries.wait().await {
            // The proxy may have the latest epoch without having reported it yet.
            list = cluster.meta.proxies().await.unwrap_or(list);
        }
        proxies(&list, epoch, out);
        peer_channel(cluster, out).await;
        resharding_jobs(cluster, out).await;
    }
}

/// What the inspection has found on one shard.
#[derive(Default)]
struct InspectedShard {
    findings: Vec<Finding>,
    /// The findings about triggers and routines, which other shards may have too.
    programs: Vec<Finding>,
    /// The version of a MariaDB or MySQL server.
    version: Option<String>,
    tables: Option<ShardTables>,
}

async fn inspect_shard(cluster: &Cluster, catalog: &Catalog, shard: &Shard) -> InspectedShard {
    let mut found = InspectedShard::default();
    let out = &mut found.findings;
    let subject = format!("shard {}", shard.name);
    let handles = cluster.shards.all();
    let Some(handle) = handles.get(&shard.name) else {
        let text = "the shard is in the catalog, but this proxy has no account for it";
        let advice = "add a [[shards]] entry or [new_shards] to the configuration";
        out.push(Finding::new(Severity::Critical, subject, text, advice));
        return found;
    };
    let login = handle.privileged_login();
    if let Some(servers) = &shard.postgres {
        out.extend(crate::postgres::inspect(cluster, shard, servers).await);
        found.tables = drift::read(login, catalog).await.ok();
        return found;
    }
    out.extend(probe::inspect(&subject, login).await);
    out.extend(instances::inspect_problems(cluster, shard));
    found.version = Some(handle.health.detail().version);
    // An unresponsive server has already been reported above.
    found.tables = drift::read(login, catalog).await.ok();
    if found.tables.is_some() {
        if let Some(manager) = &handle.manager {
            out.extend(
                management_account::inspect(&subject, manager, PrivilegeList::Serving).await,
            );
        }
        out.extend(instances::inspect_servers(cluster, shard).await);
        out.extend(undo_triggers(&subject, login).await);
        found.programs = crate::client_name::inspect(&subject, login, catalog).await;
    }
    found
}

async fn shards(cluster: &Cluster, out: &mut Vec<Finding>) {
    let catalog = cluster.catalog();
    let inspected: Vec<InspectedShard> = stream::iter(catalog.shards.values())
        .map(|shard| inspect_shard(cluster, &catalog, shard))
        .buffered(CONCURRENT_SHARDS_MAX)
        .collect()
        .await;
    let mut tables = BTreeMap::new();
    let mut versions: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut programs = BTreeMap::new();
    for (shard, found) in catalog.shards.values().zip(inspected) {
        out.extend(found.findings);
        for finding in found.programs {
            programs.insert(finding.subject.clone(), finding);
        }
        tables.extend(found.tables.map(|definitions| (shard.id, definitions)));
        if let Some(version) = found.version {
            versions
                .entry(version)
                .or_default()
                .push(shard.name.clone());
        }
    }
    out.extend(programs.into_values());
    if versions.len() > 1 {
        let list: Vec<_> = versions
            .iter()
            .map(|(v, s)| format!("{v} ({})", s.join(", ")))
            .collect();
        let text = format!("the shards run different versions: {}", list.join("; "));
        let advice =
            "the same statement may return different results; upgrade all shards to one version";
        out.push(Finding::new(Severity::Warning, "shards", text, advice));
    }
    // Shards differ briefly during a schema change.
    let mut schema_jobs = catalog.jobs.values().filter(|job| !job.is_index_job());
    let is_changing = schema_jobs.next().is_some() || cluster.catalog().epoch != catalog.epoch;
    let drifted = if is_changing {
        Vec::new()
    } else {
        let stable = drift::stable_tables(&catalog, &catalog);
        let mut drifted = drift::compare(&stable, &tables);
        if tables.len() == catalog.shards.len() {
            let whole = drift::whole_definitions::inspect(cluster, &stable).await;
            drift::add_whole_definitions(&mut drifted, whole);
        }
        drifted
    };
    if is_changing {
        let text = "a schema change is in progress: tables were not compared";
        let advice = "run the inspection again";
        out.push(Finding::new(Severity::Unknown, "schema", text, advice));
    } else if let Some(unread) = catalog
        .shards
        .values()
        .find(|s| !tables.contains_key(&s.id))
    {
        let text = format!(
            "cannot read the tables of shard {}: they were not compared",
            unread.name
        );
        let advice = "check the shard, and run the inspection again";
        out.push(Finding::new(Severity::Unknown, "schema", text, advice));
    } else if drifted.is_empty() {
        let text = format!("{} tables match the catalog", catalog.tables.len());
        out.push(Finding::ok("schema", text));
    }
    out.extend(drifted);
    out.extend(immovable_tables(&catalog));
    out.extend(crate::global_indexes::inspect(cluster, &catalog, &tables).await);
    out.extend(crate::external_servers::inspect(cluster).await);
    let ddl_jobs = catalog.jobs.values().filter(|job| !job.is_index_job());
    out.extend(ddl_jobs.filter_map(ddl_job));
}

/// Reports a DDL job that needs an operator.
fn ddl_job(job: &Job) -> Option<Finding> {
    if job.is_of_earlier_version() {
        return Some(Finding::ddl_job_of_earlier_version(job.id.0));
    }
    if job.state != JobState::Paused {
        return None;
    }
    let text = format!(
        "DDL job {} is paused: {}",
        job.id.0,
        sampling::Literals::Hidden.display(&job.statement_text())
    );
    let advice = "see shardctl job show; resume or cancel the job";
    Some(Finding::new(Severity::Warning, "schema", text, advice))
}

/// Reports the sharded tables that keep their table groups from growing.
fn immovable_tables(catalog: &Catalog) -> impl Iterator<Item = Finding> {
    let tables = catalog.tables.values();
    let sharded = tables.filter(|table| table.sharding().is_some() && !table.is_view());
    let obstacles = sharded.flat_map(|table| definition_obstacles::of_table(table));
    obstacles.map(|obstacle| {
        let text = format!("a table group cannot be resharded: {}", obstacle.why);
        Finding::new(Severity::Warning, "resharding", text, &obstacle.steps)
    })
}

/// Reports undo triggers that were dropped directly on a shard.
async fn undo_triggers(subject: &str, login: &Login) -> Vec<Finding> {
    let read = async { missing_triggers(&mut connect(login).await?).await };
    let unchecked = |why: String| {
        let text = format!("cannot check the undo triggers: {why}");
        vec![Finding::new(
            Severity::Warning,
            subject,
            text,
            "run the inspection again",
        )]
    };
    let finding = |(table, trigger)| {
        let text = format!("undo trigger {trigger} of {table} is missing");
        let advice = "rollbacks may be incomplete: restart a proxy, whose next distributed transaction on \
                      the table recreates the trigger, and check the data";
        Finding::new(Severity::Critical, subject, text, advice)
    };
    match tokio::time::timeout(PROBE_TIMEOUT, read).await {
        Ok(Ok(missing)) => missing.into_iter().map(finding).collect(),
        Ok(Err(error)) => unchecked(error.to_string()),
        Err(timeout) => unchecked(timeout.to_string()),
    }
}

fn nodes(view: &ClusterView, out: &mut Vec<Finding>) {
    let subject = "metadata service";
    match view.leader {
        None => out.push(Finding::new(
            Severity::Critical,
            subject,
            "there is no leader",
            "start the nodes that are down; a majority is needed",
        )),
        Some(id) => out.push(Finding::ok(subject, format!("node {id} is the leader"))),
    }
    let voters = view
        .members
        .iter()
        .filter(|m| m.role != MemberRole::Learner)
        .count();
    if voters > 1 && voters % 2 == 0 {
        let text =
            format!("{voters} voting nodes tolerate no more failures than one node fewer would");
        out.push(Finding::new(
            Severity::Warning,
            subject,
            text,
            "run 3 or 5 nodes",
        ));
    }
    out.extend(certificates::inspect_nodes(view));
    let reports = view.members.iter().filter_map(|m| m.info.as_ref());
    let versions: BTreeSet<_> = reports.map(|i| (&i.version, i.format)).collect();
    if versions.len() > 1 {
        let text = "the nodes run different versions; see shardctl cluster status";
        let advice = "finish the upgrade";
        out.push(Finding::new(Severity::Warning, subject, text, advice));
    }
    let newest = view
        .members
        .iter()
        .filter_map(|m| m.log_index)
        .max()
        .unwrap_or(0);
    for m in &view.members {
        let behind = m.log_index.map(|i| newest - i);
        if behind.is_some_and(|n| n > NODE_LAG_ENTRIES_MAX) {
            let text = format!("the node is {} log entries behind", behind.unwrap_or(0));
            let subject = format!("metadata node {}", m.id);
            out.push(Finding::new(
                Severity::Warning,
                subject,
                text,
                "check the node's log",
            ));
        }
    }
}

/// Reports the resharding jobs whose last step failed, such as a cutover that exceeds its pause.
async fn resharding_jobs(cluster: &Cluster, out: &mut Vec<Finding>) {
    if cluster.catalog().reshards.is_empty() {
        return;
    }
    let state = match cluster.meta.state().await {
        Ok(state) => state,
        Err(error) => {
            let text = format!("cannot check the jobs: {error}");
            let advice = "run the inspection again";
            out.push(Finding::new(Severity::Warning, "resharding", text, advice));
            return;
        }
    };
    for (id, progress) in state.reshards {
        if !progress.last_error.is_empty() && state.catalog.reshards.contains_key(&id) {
            let subject = format!("resharding job {}", id.0);
            let advice = "remove the cause, and follow the job with shardctl reshard status";
            out.push(Finding::new(
                Severity::Warning,
                subject,
                progress.last_error,
                advice,
            ));
        }
    }
}

/// Checks which proxies this proxy can reach by peer RPC.
async fn peer_channel(cluster: &Cluster, out: &mut Vec<Finding>) {
    let counters = cluster.proxies.counters().await;
    for s in &counters.unreachable {
        let text = format!("on the peer channel, the proxy {}", s.error);
        let advice = "KILL and SHOW PROCESSLIST miss its sessions; make its peers.listen address reachable \
            from every proxy";
        let subject = format!("proxy {}", s.proxy);
        out.push(Finding::new(Severity::Warning, subject, text, advice));
    }
    if counters.unreachable.is_empty() && counters.proxies.len() > 1 {
        let text = format!("{} proxies can reach each other", counters.proxies.len());
        out.push(Finding::ok("proxies", text));
    }
}

fn proxies(list: &[ProxyView], epoch: u64, out: &mut Vec<Finding>) {
    let versions: BTreeSet<_> = list.iter().map(|p| p.version.as_str()).collect();
    if versions.len() > 1 {
        let text = format!(
            "the proxies run different versions: {}",
            Vec::from_iter(versions).join(", ")
        );
        out.push(Finding::new(
            Severity::Warning,
            "proxies",
            text,
            "finish the upgrade",
        ));
    }
    for p in list {
        let subject = format!("proxy {}", p.name);
        match p.silent_ms {
            Some(ms) if ms > PROXY_SILENCE_MS_MAX => {
                let text = format!("no heartbeat for {}", stats::formatting::millis(ms));
                let advice = "check its host; it will be fenced after fence_after_ms, or sooner if it \
                    blocks consistent reads";
                out.push(Finding::new(Severity::Warning, subject, text, advice));
            }
            _ if is_behind(p, epoch) => {
                let text = format!(
                    "the proxy uses catalog epoch {}, but the current epoch is {epoch}",
                    p.epoch.unwrap_or(0)
                );
                let advice = "check its connection to the metadata service";
                out.push(Finding::new(Severity::Warning, subject, text, advice));
            }
            _ => out.push(Finding::ok(subject, format!("serving on {}", p.address))),
        }
    }
}
