//! Runs a part of the `ddl` crate for a session, and turns its report into the client's response.

use super::client::WaitingSession;
use crate::exec::Run;
use crate::exec::session_state::user_variables;
use crate::exec::transaction::cross_shard_write::{add_info, common_time};
use crate::session::ddl_state::OnlineDdlMode;
use crate::session::diagnostics::Diagnostics;
use crate::session::settings::is_on;
use crate::session::{ExecError, Outcome, Session};
use ddl::{DdlContext, DdlFailure, DdlReport, DdlRequester};
use errors::DdlError;
use shard::ServerConn;
use txn::TransactionMode;
use wire::reply::OkPacket;

/// The response to a statement that has succeeded.
#[derive(Default)]
pub(crate) struct DdlResponse {
    pub ok: OkPacket,
    pub notes: Diagnostics,
}

impl DdlResponse {
    fn of(report: DdlReport) -> Self {
        let mut response = Self::default();
        for part in report.oks {
            let ok = &mut response.ok;
            ok.affected_rows = ok.affected_rows.saturating_add(part.affected_rows);
            ok.info = add_info(&ok.info, &part.info);
        }
        let conditions = report.conditions.into_iter();
        let conditions = conditions.map(|c| (c.level, c.code, c.message));
        response.notes.conditions.extend(conditions);
        response
    }

    /// Responds with the OK packet, and stores the notes and warnings for SHOW WARNINGS.
    pub(crate) fn send(mut self, session: &mut Session, run: Run<'_>) -> Outcome {
        if session.client.settings.all.get("sql_notes") == Some("0") {
            self.notes.forget_notes();
        }
        session.ok_with_notes(self.ok, self.notes, run.more)
    }
}

impl From<DdlFailure> for ExecError {
    fn from(failure: DdlFailure) -> Self {
        match failure {
            DdlFailure::Refused(error) => error.into(),
            DdlFailure::Shard(error) => error.into(),
            DdlFailure::Meta(error) => error.into(),
            DdlFailure::Gone | DdlFailure::Shutdown => ExecError::Gone,
            DdlFailure::PartitionsInUse(_)
            | DdlFailure::InDoubt(..)
            | DdlFailure::Earlier(_)
            | DdlFailure::Step(_) => {
                let why = failure.to_string();
                DdlError::StepFailed { why }.into()
            }
        }
    }
}

/// Describes the session's user and settings.
pub(crate) fn requester(session: &Session) -> DdlRequester {
    let client = &session.client;
    let settings = &client.settings;
    DdlRequester {
        id: client.info.id,
        user_name: client.user.name.clone(),
        user_key: client.user.key.clone(),
        class: client.class,
        settings: settings.all.clone(),
        plain_settings: settings.plain.clone(),
        mode: settings.mode,
        database: client.database.name().map(str::to_string),
        database_on_servers: client.database.on_servers().cloned(),
        clock: common_time(client),
        is_utf8: settings.is_utf8(),
        zero_is_value: settings.zero_is_value,
        checks_foreign_keys: settings.all.get("foreign_key_checks").is_none_or(is_on),
        is_under_locks: session.branches.locked().next().is_some(),
        is_compensating: client.transaction_mode(&session.worker) == TransactionMode::Compensating,
        postpones_cutover: client.online_ddl == OnlineDdlMode::Postpone,
        reads_user_variables: false,
        is_dry_run: false,
    }
}

/// Runs `work` for `requester`. Conflicts and outdated undo logs are left in the session's DDL state.
pub(crate) async fn run_for<T>(
    session: &mut Session,
    requester: DdlRequester,
    work: impl AsyncFnOnce(&DdlContext<'_>) -> T,
) -> (T, DdlReport) {
    let waiting = WaitingSession::of(session);
    let cx = DdlContext::new(waiting.worker, &waiting, requester);
    let done = Box::pin(work(&cx)).await;
    let mut report = cx.take_report();
    let state = &mut session.client.ddl;
    state.conflict = report.conflict.take();
    state
        .outdated_undo_logs
        .append(&mut report.outdated_undo_logs);
    (done, report)
}

/// Runs `work` with the session's user and settings, and returns its result.
pub(crate) async fn in_context<T>(
    session: &mut Session,
    work: impl AsyncFnOnce(&DdlContext<'_>) -> T,
) -> T {
    run_for(session, requester(session), work).await.0
}

/// Runs `work` with the session's user and settings, and returns the response that it has produced.
pub(crate) async fn response_of(
    session: &mut Session,
    work: impl AsyncFnOnce(&DdlContext<'_>) -> Result<(), DdlFailure>,
) -> Result<DdlResponse, ExecError> {
    let (done, report) = run_for(session, requester(session), work).await;
    done?;
    Ok(DdlResponse::of(report))
}

/// Runs a statement on permanent objects. The user is authorized, and the transaction is committed.
pub(super) async fn run_statement(
    session: &mut Session,
    statement: &sql::ddl::Ddl,
    run: Run<'_>,
) -> Result<DdlResponse, ExecError> {
    use sql::ddl::Ddl;
    let has_query = matches!(statement, Ddl::CreateTable(create) if create.query.is_some());
    let is_stored_program = matches!(statement, Ddl::Routine(_));
    let requester = DdlRequester {
        // The stored functions of a query may use them too.
        reads_user_variables: has_query
            || run.plan.flags.reads_user_variables && !is_stored_program,
        ..requester(session)
    };
    let text = super::text_of(&session.client, run);
    let (done, mut report) = run_for(session, requester, async |cx| {
        ddl::run(cx, statement, text).await?;
        if !is_stored_program {
            ddl::warn_of_broken_routines(cx, &run.plan.mentions);
        }
        Ok::<_, DdlFailure>(())
    })
    .await;
    done?;
    if let Some(mut conn) = report.query_connection.take().filter(|_| has_query)
        && sync_user_variables(session, &mut conn).await.is_err()
    {
        // The table exists, so the statement has succeeded.
        tracing::debug!("cannot read user variables after CREATE TABLE ... SELECT");
    }
    Ok(DdlResponse::of(report))
}

/// Copies the user variables that a query has assigned on `conn` to the session.
async fn sync_user_variables(
    session: &mut Session,
    conn: &mut ServerConn,
) -> Result<(), ExecError> {
    let mariadb = session.worker.flavor.get().mariadb;
    let names = conn.user_variable_names(mariadb).await?.unwrap_or_default();
    user_variables::sync_from(&session.worker, &mut session.client, conn, &names).await
}
