//! A client that requests a cursor for a cross-shard query gets all rows at once.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{plain, shared};
use wire::caps::SERVER_STATUS_CURSOR_EXISTS;
use wire::framer::Expect;
use wire::reply::decode_eof;

/// Statement id that refers to the most recently prepared statement.
const LAST: [u8; 4] = [0xff; 4];

fn send(raw: &mut Raw, command: &[&[u8]], expect: Expect) {
    raw.send(0, &command.concat());
    let response = &raw.read_response(expect, 0)[0].1;
    assert_eq!(response[0], 0, "{}", String::from_utf8_lossy(response));
}

/// Reads packets up to an EOF packet. Returns them and the EOF's status flags.
fn packets(raw: &mut Raw) -> (Vec<Vec<u8>>, u16) {
    let mut all = Vec::new();
    loop {
        let packet = raw.read().unwrap();
        assert_ne!(packet[0], 0xff, "{}", String::from_utf8_lossy(&packet));
        if packet[0] == 0xfe {
            return (all, decode_eof(&packet).unwrap().1);
        }
        all.push(packet);
    }
}

fn rows(raw: &mut Raw, sql: &str, is_cursor: bool) -> Vec<Vec<u8>> {
    send(raw, &[b"\x16", sql.as_bytes()], Expect::Prepare);
    let flags = [u8::from(is_cursor), 1, 0, 0, 0];
    raw.send(0, &[&[0x17][..], &LAST, &flags].concat());
    if packets(raw).1 & SERVER_STATUS_CURSOR_EXISTS != 0 {
        raw.send(0, &[&[0x1c][..], &LAST, &[99, 0, 0, 0]].concat());
    }
    packets(raw).0
}

#[test]
fn merged_aggregates_are_rounded_as_in_a_server_cursor() {
    let row = |i: i32| {
        format!(
            "({}, {i}, {}, {}, {}.17, {i}e0 / 7)",
            i % 2,
            i % 3,
            i * i,
            9 - i * 3
        )
    };
    let values = Vec::from_iter((1..=21).map(row)).join(", ");
    let [mut ours, mut theirs] = [shared().port, plain().shard_port].map(|port| {
        let mut raw = Raw::log_in_at(port);
        for sql in [
            "CREATE DATABASE cursors",
            "USE cursors",
            "CREATE TABLE t (k INT, id INT, g INT, v INT, m DOUBLE(8,2), d DOUBLE, PRIMARY KEY (k, id)) \
             COMMENT 'shard by hash(id)'",
            &format!("INSERT INTO t VALUES {values}"),
        ] {
            send(&mut raw, &[b"\x03", sql.as_bytes()], Expect::Result);
        }
        raw
    });
    for sql in [
        "SELECT g, STD(v), VAR_SAMP(m), STD(d), AVG(m), SUM(m * 1.37), AVG(d) FROM t GROUP BY g",
        "SELECT g, STD(v) AS s FROM t GROUP BY g HAVING s > 1 ORDER BY s DESC",
        "SELECT STD(v), COALESCE(STD(v), 0), AVG(m), ROUND(AVG(m), 3), ROUND(AVG(d), 5) FROM t",
        "SELECT SUM(m), COALESCE(SUM(m * 1.37), 0) FROM t",
        "SELECT k, STD(v), AVG(m) FROM t GROUP BY k",
        "SELECT g, STD(v), AVG(m), GROUP_CONCAT(id ORDER BY id) FROM t WHERE id < 7 GROUP BY g",
    ] {
        for is_cursor in [true, false] {
            let seen = rows(&mut ours, sql, is_cursor);
            assert_eq!(
                seen,
                rows(&mut theirs, sql, is_cursor),
                "{sql}, {is_cursor}"
            );
        }
    }
}
