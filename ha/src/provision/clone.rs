//! Provisions a MySQL server with the clone plugin.

use super::attempt::Attempt;
use crate::server::{InstanceConn, InstanceError};
use errors::number::{ER_PARSE_ERROR, ER_RESTART_SERVER_FAILED, ER_SERVER_SHUTDOWN};
use jobs::JobError;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use sql::literal::quote_string;
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The shard's term and the primary's transactions when this process last started a clone for the job.
pub(super) type LastClone = RefCell<Option<(u16, GtidSet)>>;

/// Clones the primary to `server`, the locked target. Returns the locked connection after the restart.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    mut server: InstanceConn,
    last: &LastClone,
) -> Result<InstanceConn, JobError> {
    if !is_cloned(attempt, &mut server, last).await? {
        clone(attempt, &mut server, last).await?;
        // The attempt's stall timeout bounds both waits.
        while server.run("DO 0").await.is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        while attempt.connect(attempt.target).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        server = attempt.lock_target().await?;
        if !is_cloned(attempt, &mut server, last).await? {
            let name = &attempt.target.name;
            let why = format!(
                "the clone to instance {name} did not complete; see the server's error log"
            );
            return Err(JobError::Transient(why));
        }
    }
    server.forget_donor().await?;
    Ok(server)
}

/// Returns true if the server runs on a complete clone that this job made of the current primary.
async fn is_cloned(
    attempt: &Attempt<'_>,
    server: &mut InstanceConn,
    last: &LastClone,
) -> Result<bool, JobError> {
    let executed = server.executed().await?;
    // The GTIDs are reset before a clone. This test also works with performance_schema off.
    if let Some((term, donor)) = &*last.borrow() {
        return Ok(*term == attempt.shard.term && !executed.is_empty() && executed.contains(donor));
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
        donor_address(attempt)
    );
    Ok(server.rows(&sql).await.is_ok_and(|rows| !rows.is_empty()))
}

fn donor_address(attempt: &Attempt<'_>) -> String {
    let (host, port) = attempt.shard.primary().address();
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

/// Runs the clone, after which the server shuts down.
async fn clone(
    attempt: &Attempt<'_>,
    server: &mut InstanceConn,
    last: &LastClone,
) -> Result<(), JobError> {
    let primary = attempt.shard.primary();
    let login = attempt.login()?;
    let mut donor = attempt.connect(primary).await?;
    install_plugin(&mut donor).await?;
    let donor_gtids = donor.executed().await?;
    drop(donor);
    attempt.progress.set_stage("cloning");
    attempt.isolate(server).await?;
    install_plugin(server).await?;
    match server.run("RESET BINARY LOGS AND GTIDS").await {
        Err(error) if error.code() == Some(ER_PARSE_ERROR) => server.run("RESET MASTER").await?,
        other => other?,
    }
    last.replace(Some((attempt.shard.term, donor_gtids)));
    // The primary's events must not run after the restart.
    server.run("SET PERSIST_ONLY super_read_only = ON").await?;
    server
        .run(&format!(
            "SET GLOBAL clone_valid_donor_list = {}",
            donor_address(attempt)
        ))
        .await?;
    // The recipient sends the management password to whichever server it accepts as the donor.
    if let Some(file) = server.quoted_ca_file().await? {
        let verify = format!("SET GLOBAL clone_ssl_ca = {file}");
        server.run(&verify).await?;
    }
    server.run("SET SESSION lock_wait_timeout = 60").await?;
    let [user, host, password] =
        [&login.user, &primary.host, &login.password].map(|t| quote_string(t));
    let tls = if login.tls_ca.is_some() {
        " REQUIRE SSL"
    } else {
        ""
    };
    let sql = format!(
        "CLONE INSTANCE FROM {user}@{host}:{} IDENTIFIED BY {password}{tls}",
        primary.port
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
                primary.name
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
