//! SHOW CREATE TRIGGER: a shard's result without the trigger guard. Values stay bytes, because dumps read the
//! statement in the character set in which it was written.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::session::outcome::Conditions;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::ShardId;
use router::trigger_guard::strip_bytes;
use shard::{ServerConn, ShardError};
use wire::column::ResultColumn;
use wire::framer::Expect;
use wire::read::put_lenenc_bytes;
use wire::result_writer::ResultWriter;
use wire::resultset::{RowFormat, put_binary_value};
use wire::rows::RowsEnd;

/// NULL in a row of the text protocol.
const NULL: u8 = 0xfb;

/// Runs the statement on the session's own connection, so that the shard checks the user's privileges.
pub(crate) async fn run(s: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false);
    acquired.await?;
    let show = async |conn: &mut ServerConn| {
        conn.query(run.text).await?;
        let response = conn.read_response(Expect::Result).await?;
        let result = response.rows().map_err(|e| conn.broken(e))?;
        Ok::<_, ShardError>(response.err.map_or(Ok(result), Err))
    };
    let (columns, rows) = match leased::run_command(s, shard, show).await {
        Ok(result) => result.map_err(ExecError::Server)?,
        Err(e) => return Err(s.branches.abort_unless_server(e).await),
    };
    let capabilities = s.io.capabilities;
    let status = s.status() | run.more;
    s.io.put_packets(|out, seq| {
        let mut writer = ResultWriter::begin(out, seq, &columns, capabilities, status);
        for row in &rows {
            writer.row(out, seq, &encode(&columns, row, run.format()));
        }
        writer.end(
            out,
            seq,
            RowsEnd {
                warnings: 0,
                status,
            },
        );
    });
    Ok(Outcome {
        conditions: Conditions::Cleared,
        shards: vec![shard].into(),
        found_rows: Some(rows.len() as u64),
        row_count: Some(-1),
        ..Outcome::quiet()
    })
}

/// Encodes a row, without the guard.
fn encode(columns: &[ResultColumn], row: &[Option<Vec<u8>>], format: RowFormat) -> Vec<u8> {
    let is_binary = format == RowFormat::Binary;
    let mut out: Vec<u8> = Vec::new();
    if is_binary {
        // The header, and a NULL bitmap that starts at its third bit.
        out.resize(1 + (columns.len() + 2).div_ceil(8), 0);
    }
    for (i, (column, value)) in columns.iter().zip(row).enumerate() {
        match value.as_deref().map(strip_bytes) {
            None if is_binary => out[1 + (i + 2) / 8] |= 1 << ((i + 2) % 8),
            None => out.push(NULL),
            Some(value) => match str::from_utf8(&value) {
                Ok(text) if is_binary => put_binary_value(&mut out, column.kind, text),
                _ => put_lenenc_bytes(&mut out, &value),
            },
        }
    }
    out
}
