//! Tests of account statements: supported forms, refusals, and password redaction.

use super::*;
use crate::{Flavor, LexMode, Lexed};

fn p(sql: &str) -> Option<AccountStatement> {
    let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
    parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
}

#[test]
fn equivalent_forms_parse_alike() {
    for (one, other) in [
        (
            "CREATE USER 'app'@'%' IDENTIFIED BY 'it''s', b@localhost IDENTIFIED BY 'it''s'",
            "create user `app`@`%` identified with mysql_native_password by 'it''s', \
             b @localhost identified via caching_sha2_password using password('it''s');",
        ),
        ("SET PASSWORD = 'x'", "ALTER USER USER() IDENTIFIED BY 'x'"),
        (
            "SET PASSWORD = PASSWORD('x')",
            "ALTER USER CURRENT_USER IDENTIFIED BY 'x'",
        ),
        ("SET DEFAULT ROLE r FOR a", "ALTER USER a DEFAULT ROLE r"),
        (
            "GRANT ALL ON `my_db`.* TO a",
            "grant all privileges on table my_db.* to 'a'",
        ),
        ("REVOKE r, 'q' FROM a", "REVOKE `r`, q FROM a"),
    ] {
        assert!(
            !matches!(p(one), None | Some(AccountStatement::Unsupported(_))),
            "{one}"
        );
        assert_eq!(p(one), p(other), "{one}");
    }
    let shown = format!("{:?}", p("CREATE USER a IDENTIFIED BY 'geheim'"));
    assert!(!shown.contains("geheim"), "{shown}");
}

#[test]
fn other_statements_are_unsupported_or_not_recognized() {
    for sql in [
        "GRANT SELECT () ON d.t TO a",
        "ALTER USER a, b DISCARD OLD PASSWORD",
        "REVOKE SELECT ON d.* FROM a IDENTIFIED BY 'x'",
        "CREATE USER a IDENTIFIED BY 'x' REQUIRE X509",
        "CREATE USER a IDENTIFIED VIA unix_socket",
        "ALTER USER a PASSWORD HISTORY 5",
    ] {
        assert!(
            matches!(p(sql), Some(AccountStatement::Unsupported(_))),
            "{sql}"
        );
    }
    for other in [
        "CREATE TABLE user (id INT)",
        "SET @a = 1",
        "DROP TABLE user",
    ] {
        assert_eq!(p(other), None, "{other}");
    }
}
