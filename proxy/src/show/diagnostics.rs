//! SHOW WARNINGS, SHOW ERRORS and their counts.

use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::fetch;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use errors::ReadError;
use router::parse::tokens::is_word;
use sql::show::Diagnostics as DiagnosticsKind;
use wire::column::ResultColumn;
use wire::framer::Expect;
use wire::resultset::ResultSet;

/// Column definition flags.
const NOT_NULL: u16 = 1;
const UNSIGNED: u16 = 32;
const BINARY: u16 = 128;

/// Responds from the diagnostics area of the previous statement.
pub(crate) async fn run(
    session: &mut Session,
    request: DiagnosticsKind,
    run: Run<'_>,
) -> ExecResult {
    if matches!(request, DiagnosticsKind::Warnings | DiagnosticsKind::Errors) {
        refetch_warnings(session).await?;
    }
    let set = rows(&session.client, request, run)?;
    let outcome = super::send_result(session, &set, run);
    if matches!(
        request,
        DiagnosticsKind::WarningCount | DiagnosticsKind::ErrorCount
    ) {
        return Ok(outcome);
    }
    // FOUND_ROWS() keeps referring to the previous statement.
    Ok(Outcome {
        rows_sent: outcome.found_rows,
        found_rows: None,
        ..outcome
    })
}

/// Fetches the warnings of a query that ran on a pipelined connection, by running it again on a leased one.
pub(crate) async fn refetch_warnings(session: &mut Session) -> Result<(), ExecError> {
    let Some(read) = session.client.last.diagnostics.saved_read.take() else {
        return Ok(());
    };
    // Use the query's own settings; the session's may have changed since.
    let settings = &read.settings;
    let database = read.database.as_ref();
    let class = session.client.class;
    let rerun = async {
        let mut lease = session
            .worker
            .lease(read.shard, class, settings, database)
            .await?;
        let conn = lease.conn()?;
        conn.query(&read.text).await?;
        conn.read_response(Expect::Result).await?;
        fetch(conn).await
    };
    let fetched = session.cancellable(rerun).await?;
    session.client.last.diagnostics = fetched?;
    Ok(())
}

/// The column definition of a count: unsigned and nullable.
fn count_column(name: &str) -> ResultColumn {
    ResultColumn {
        flags: UNSIGNED | BINARY,
        ..ResultColumn::number(name)
    }
}

/// Parses the LIMIT clause into `(offset, row count)`.
fn limit(run: Run<'_>) -> (usize, usize) {
    let tokens = &run.lexed.tokens;
    let at = tokens.iter().position(|t| is_word(run.text, *t, b"LIMIT"));
    let arguments = at.map_or(&[][..], |at| &tokens[at + 1..]);
    let number = |t: &sql::Token| {
        std::str::from_utf8(run.text.get(t.range())?)
            .ok()?
            .parse()
            .ok()
    };
    let numbers: Vec<usize> = arguments.iter().filter_map(number).collect();
    let offset = arguments.iter().any(|t| is_word(run.text, *t, b"OFFSET"));
    match numbers[..] {
        [count] => (0, count),
        [count, skip] if offset => (skip, count),
        [skip, count] => (skip, count),
        _ => (0, usize::MAX),
    }
}

fn rows(
    client: &ClientState,
    request: DiagnosticsKind,
    run: Run<'_>,
) -> Result<ResultSet, ExecError> {
    let mut set = ResultSet::default();
    let diagnostics = &client.last.diagnostics;
    match request {
        DiagnosticsKind::WarningCount => {
            set.columns = vec![count_column("@@session.warning_count")];
            set.row([diagnostics.count().to_string()]);
        }
        DiagnosticsKind::ErrorCount => {
            set.columns = vec![count_column("@@session.error_count")];
            set.row([diagnostics.errors().to_string()]);
        }
        DiagnosticsKind::Warnings | DiagnosticsKind::Errors => {
            if diagnostics.unfetched > 0 {
                return Err(ReadError::WarningsUnavailable.into());
            }
            let mut code = ResultColumn::unsigned_number("Code");
            code.length = 4;
            code.kind = wire::column::column_type::LONG;
            let text = |name, chars| ResultColumn {
                flags: NOT_NULL,
                ..ResultColumn::text(name, chars)
            };
            set.columns = vec![text("Level", 7), code, text("Message", 512)];
            let wanted = |level: &str| request == DiagnosticsKind::Warnings || level == "Error";
            let conditions = diagnostics.conditions.iter().filter(|c| wanted(&c.0));
            let (skip, count) = limit(run);
            for (level, code, text) in conditions.skip(skip).take(count) {
                set.row([level.clone(), code.clone(), text.clone()]);
            }
        }
    }
    Ok(set)
}
