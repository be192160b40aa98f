//! Tests on events captured from MariaDB 10.11, for a table with nearly every column type.

use super::*;

const MAP: &str = "\
    3f3f246b13010000005e0000003a03000000001e0000000000010002626c000174001808090ffe0a1211f613fefe1004\
    05fcfc0dfe0103fffcfefe1b2c01fe040306140502f701f801030104080204ce200402fe10fe10faffff1a8043e1";
const WRITE: &str = "\
    3f3f246b1701000000c0000000fa03000000001e0000000000010018ffffff000008fbfffffffffffffffbffff020068\
    e902616291d50f99b8c431051a7c695735a501e2407e1dbfd0f8a086ff2bce7fef7cd3020304010000c03f0000000000\
    000440040074657874070000007b2261223a317d7e0300636872ff19000000000000000101000000000000000000f03f\
    0000000000000040020000010e123e4567e89b12d3a456426655441000000000000000000000000000000001015d8b3b";
const XA_END: &str = "\
    3f3f246b02010000005500000026090000080006000000000000000200001a0000000000010100000000000000000603\
    737464042d002d000800626c00584120454e4420582736313632272c5827272c319a3cf455";
const PREPARED: &str = "\
    3f3f246b2601000000260000004c0900000000000100000002000000000000006162f09c76f8";

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}

fn map() -> TableMap {
    match event(&bytes(MAP), true).unwrap().content {
        EventContent::TableMap(map) => map,
        other => panic!("{other:?}"),
    }
}

#[test]
fn keys_are_found_among_values_of_every_type() {
    let map = map();
    assert_eq!((&*map.database, &*map.table, map.len()), ("bl", "t", 24));
    let written = bytes(WRITE);
    let event = event(&written, true).unwrap();
    assert_eq!(event.next_position, Some(1018));
    let EventContent::Rows(rows) = event.content else {
        panic!("{event:?}");
    };
    let mut seen = Vec::new();
    let all: Vec<usize> = (0..24).collect();
    rows.each(&map, &all, |row| {
        seen.push(row.iter().map(|v| format!("{v:?}")).collect::<Vec<_>>());
        Ok(())
    })
    .unwrap();
    let [row] = &seen[..] else { panic!("{seen:?}") };
    let integer = |raw: u64, bytes| format!("{:?}", FieldValue::Integer { raw, bytes });
    assert_eq!(row[0], integer(-5i64 as u64, 8));
    assert_eq!(row[1], integer(16_777_211, 3));
    assert_eq!(row[2], format!("{:?}", FieldValue::Bytes(b"h\xe9")));
    assert_eq!(row[3], format!("{:?}", FieldValue::Bytes(b"ab")));
    assert_eq!(
        row[4],
        "Date(BinlogDate { year: 2026, month: 12, day: 17 })"
    );
    assert_eq!(
        row[5],
        "DateTime(BinlogDate { year: 2026, month: 1, day: 2 }, \
         BinlogTime { hour: 3, minute: 4, second: 5, micros: 678000 })"
    );
    assert_eq!(row[6], "Timestamp { seconds: 1767323045, micros: 123456 }");
    assert_eq!(row[17], format!("{:?}", FieldValue::Bytes(b"chr")));
    assert_eq!((&*row[18], &*row[19]), (&*integer(255, 1), "Null"));
}

#[test]
fn prepared_xid_matches_the_xa_end_statement() {
    let end = bytes(XA_END);
    let prepared = bytes(PREPARED);
    let end = event(&end, true).unwrap().content;
    assert_eq!(
        end,
        EventContent::Statement {
            database: b"bl",
            text: b"XA END X'6162',X'',1"
        }
    );
    let prepared = event(&prepared, true).unwrap().content;
    assert_eq!(prepared, EventContent::Prepared(b"X'6162',X'',1".to_vec()));
}

#[test]
fn damaged_events_are_errors() {
    let map = map();
    let written = bytes(WRITE);
    for end in 0..written.len() {
        if let Ok(Event {
            content: EventContent::Rows(rows),
            ..
        }) = event(&written[..end], false)
        {
            let _ = rows.each(&map, &[0], |_| Ok(()));
        }
    }
    for (at, bit) in (0..written.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = written.clone();
        damaged[at] ^= 1 << bit;
        if let Ok(Event {
            content: EventContent::Rows(rows),
            ..
        }) = event(&damaged, true)
        {
            let _ = rows.each(&map, &[0, 2], |_| Ok(()));
        }
    }
}
