//! The KILL statement: resolves its operand to a connection id of the proxies.

use super::emulated_prepare::value_of;
use crate::exec::Run;
use crate::exec::system::kill::{KillExtent, kill};
use crate::session::{ExecResult, Session};
use router::Refusal;
use sql::kill::KillTarget;
use sql::parameters::ParameterValue;

/// Kills the target's connection, or with `query` only its running statement.
pub(super) async fn run(
    session: &mut Session,
    target: &KillTarget,
    query: bool,
    run: Run<'_>,
) -> ExecResult {
    let id = match target {
        KillTarget::Id(id) => *id,
        KillTarget::Current => session.client.info.id.into(),
        // No connection has id 0, so NULL and other values give "Unknown thread id".
        KillTarget::Variable(name) => integer(value_of(session, name, run).await?).unwrap_or(0),
        KillTarget::Parameter => {
            return Err(Refusal::syntax("? outside of a prepared statement").into());
        }
    };
    let extent = if query {
        KillExtent::Query
    } else {
        KillExtent::Connection
    };
    kill(session, id, extent).await?;
    Ok(session.ok(run.more))
}

fn integer(value: ParameterValue) -> Option<u64> {
    use ParameterValue::{Bytes, Literal, Text, Unsigned};
    match value {
        Unsigned(digits) => digits.parse().ok(),
        Literal(digits) | Text(digits) | Bytes(digits) => {
            String::from_utf8(digits).ok()?.parse().ok()
        }
    }
}
