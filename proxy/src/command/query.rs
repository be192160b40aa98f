//! COM_QUERY: a single statement, or several separated by semicolons.

use crate::exec::{self, Run};
use crate::session::client_io::OUT_BYTES_MAX;
use crate::session::statement_end::Next;
use crate::session::{ExecError, ExecResult, Session};
use crate::statement;
use router::Refusal;
use sql::lexer::Op;
use sql::{Lexed, TokenKind};
use std::collections::VecDeque;
use std::ops::Range;
use wire::caps::SERVER_MORE_RESULTS_EXISTS;

/// Runs the statements of a packet.
pub(super) async fn run(session: &mut Session, text: &[u8]) -> Result<(), ExecError> {
    session.io.expect_results(None);
    let mut lexed = session.worker.take_lexer();
    let read = lexed.read(
        text,
        session.client.settings.mode,
        session.worker.flavor.get(),
    );
    let ended = match read {
        Err(e) => session.end_statement(Err(Refusal::syntax(e).into())).await,
        Ok(()) if is_one_statement(&lexed) => {
            let done = run_statement(session, text, &mut lexed, 0).await;
            session.end_statement(done).await
        }
        Ok(()) => Box::pin(run_multi_statement(session, text, &lexed)).await,
    };
    session.worker.put_lexer(lexed);
    ended.map(drop)
}

/// Runs semicolon-separated statements in order, stopping at the first error.
async fn run_multi_statement(
    session: &mut Session,
    text: &[u8],
    lexed: &Lexed,
) -> Result<Next, ExecError> {
    let ranges = sql::split::statements(text, &lexed.tokens);
    if ranges.is_empty() {
        let done = run_statement(session, text, &mut lexed.clone(), 0).await;
        return session.end_statement(done).await;
    }
    if ranges.len() > 1 && !session.client.multi_statements {
        let why = "multiple statements in one query require CLIENT_MULTI_STATEMENTS";
        return session
            .end_statement(Err(Refusal::syntax(why).into()))
            .await;
    }
    let mut left = VecDeque::from(ranges);
    let mut mode = session.client.settings.mode;
    let mut next = Next::Statement;
    while let (Next::Statement, Some(range)) = (next, left.pop_front()) {
        let part = &text[range.clone()];
        let end = range.end;
        let more = if left.is_empty() {
            0
        } else {
            SERVER_MORE_RESULTS_EXISTS
        };
        let done = match session.lex(part) {
            Err(refusal) => Err(refusal.into()),
            Ok(mut lexed) => Box::pin(run_statement(session, part, &mut lexed, more)).await,
        };
        next = session.end_statement(done).await?;
        if session.client.settings.mode != mode && !left.is_empty() {
            // The previous statement changed how quotes and backslashes parse, and so where statements end.
            mode = session.client.settings.mode;
            left = split_remaining(session, text, end);
        }
        if !left.is_empty() {
            if session.io.queued() > OUT_BYTES_MAX {
                session.io.flush().await.map_err(|_| ExecError::Gone)?;
            }
            // Statements that need no shard never wait, and would keep other sessions from running.
            tokio::task::yield_now().await;
        }
    }
    Ok(Next::Command)
}

/// Splits the text after offset `from` again under the current lexer mode. Text that cannot be tokenized
/// becomes one failing statement. The result is never empty, because the last response had
/// SERVER_MORE_RESULTS_EXISTS.
fn split_remaining(session: &Session, text: &[u8], from: usize) -> VecDeque<Range<usize>> {
    let rest = text.get(from..).unwrap_or_default();
    let mut ranges = match session.lex(rest) {
        Ok(lexed) => sql::split::statements(rest, &lexed.tokens),
        Err(_) => Vec::new(),
    };
    if ranges.is_empty() {
        ranges.push(0..rest.len());
    }
    let moved = ranges.into_iter().map(|r| r.start + from..r.end + from);
    moved.collect()
}

pub(super) async fn run_statement(
    session: &mut Session,
    text: &[u8],
    lexed: &mut Lexed,
    more: u16,
) -> ExecResult {
    session.begin_statement("Query", text);
    let catalog = session.worker.catalog();
    let plan = exec::plan(&session.worker, &session.client, &catalog, text, lexed);
    let run = Run::new(text, lexed, &plan, &catalog);
    statement::run(session, Run { more, ..run }).await
}

/// Returns true if no semicolon precedes the last token.
fn is_one_statement(lexed: &Lexed) -> bool {
    let semicolon = TokenKind::Op(Op::Semicolon);
    match lexed.tokens.split_last() {
        None => false,
        Some((last, rest)) => {
            let alone = last.kind == semicolon && rest.is_empty();
            !alone && !rest.iter().any(|t| t.kind == semicolon)
        }
    }
}
