//! COM_STMT_SEND_LONG_DATA. The command has no response, so errors are reported at execution.

use crate::session::Outcome;
use crate::session::client_state::ClientState;
use crate::session::long_data::LongDataLimits;
use crate::worker::Worker;
use wire::command::send_long_data::LongDataPiece;

/// Buffers a chunk of a parameter. A chunk for an unknown statement is ignored, as on a server.
pub(super) fn run(worker: &Worker, client: &mut ClientState, body: &[u8]) -> Outcome {
    let statements = &mut client.statements;
    if let Ok(piece) = LongDataPiece::decode(body)
        && let Ok(statement) = statements.get(piece.id, "mysqld_stmt_send_long_data")
    {
        let limits = LongDataLimits {
            params: statement.params,
            bytes_max: worker.shared.config.max_allowed_packet_bytes,
            budget: &worker.shared.buffers,
        };
        let id = statement.id;
        statements
            .long
            .append(LongDataPiece { id, ..piece }, &limits);
    }
    Outcome::quiet()
}
