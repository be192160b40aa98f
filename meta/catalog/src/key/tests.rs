//! Tests of the conversion of literals to sharding key values.

use super::*;

const INT: KeyType = KeyType::Integer {
    min: -128,
    max: 127,
};

#[test]
fn integers() {
    assert_eq!(INT.from_int(5, KeyUsage::Store), Ok(KeyValue::Number(5)));
    assert_eq!(INT.from_int(300, KeyUsage::Store), Err(OUT_OF_RANGE));
    assert_eq!(
        INT.from_int(300, KeyUsage::Compare),
        Ok(KeyValue::Number(300))
    );
    assert_eq!(
        INT.from_text(b"5", KeyUsage::Compare),
        Ok(KeyValue::Number(5))
    );
    for odd in ["05", " 5", "5.0", "5x", "+5", "-0"] {
        assert!(
            INT.from_text(odd.as_bytes(), KeyUsage::Compare).is_err(),
            "{odd}"
        );
    }
    assert!(INT.from_double(5.5, KeyUsage::Compare).is_err());
}

#[test]
fn decimals_hash_as_the_server_prints_them() {
    let t = KeyType::Decimal {
        precision: 6,
        scale: 2,
    };
    let text = |v: &KeyValue| {
        let mut out = HashText::default();
        t.hash_text(v, &mut out);
        String::from_utf8(out.bytes().to_vec()).unwrap()
    };
    for (input, want) in [
        ("1.5", "1.50"),
        ("-0.05", "-0.05"),
        ("12", "12.00"),
        ("1.500", "1.50"),
    ] {
        assert_eq!(
            text(&t.from_decimal(input, KeyUsage::Compare).unwrap()),
            want
        );
    }
    for bad in ["1.505", "12345"] {
        assert!(t.from_decimal(bad, KeyUsage::Compare).is_err(), "{bad}");
    }
}

#[test]
fn decimals_convert_to_other_key_types_as_on_the_server() {
    use KeyUsage::{Compare, Store};
    let number = |n| Ok(KeyValue::Number(n));
    assert_eq!(INT.from_decimal("5.00", Compare), number(5));
    assert!(INT.from_decimal("5.4", Compare).is_err());
    assert!(INT.from_decimal("500", Store).is_err());
    let rule = TextRule::of_collation("utf8mb4_bin").unwrap();
    let text = KeyType::Text {
        rule,
        collation: "utf8mb4_bin".into(),
        chars: 9,
    };
    assert!(
        text.from_decimal("5", Compare).is_err(),
        "'05' = 5 for a server"
    );
    let stored = Ok(KeyValue::Bytes(b"-0.50".to_vec()));
    assert_eq!(text.from_decimal("-0.50", Store), stored);
    for odd in ["05", ".5", "5.", "-0.0", "+5", "1e3", ""] {
        assert!(text.from_decimal(odd, Store).is_err(), "{odd}");
    }
}

#[test]
fn long_decimals_are_not_compared_as_doubles() {
    let long = KeyType::Decimal {
        precision: 30,
        scale: 20,
    };
    assert!(long.from_text(b"0.1", KeyUsage::Compare).is_err());
    assert!(long.from_double(5.0, KeyUsage::Compare).is_err());
    assert!(long.from_text(b"0.1", KeyUsage::Store).is_ok());
    assert!(
        long.from_int(5, KeyUsage::Compare).is_ok()
            && long.from_double(5.0, KeyUsage::Store).is_ok()
    );
}

#[test]
fn text_and_numbers_do_not_mix_in_comparisons() {
    let rule = TextRule::of_collation("utf8mb4_bin").unwrap();
    let t = KeyType::Text {
        rule,
        collation: "utf8mb4_bin".into(),
        chars: 3,
    };
    assert!(t.from_int(5, KeyUsage::Compare).is_err());
    assert_eq!(
        t.from_int(5, KeyUsage::Store),
        Ok(KeyValue::Bytes(b"5".to_vec()))
    );
    assert_eq!(t.from_text(b"abcd", KeyUsage::Store), Err(TOO_LONG));
    assert!(t.from_text(b"abcd", KeyUsage::Compare).is_ok());
    assert!(
        t.from_encoded(b"\xe4", KeyEncoding::Other, KeyUsage::Compare)
            .is_err()
    );
}

#[test]
fn excess_trailing_spaces_are_truncated_when_stored() {
    let text = KeyType::Text {
        rule: TextRule::of_collation("utf8mb4_0900_bin").unwrap(),
        collation: "utf8mb4_0900_bin".into(),
        chars: 3,
    };
    let bytes = |s: &[u8], usage| text.from_text(s, usage).unwrap();
    assert_eq!(
        bytes(b"abc  ", KeyUsage::Store),
        bytes(b"abc", KeyUsage::Store)
    );
    assert_ne!(
        bytes(b"abc  ", KeyUsage::Compare),
        bytes(b"abc", KeyUsage::Compare)
    );
    assert_ne!(
        bytes(b"ab ", KeyUsage::Store),
        bytes(b"ab", KeyUsage::Store)
    );
}

#[test]
fn compatible_types_have_one_widest_type() {
    let text = |collation: &str, chars| KeyType::Text {
        rule: TextRule::of_collation(collation).unwrap(),
        collation: collation.into(),
        chars,
    };
    let decimal = |precision, scale| KeyType::Decimal { precision, scale };
    let all = [
        INT,
        KeyType::Integer {
            min: 0,
            max: u64::MAX.into(),
        },
        decimal(6, 2),
        decimal(8, 2),
        KeyType::Date,
        KeyType::DateTime { fsp: 0 },
        KeyType::DateTime { fsp: 3 },
        text("utf8mb4_bin", 10),
        text("utf8mb4_bin", 20),
        text("latin1_bin", 10),
        KeyType::Bytes { len: 8 },
        KeyType::Bytes { len: 16 },
    ];
    for a in &all {
        for b in &all {
            assert_eq!(a.is_compatible(b), a.widest() == b.widest(), "{a:?} {b:?}");
        }
        assert_eq!(a.widest().widest(), a.widest());
    }
}

#[test]
fn dates() {
    let d = DateTime::parse("2026-01-01 10:00:00").unwrap();
    assert!(KeyType::Date.from_datetime(d).is_err());
    assert!(KeyType::DateTime { fsp: 0 }.from_datetime(d).is_ok());
}
