//! Provisions a MySQL server with the clone plugin.

use super::attempt::Attempt;
use crate::server::ReplicationConn;
use catalog::{Instance, InstanceId};
use errors::number::{
    ER_OPTION_PREVENTS_STATEMENT, ER_PARSE_ERROR, ER_RESTART_SERVER_FAILED, ER_SERVER_SHUTDOWN,
};
use instance::{InstanceConn, InstanceError};
use jobs::JobError;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use sql::literal::quote_string;
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The clone that this process has last started for the job.
pub(super) type LastClone = RefCell<Option<StartedClone>>;

pub(super) struct StartedClone {
    term: u16,
    donor: InstanceId,
    /// The donor's transactions before the clone.
    gtids: GtidSet,
}

/// Clones `donor` to `server`, the locked target. Returns the locked connection after the restart.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    mut server: ReplicationConn,
    donor: &Instance,
    last: &LastClone,
) -> Result<ReplicationConn, JobError> {
    if !is_cloned(attempt, &mut server, donor, last).await? {
        clone(attempt, &mut server, donor, last).await?;
        // The attempt's stall timeout bounds both waits.
        while server.run("DO 0").await.is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        while attempt.connect(attempt.target).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        server = attempt.lock_target().await?;
        if !is_cloned(attempt, &mut server, donor, last).await? {
            let name = &attempt.target.name;
            let why = format!(
                "the clone to instance {name} did not complete; see the server's error log"
            );
            return Err(JobError::Transient(why));
        }
    }
    server.forget_donor().await?;
    tracing::info!(
        instance = attempt.target.name,
        donor = donor.name,
        "copied an instance"
    );
    Ok(server)
}

/// Returns true if the server runs on a complete clone that this job made of `donor` in this term.
async fn is_cloned(
    attempt: &Attempt<'_>,
    server: &mut InstanceConn,
    donor: &Instance,
    last: &LastClone,
) -> Result<bool, JobError> {
    let executed = server.executed().await?;
    // The GTIDs are reset before a clone. This test also works with performance_schema off.
    if let Some(started) = &*last.borrow() {
        let is_current = started.term == attempt.shard.term && started.donor == donor.id;
        return Ok(is_current && !executed.is_empty() && executed.contains(&started.gtids));
    }
    if executed.is_empty() || !has_plugin(server).await? {
        return Ok(false);
    }
    let state = attempt
        .meta
        .state()
        .await
        .map_err(|e| JobError::Transient(e.to_string()))?;
    let record = state
        .job_history
        .iter()
        .find(|record| record.job == attempt.lease.id);
    let started_at_ms = record.map_or(u64::MAX, |record| record.started_at_ms);
    let sql = format!(
        "SELECT 1 FROM performance_schema.clone_status WHERE STATE = 'Completed' AND SOURCE = {} \
         AND UNIX_TIMESTAMP(BEGIN_TIME) * 1000 >= {started_at_ms} \
         AND GTID_SUBSET(@@global.gtid_executed, GTID_EXECUTED)",
        donor_address(donor)
    );
    Ok(server.rows(&sql).await.is_ok_and(|rows| !rows.is_empty()))
}

fn donor_address(donor: &Instance) -> String {
    let (host, port) = donor.address();
    quote_string(&format!("{host}:{port}"))
}

async fn has_plugin(server: &mut InstanceConn) -> Result<bool, InstanceError> {
    let sql = "SELECT 1 FROM information_schema.PLUGINS WHERE PLUGIN_NAME = 'clone'";
    Ok(!server.rows(sql).await?.is_empty())
}

async fn install_plugin(server: &mut InstanceConn) -> Result<(), InstanceError> {
    if !has_plugin(server).await? {
        server.run("SET SESSION sql_log_bin = 0").await?;
        server
            .run("INSTALL PLUGIN clone SONAME 'mysql_clone.so'")
            .await?;
    }
    Ok(())
}

