//! Fuzzes all packet decoders of the command phase: no panic, no wrong length, and the same result for any
//! fragmentation.
#![no_main]

use libfuzzer_sys::fuzz_target;
use wire::framer::{Control, Expect, Framer, Step};
use wire::packet::{NextPayload, next_payload};

/// Feeds a framer `cut` bytes at a time; returns the control packets, the bytes forwarded, and whether it
/// finished.
fn run_framer(expect: Expect, deprecate_eof: bool, bytes: &[u8], cut: usize) -> (Vec<Control>, usize, bool) {
    let mut framer = Framer::new(expect, deprecate_eof);
    let mut controls = Vec::new();
    let mut passed = 0;
    let mut buf = Vec::new();
    for chunk in bytes.chunks(cut.max(1)) {
        buf.extend_from_slice(chunk);
        loop {
            if framer.is_done() {
                return (controls, passed, true);
            }
            if framer.wants_file() {
                framer.file_sent();
            }
            match framer.step(&mut buf) {
                Ok(Step::Pass(n)) => {
                    assert!(n > 0 && n <= buf.len());
                    passed += n;
                    buf.drain(..n);
                }
                Ok(Step::Control(c, n)) => {
                    assert!(n > 0 && n <= buf.len());
                    controls.push(c);
                    passed += n;
                    buf.drain(..n);
                }
                Ok(Step::Need) => break,
                Err(_) => return (controls, passed, false),
            }
        }
    }
    (controls, passed, framer.is_done())
}

fuzz_target!(|data: &[u8]| {
    let [choice, cut, bytes @ ..] = data else { return };
    let expect = match choice & 3 {
        0 if choice & 8 != 0 => Expect::Cursor,
        0 => Expect::Result,
        1 => Expect::Prepare,
        2 => Expect::Rows,
        _ => Expect::Columns,
    };
    let deprecate = choice & 4 != 0;
    let whole = run_framer(expect, deprecate, bytes, bytes.len());
    let cut = run_framer(expect, deprecate, bytes, usize::from(*cut));
    assert_eq!(whole.0, cut.0);
    assert_eq!(whole.2, cut.2);
    match next_payload(bytes, choice >> 3, 1 << 20) {
        Ok(NextPayload::Whole { payload, consumed, .. }) => {
            assert!(consumed <= bytes.len() && payload.end <= consumed);
        }
        Ok(NextPayload::Joined { consumed, .. }) => assert!(consumed <= bytes.len()),
        _ => {}
    }
    if let Ok(changes) = wire::session_state::entries(bytes) {
        let reported = wire::session_state::Tracking::default().report(changes);
        assert!(wire::session_state::entries(&reported).is_ok());
    }
    let mut out = Vec::new();
    if let Ok(Some((used, _))) = wire::compress::take_frame(bytes, &mut out) {
        assert!(used <= bytes.len());
    }
    let _ = wire::reply::OkPacket::decode(bytes);
    let _ = wire::reply::OkPacket::decode_untracked(bytes);
    let _ = wire::reply::ErrPacket::decode(bytes);
    let _ = wire::column::decode_text_row(bytes, usize::from(*choice));
    let _ = wire::command::prepare::PrepareOk::decode(bytes);
    if let Ok(column) = wire::column::ResultColumn::decode(bytes) {
        let mut again = Vec::new();
        column.encode(&mut again, wire::caps::MARIADB_CLIENT_EXTENDED_METADATA);
        assert_eq!(wire::column::ResultColumn::decode(&again).ok(), Some(column));
    }
    let params = usize::from(*choice % 9);
    if let Ok(e) = wire::command::execute::Execute::decode(bytes, params) {
        if let Some(types) = e.types {
            let long = |i| i == 2;
            let list = wire::command::execute::locate_params(e.null_bitmap, types, e.values, long);
            if let Ok(list) = list {
                for p in &list {
                    let _ = p.value(e.values);
                }
            }
        }
    }
});
