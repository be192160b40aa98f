//! Packet forwarding: copies a shard's response to the client and rewrites its control packets.

use super::column_names::column_names;
use super::options::{Part, RelayEnd, RelayOptions};
use crate::session::client_io::{ClientIo, OutputMark};
use std::task::{Context, Waker};
use wire::caps::*;
use wire::framer::{Control, Framer, Step};
use wire::packet::HEADER_LEN;
use wire::reply::{ErrPacket, OkPacket};

pub(super) enum PassError {
    /// The client disconnected.
    Gone,
    /// The server violated the protocol.
    Malformed(wire::Malformed),
    /// The shard's columns differ from those of the preceding shards.
    ColumnMismatch,
}

pub(super) type PassResult = (usize, Result<(), PassError>);

/// Forwards all complete framer steps in `buf`. Returns the number of bytes consumed.
pub(super) fn pass(
    io: &mut ClientIo,
    framer: &mut Framer,
    options: &RelayOptions<'_>,
    end: &mut RelayEnd,
    buf: &mut [u8],
) -> PassResult {
    let mut at = 0;
    while !framer.is_done() && !framer.wants_file() {
        let columns_first = !framer.is_in_rows();
        let later = matches!(options.part, Part::Middle | Part::Last);
        let step = match framer.step(&mut buf[at..]) {
            Ok(step) => step,
            Err(e) => return (at, Err(PassError::Malformed(e))),
        };
        match step {
            Step::Need => break,
            Step::Pass(n) => {
                if !(columns_first && later) {
                    let mut cx = Context::from_waker(Waker::noop());
                    if io.poll_pass(&mut cx, &buf[at..at + n]).is_err() {
                        return (at, Err(PassError::Gone));
                    }
                }
                end.bytes += n;
                if columns_first && (later || options.part == Part::First) {
                    end.columns.extend_from_slice(&buf[at..at + n]);
                }
                at += n;
            }
            Step::Control(control, n) => {
                end.bytes += n;
                let numbered = !(later && columns_first);
                let packet = &buf[at..at + n];
                end.before_last_packet = OutputMark {
                    seq: packet[3],
                    ..io.mark()
                };
                if let Err(e) = pass_control(io, options, end, control, numbered, packet) {
                    return (at, Err(PassError::Malformed(e)));
                }
                at += n;
                if let Some(ok) = end.ok.take_if(|_| !framer.is_done()) {
                    io.put_ok(&ok);
                }
            }
        }
        if later && columns_first && framer.is_in_rows() {
            framer.renumber_from(io.seq);
            if let Err(e) = check_columns(options, end) {
                return (at, Err(e));
            }
        }
    }
    (at, Ok(()))
}

/// Checks a shard's columns against the first shard's, which the client has received. They may differ during
/// a schema change.
fn check_columns(options: &RelayOptions<'_>, end: &RelayEnd) -> Result<(), PassError> {
    let Some(first) = &options.columns else {
        return Ok(());
    };
    let names = |packets: &[u8]| column_names(packets).map_err(PassError::Malformed);
    if names(first)? != names(&end.columns)? {
        return Err(PassError::ColumnMismatch);
    }
    Ok(())
}

/// Rewrites a control packet for the client, and forwards it. An OK or ERR packet is left in `end` instead.
fn pass_control(
    io: &mut ClientIo,
    options: &RelayOptions<'_>,
    end: &mut RelayEnd,
    control: Control,
    numbered: bool,
    packet: &[u8],
) -> Result<(), wire::Malformed> {
    let payload = &packet[HEADER_LEN..];
    match control {
        Control::Err => {
            let mut err = ErrPacket::decode(payload)?;
            if shard::account::mask_account(&mut err) {
                shard::account::insert_client_name(&mut err, &io.user.name);
            }
            let err = options.error(err);
            if numbered {
                io.seq = packet[3];
            }
            end.err = Some(err);
        }
        Control::Ok => {
            let mut ok = OkPacket::decode(payload)?;
            note_session_state(options, end, &mut ok)?;
            ok.status = options.status(ok.status);
            io.seq = packet[3];
            end.ok = Some(ok);
        }
        // The next part continues with this packet's sequence id.
        Control::RowsEnd if matches!(options.part, Part::First | Part::Middle) => {
            io.seq = packet[3]
        }
        Control::RowsEnd => pass_rows_end(io, options, end, packet)?,
        Control::ColumnsEnd if matches!(options.part, Part::Middle | Part::Last) => {}
        // Statements that would request a file are refused before they are sent.
        Control::Infile if io.capabilities & CLIENT_LOCAL_FILES == 0 => {
            return Err(wire::Malformed(
                "file request for a client without CLIENT_LOCAL_FILES",
            ));
        }
        // A server sets the more-results flag here too.
        Control::ColumnsEnd if options.changes_status() => {
            let (warnings, status) = wire::reply::decode_eof(payload)?;
            io.seq = packet[3];
            io.put_with(|b| wire::reply::put_eof(b, warnings, options.status(status)));
        }
        Control::ColumnsEnd | Control::Infile | Control::PrepareOk => {
            io.put_raw(packet);
            io.seq = packet[3].wrapping_add(1);
        }
    }
    Ok(())
}

/// Records the shard's session state changes, and leaves in `ok` only those that the client tracks.
fn note_session_state(
    options: &RelayOptions<'_>,
    end: &mut RelayEnd,
    ok: &mut OkPacket,
) -> Result<(), wire::Malformed> {
    if !ok.session_state.is_empty() {
        let for_client = options
            .tracking
            .report(wire::session_state::entries(&ok.session_state)?);
        end.session_state = std::mem::replace(&mut ok.session_state, for_client);
    }
    Ok(())
}

fn pass_rows_end(
    io: &mut ClientIo,
    options: &RelayOptions<'_>,
    end: &mut RelayEnd,
    packet: &[u8],
) -> Result<(), wire::Malformed> {
    let payload = &packet[HEADER_LEN..];
    io.rows_end = Some(end.before_last_packet);
    let before = options.warnings_before;
    if payload.len() == 5 {
        let (warnings, status) = wire::reply::decode_eof(payload)?;
        io.seq = packet[3];
        let status = options.status(status) & !SERVER_SESSION_STATE_CHANGED;
        let warnings = warnings.saturating_add(before);
        io.put_with(|b| wire::reply::put_eof(b, warnings, status));
        return Ok(());
    }
    let mut ok = OkPacket::decode(payload)?;
    if ok.status & SERVER_SESSION_STATE_CHANGED == 0 && !options.changes_status() && before == 0 {
        io.put_raw(packet);
        io.seq = packet[3].wrapping_add(1);
        return Ok(());
    }
    note_session_state(options, end, &mut ok)?;
    ok.status = options.status(ok.status);
    ok.warnings = ok.warnings.saturating_add(before);
    let caps = io.capabilities;
    io.seq = packet[3];
    io.put_with(|b| ok.encode(b, 0xfe, caps));
    Ok(())
}