/// Installs the plugin on the donor, and returns its transactions.
async fn prepare_donor(attempt: &Attempt<'_>, donor: &Instance) -> Result<GtidSet, JobError> {
    let mut server = attempt.connect(donor).await?;
    match install_plugin(&mut server).await {
        Err(error) if error.code() == Some(ER_OPTION_PREVENTS_STATEMENT) => {
            // `read_only` stays on, and the failover leader corrects this if the proxy dies here.
            server.run("SET GLOBAL super_read_only = OFF").await?;
            let installed = install_plugin(&mut server).await;
            server.run("SET GLOBAL super_read_only = ON").await?;
            installed?;
        }
        installed => installed?,
    }
    Ok(server.executed().await?)
}

/// Runs the clone, after which the server shuts down.
async fn clone(
    attempt: &Attempt<'_>,
    server: &mut ReplicationConn,
    donor: &Instance,
    last: &LastClone,
) -> Result<(), JobError> {
    let login = attempt.login()?;
    let started = StartedClone {
        term: attempt.shard.term,
        donor: donor.id,
        gtids: prepare_donor(attempt, donor).await?,
    };
    attempt
        .progress
        .set_stage(&format!("cloning {}", donor.name));
    attempt.isolate(server).await?;
    install_plugin(server).await?;
    match server.run("RESET BINARY LOGS AND GTIDS").await {
        Err(error) if error.code() == Some(ER_PARSE_ERROR) => server.run("RESET MASTER").await?,
        other => other?,
    }
    last.replace(Some(started));
    // The donor's events must not run after the restart.
    server.run("SET PERSIST_ONLY super_read_only = ON").await?;
    server
        .run(&format!(
            "SET GLOBAL clone_valid_donor_list = {}",
            donor_address(donor)
        ))
        .await?;
    // The recipient sends the management password to whichever server it accepts as the donor.
    if let Some(file) = server.quoted_ca_file().await? {
        let verify = format!("SET GLOBAL clone_ssl_ca = {file}");
        server.run(&verify).await?;
    }
    server.run("SET SESSION lock_wait_timeout = 60").await?;
    let [user, host, password] =
        [&login.user, &donor.host, &login.password].map(|t| quote_string(t));
    let tls = if login.tls_ca.is_some() {
        " REQUIRE SSL"
    } else {
        ""
    };
    let sql = format!(
        "CLONE INSTANCE FROM {user}@{host}:{} IDENTIFIED BY {password}{tls}",
        donor.port
    );
    let observer = attempt.connect(attempt.target).await?;
    let result = tokio::select! {
        result = server.run(&sql) => result,
        never = follow_progress(attempt, observer) => match never {},
    };
    let name = &attempt.target.name;
    let stage = match result.map_err(|error| (error.code(), error)) {
        // The clone is complete, and the server shuts down without a restart.
        Err((Some(ER_RESTART_SERVER_FAILED), _)) => {
            format!("waiting for you to start {name}, which has no supervisor")
        }
        Ok(()) | Err((None | Some(ER_SERVER_SHUTDOWN), _)) => {
            format!("waiting for {name} to restart")
        }
        Err((_, error)) => {
            let error = error.to_string().replace(&password, "'***'");
            return Err(JobError::Transient(format!(
                "cannot clone {} to {name}: {error}",
                donor.name
            )));
        }
    };
    attempt.progress.set_stage(&stage);
    Ok(())
}

/// Updates the progress while the server responds. The counts stay 0 with performance_schema off.
async fn follow_progress(attempt: &Attempt<'_>, mut observer: InstanceConn) -> Infallible {
    let sql = "SELECT CAST(IFNULL(SUM(DATA), 0) AS UNSIGNED), CAST(IFNULL(SUM(ESTIMATE), 0) AS UNSIGNED) \
        FROM performance_schema.clone_progress";
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Ok(Some((done, total))) = observer.conn.query_first::<(u64, u64), _>(sql).await {
            attempt.progress.set_bytes(done, total);
        }
    }
}
