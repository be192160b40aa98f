//! COM_STMT_SEND_LONG_DATA, which has no answer: an error shows at the execution.

use crate::session::long_data::LongDataLimits;
use crate::session::{Outcome, Session};
use wire::command::send_long_data::LongDataPiece;

/// Keeps a piece of a parameter. One for no statement is ignored, as by a server.
pub(super) fn run(s: &mut Session, body: &[u8]) -> Outcome {
    let statements = &mut s.client.statements;
    if let Ok(piece) = LongDataPiece::decode(body)
        && let Ok(statement) = statements.get(piece.id, "mysqld_stmt_send_long_data")
    {
        let limits = LongDataLimits {
            params: statement.params,
            bytes_max: s.worker.shared.config.max_allowed_packet_bytes,
            budget: &s.worker.shared.buffers,
        };
        let id = statement.id;
        statements
            .long
            .append(LongDataPiece { id, ..piece }, &limits);
    }
    Outcome::quiet()
}
