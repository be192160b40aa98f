//! Tests which definitions are omitted, for any fragmentation of the response.

use super::*;
use crate::packet::put_packet;

const END: &[u8] = &[0xfe, 0, 0, 2, 0];
const MORE: &[u8] = &[0xfe, 0, 0, 10, 0];
const ROW: &[u8] = &[0, 0, 1, b'x'];
const ERR: &[u8] = b"\xff\x51\x04#HY000lost";

fn packets(payloads: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut seq = 1;
    for payload in payloads {
        put_packet(&mut out, &mut seq, payload);
    }
    out
}

/// Checks executions of a statement prepared with columns `a` and `b`. Each is a pair of input and expected
/// output.
fn check(executions: &[[&[&[u8]]; 2]]) {
    for piece in [1, 2, 3, 7, 1 << 20] {
        let sent = SentColumns::new(&[b"a".to_vec(), b"b".to_vec()]);
        for (n, [input, expected]) in executions.iter().enumerate() {
            let mut filter = ColumnsFilter::default();
            let mut out = Vec::new();
            filter.expect_results(false, Some(sent.clone()));
            for bytes in packets(input).chunks(piece) {
                filter.pass(&mut bytes.to_vec(), &mut out).unwrap();
            }
            assert_eq!(out, packets(expected), "{n} in pieces of {piece}");
        }
    }
}

#[test]
fn definitions_are_sent_when_they_change() {
    let old: &[&[u8]] = &[&[2], b"a", b"b", END, ROW, END];
    let new: &[&[u8]] = &[&[1], b"a", END, ROW, END];
    check(&[
        [old, &[&[2, 0], END, ROW, END]],
        [new, &[&[1, 1], b"a", END, ROW, END]],
        [&[ERR], &[ERR]],
        [new, &[&[1, 0], END, ROW, END]],
        [old, &[&[2, 1], b"a", b"b", END, ROW, END]],
    ]);
}

#[test]
fn cache_is_cleared_after_multiple_results_or_an_error() {
    let one: [&[&[u8]]; 2] = [
        &[&[2], b"a", b"b", END, END],
        &[&[2, 1], b"a", b"b", END, END],
    ];
    check(&[
        [
            &[&[2], b"a", b"b", MORE, MORE, &[2], b"a", b"b", END, END],
            &[&[2, 0], MORE, MORE, &[2, 1], b"a", b"b", END, END],
        ],
        one,
        [&[&[2], b"a", ERR], &[&[2, 1], b"a", ERR]],
        one,
    ]);
}

#[test]
fn large_definitions_are_not_cached() {
    let long = &[b'c'; CACHED_BYTES_MAX][..];
    let one: [&[&[u8]]; 2] = [&[&[1], long, END, END], &[&[1, 1], long, END, END]];
    check(&[one, one]);
}
