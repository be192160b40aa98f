//! The records are abridged from logs of MySQL 8.4 and MariaDB 10.11.

use super::{LogEvent, QueryLog, RECORD_BYTES_MAX};

const BANNER: &[u8] =
    b"mysqld, Version: 8.4.2 (Source). started with:\nTcp port: 3306  Unix socket: s\n\
    Time                 Id Command    Argument\n";

/// Describes the statements of a log.
fn statements(parts: &[&[u8]]) -> Vec<String> {
    let log = QueryLog::new(
        "test".into(),
        Box::new(std::io::Cursor::new(parts.concat())),
    )
    .unwrap();
    let mut found = Vec::new();
    for entry in log.map(Result::unwrap) {
        match entry.event {
            LogEvent::Statement(statement) if statement.is_truncated => {
                found.push("truncated".to_string())
            }
            LogEvent::Statement(statement) => found.push(format!(
                "{} {}/{} {} {}",
                entry.session,
                entry.user.unwrap_or_default(),
                entry.database.unwrap_or_default(),
                statement.duration.unwrap_or_default().as_millis(),
                statement.sql.escape_ascii()
            )),
            LogEvent::Disconnect => {}
        }
    }
    found
}

#[test]
fn a_general_log_of_mysql() {
    let found = statements(&[
        b"the end of a statement\n",
        b"2027-01-01T16:29:43.614764Z\t    8 Connect\tapp@localhost on d b using TCP/IP\n",
        b"2027-01-01T16:29:43.615119Z\t    8 Query\tselect 1,\n# c\n 2\n",
        BANNER,
        b"2027-01-01T16:29:43.654803+01:00\t1234567 Prepare\tdo ?\n",
        b"2027-01-01T16:29:43.655048+01:00\t1234567 Execute\tdo \xff\n",
        b"2027-01-01T16:29:43.655119Z\t    8 Query\tdelete from t",
    ]);
    assert_eq!(
        found,
        [
            r"8 app/d b 0 select 1,\n# c\n 2",
            r"1234567 / 0 do \xff",
            "truncated"
        ]
    );
}

#[test]
fn a_general_log_of_mariadb() {
    let long = vec![b'1'; RECORD_BYTES_MAX];
    let found = statements(&[
        BANNER,
        b"270101  6:29:43\t     3 Connect\tapp@localhost on  using TCP/IP\n",
        b"\t\t     3 Query\tselect\n\t\t1 AS\ta\n",
        b"\t\t     3 Init DB\tshop\n\t\t     3 Query\tdo ",
        &long,
        b"\n\t\t     3 Query\tdo 1\n\t\t     3 Query\tuse `crm`\n",
    ]);
    let expected = [
        r"3 app/ 0 select\n\t\t1 AS\ta",
        "truncated",
        "3 app/shop 0 do 1",
        "3 app/crm 0 use `crm`",
    ];
    assert_eq!(found, expected);
}

#[test]
fn slow_logs() {
    let mysql =
        b"# Time: 2027-01-01T16:29:43.593634Z\n# User@Host: app[app] @ localhost []  Id:     7\n\
        # Query_time: 0.250000  Lock_time: 0.000002 Rows_sent: 0  Rows_examined: 0\n";
    let found = statements(&[
        mysql,
        b"use d b;\nSET timestamp=1798820983;\n# administrator command: Init DB;\n",
        BANNER,
        mysql,
        b"SET insert_id=1,timestamp=1798820983;\nSET @a =\n# Time: soon\n1;\n",
        b"# User@Host: app[app] @ localhost []\n# Thread_id: 3  Schema:   QC_hit: No\n",
        b"# Query_time: 2.000000  Lock_time: 0.0\n#\n# explain: id\n#\nSET timestamp=1798820983;\ndo 1;\n",
    ]);
    assert_eq!(
        found,
        [
            r"7 app/d b 250 SET @a =\n# Time: soon\n1",
            "3 app/ 2000 do 1"
        ]
    );
}
