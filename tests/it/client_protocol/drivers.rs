//! Less common protocol features that drivers rely on. Each exchange runs against the proxy and a plain
//! server, and the responses must match packet by packet.

mod session_tracking;

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{connect, database, plain, shared};
use crate::harness::wait::until_disconnected;
use mysql_async::prelude::Queryable;
use wire::caps::*;
use wire::column::ResultColumn;
use wire::framer::Expect;
use wire::handshake::Greeting;
use wire::reply::{ErrPacket, OkPacket};
use wire::session_state;

const CAPABILITIES: u64 = CLIENT_PROTOCOL_41
    | CLIENT_PLUGIN_AUTH
    | CLIENT_SECURE_CONNECTION
    | CLIENT_TRANSACTIONS
    | CLIENT_MULTI_STATEMENTS
    | CLIENT_MULTI_RESULTS
    | CLIENT_PS_MULTI_RESULTS;

type Packets = Vec<(u8, Vec<u8>)>;

/// Runs `talk` against the proxy and a plain server, asserts equal responses and returns them.
fn compare(capabilities: u64, talk: impl Fn(&mut Raw, &mut Vec<Packets>)) -> Vec<Packets> {
    let seen = [shared().port, plain().shard_port].map(|port| {
        let mut client = Raw::log_in_with(port, capabilities, 45);
        let mut seen = Vec::new();
        talk(&mut client, &mut seen);
        seen
    });
    let [ours, theirs] = seen;
    for (i, (a, b)) in ours.iter().zip(&theirs).enumerate() {
        assert_eq!(a, b, "response {i}");
    }
    ours
}

fn query(text: &str) -> Vec<u8> {
    [b"\x03", text.as_bytes()].concat()
}

fn prepare(text: &str) -> Vec<u8> {
    [b"\x16", text.as_bytes()].concat()
}

/// Builds a COM_STMT_EXECUTE with one BIGINT parameter and optional trailing bytes.
fn execute(id: u32, value: i64, trailing: &[u8]) -> Vec<u8> {
    let head = [
        &[0x17][..],
        &id.to_le_bytes(),
        &[0, 1, 0, 0, 0],
        &[0, 1, 8, 0],
    ]
    .concat();
    [&head[..], &value.to_le_bytes(), trailing].concat()
}

/// Zeroes the statement id, which differs between servers.
fn without_id(expect: Expect, mut packets: Packets) -> Packets {
    if expect == Expect::Prepare && packets[0].1[0] == 0 {
        packets[0].1[1..5].fill(0);
    }
    packets
}

/// Clears the no-index-used status flag, which depends on the row count.
fn mask_index_flag(mut packets: Packets) -> Packets {
    const NO_INDEX_USED: u16 = 0x20;
    let payload = &mut packets[0].1;
    if payload[0] == 0 {
        let mut ok = OkPacket::decode_untracked(payload).unwrap();
        ok.status &= !NO_INDEX_USED;
        payload.clear();
        ok.encode(payload, 0, 0);
    }
    packets
}

fn code(packets: &Packets) -> u16 {
    let last = &packets.last().unwrap().1;
    assert_eq!(last[0], 0xff, "{packets:?}");
    u16::from_le_bytes([last[1], last[2]])
}

#[test]
fn statement_id_minus_one_means_the_last_prepared_statement() {
    const LAST: u32 = u32::MAX;
    for capabilities in [CAPABILITIES, CAPABILITIES | CLIENT_DEPRECATE_EOF] {
        let seen = compare(capabilities, |r, seen| {
            let exchange = |r: &mut Raw, seen: &mut Vec<Packets>, packets: &[(Vec<u8>, Expect)]| {
                // Pipeline all packets, as MariaDB connectors do.
                packets.iter().for_each(|(p, _)| r.send(0, p));
                let answers = packets.iter();
                seen.extend(answers.map(|(_, expect)| {
                    without_id(*expect, r.read_response(*expect, capabilities))
                }));
            };
            let run = || (execute(LAST, 5, &[]), Expect::Result);
            exchange(r, seen, &[run()]);
            exchange(
                r,
                seen,
                &[(prepare("SELECT ? + 1"), Expect::Prepare), run()],
            );
            exchange(r, seen, &[(query("SELECT 7"), Expect::Result), run()]);
            exchange(r, seen, &[(prepare("SELEC"), Expect::Prepare), run()]);
            // Bytes after the last parameter are ignored.
            exchange(
                r,
                seen,
                &[
                    (prepare("SELECT ?"), Expect::Prepare),
                    (execute(LAST, 6, b"behind"), Expect::Result),
                ],
            );
            r.send(0, b"\x19\xff\xff\xff\xff");
            exchange(r, seen, &[run()]);
        });
        assert_eq!(code(&seen[0]), 1243);
        assert_eq!(code(&seen[6]), 1243);
        assert_eq!(code(&seen[9]), 1243);
    }
}

#[test]
fn maximum_number_of_placeholders_is_accepted() {
    let list = vec!["?"; 65_535].join(",");
    let text = format!("SELECT 1 IN ({list})");
    for capabilities in [CAPABILITIES, CAPABILITIES | CLIENT_DEPRECATE_EOF] {
        let seen = compare(capabilities, |r, seen| {
            r.send(0, &prepare(&text));
            let mut answer = r.read_response(Expect::Prepare, capabilities);
            let first = &mut answer[0].1;
            assert_eq!(first[0], 0, "{}", String::from_utf8_lossy(first));
            first.truncate(1);
            seen.push(answer);
            r.send(0, &query("SELECT 2"));
            seen.push(r.read_response(Expect::Result, capabilities));
        });
        assert!(seen[0].len() > 65_535);
    }
}

#[test]
fn comment_only_query_succeeds_and_empty_query_fails() {
    let texts = [
        "-- hello\n",
        "/* a */",
        "#x",
        "/*! */",
        "/* a */ ;",
        "",
        ";",
        " ;; ",
    ];
    let seen = compare(CAPABILITIES, |r, seen| {
        for text in texts {
            r.send(0, &query(text));
            seen.push(r.read_response(Expect::Result, CAPABILITIES));
        }
        r.send(0, &prepare("/* x */"));
        let mut answer = r.read_response(Expect::Prepare, CAPABILITIES);
        answer[0].1.drain(1..5);
        seen.push(answer);
    });
    assert_eq!(code(seen.iter().rev().nth(1).unwrap()), 1065);
}

#[tokio::test]
async fn local_infile_requires_the_client_capability() {
    for port in [shared().port, plain().shard_port] {
        let mut c = connect(port).await;
        c.query_drop("CREATE DATABASE IF NOT EXISTS local_file")
            .await
            .unwrap();
        let sql = "CREATE OR REPLACE TABLE local_file.t (a INT PRIMARY KEY)";
        c.query_drop(sql).await.unwrap();
    }
    tokio::task::spawn_blocking(|| {
        let load = "LOAD DATA LOCAL INFILE 'x' REPLACE INTO TABLE local_file.t";
        for more in [0, CLIENT_DEPRECATE_EOF] {
            for text in [load.to_string(), format!("SELECT 5; {load}; SELECT 6")] {
                // A client without CLIENT_LOCAL_FILES is not asked for a file.
                let basic = CAPABILITIES | more;
                let seen = compare(basic, |r, seen| {
                    r.send(0, &query(&text));
                    seen.push(r.read_response(Expect::Result, basic));
                });
                assert_eq!(code(&seen[0]), 4166);
                let caps = basic | CLIENT_LOCAL_FILES;
                compare(caps, |r, seen| {
                    r.send(0, &query(&text));
                    let asked = r.read_response(Expect::Result, caps);
                    let seq = asked.last().unwrap().0 + 1;
                    seen.push(asked);
                    r.send(seq, b"1\n2\n");
                    r.send(seq + 1, b"");
                    seen.push(r.read_response(Expect::Result, caps));
                    r.send(0, &query("SELECT COUNT(*) FROM local_file.t"));
                    seen.push(r.read_response(Expect::Result, caps));
                    // With undo triggers, replacing a row with an identical one would count twice.
                    r.send(0, &query("DELETE FROM local_file.t"));
                    r.read_response(Expect::Result, caps);
                });
            }
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn session_waiting_for_a_local_file_can_be_killed() {
    let mut c = connect(shared().port).await;
    c.query_drop("CREATE DATABASE IF NOT EXISTS local_wait")
        .await
        .unwrap();
    let sql = "CREATE TABLE IF NOT EXISTS local_wait.t (a INT PRIMARY KEY)";
    c.query_drop(sql).await.unwrap();
    let caps = CAPABILITIES | CLIENT_LOCAL_FILES;
    let mut r = Raw::log_in_with(shared().port, caps, 45);
    r.send(0, &query("SELECT CONNECTION_ID()"));
    let answer = r.read_response(Expect::Result, caps);
    let id = String::from_utf8(answer[3].1[1..].to_vec()).unwrap();
    let load = "LOAD DATA LOCAL INFILE 'x' INTO TABLE local_wait.t";
    // KILL QUERY discards the rest of the file and fails the statement.
    r.send(0, &query(load));
    let seq = r.read_response(Expect::Result, caps).last().unwrap().0 + 1;
    r.send(seq, b"1\n");
    c.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    r.send(seq + 1, b"2\n");
    r.send(seq + 2, b"");
    assert_eq!(code(&r.read_response(Expect::Result, caps)), 1317);
    let rows: Option<u32> = c
        .query_first("SELECT COUNT(*) FROM local_wait.t")
        .await
        .unwrap();
    assert_eq!(rows, Some(0));
    // KILL closes the connection immediately.
    r.send(0, &query(load));
    r.read_response(Expect::Result, caps);
    c.query_drop(format!("KILL {id}")).await.unwrap();
    let gone = tokio::task::spawn_blocking(move || r.read().is_none())
        .await
        .unwrap();
    assert!(gone);
}

#[test]
fn handshake_collation_becomes_the_session_collation() {
    let refused = |answer: &[u8]| {
        let err = (answer[0] == 0xff).then(|| ErrPacket::decode(answer).unwrap());
        err.map(|e| e.code)
    };
    for number in [
        1, 5, 8, 11, 13, 28, 33, 35, 45, 46, 54, 58, 60, 63, 83, 95, 192, 200, 224, 246,
    ] {
        let seen = [shared().port, plain().shard_port].map(|port| {
            let (mut r, answer) = Raw::try_log_in(port, CAPABILITIES, number);
            if let Some(code) = refused(&answer) {
                return Err(code);
            }
            let names =
                "@@character_set_client, @@character_set_results, @@character_set_connection";
            r.send(
                0,
                &query(&format!("SELECT {names}, @@collation_connection, 'ae'")),
            );
            Ok(r.read_response(Expect::Result, CAPABILITIES))
        });
        match number {
            // Refused as for SET NAMES: a quote could be part of a multi-byte character.
            1 | 13 | 28 | 95 => assert_eq!(seen[0], Err(1235), "{number}"),
            _ => assert_eq!(seen[0], seen[1], "{number}"),
        }
        assert_eq!(
            seen[0] == Err(1231),
            [35, 54, 60].contains(&number),
            "{number}"
        );
    }
}

#[test]
fn only_supported_mariadb_capabilities_are_offered() {
    let offered = [shared().port, plain().shard_port].map(|port| {
        Greeting::decode(&Raw::connect(port).read().unwrap())
            .unwrap()
            .capabilities
    });
    let ours = MARIADB_CLIENT_PROGRESS
        | MARIADB_CLIENT_STMT_BULK_OPERATIONS
        | MARIADB_CLIENT_EXTENDED_METADATA
        | MARIADB_CLIENT_CACHE_METADATA;
    assert_eq!(offered[0] >> 32, ours >> 32);
    assert_eq!(offered[0] & offered[1] & ours, ours);
    assert_eq!(offered[0] & CLIENT_MYSQL, 0);
}

async fn tables(db: &str) {
    for port in [shared().port, plain().shard_port] {
        let mut c = connect(port).await;
        let spread = if port == shared().port {
            " SHARD BY HASH (id)"
        } else {
            ""
        };
        for sql in [
            format!("CREATE DATABASE {db}"),
            format!("USE {db}"),
            "CREATE TABLE single (id INT AUTO_INCREMENT PRIMARY KEY, a INT DEFAULT 7, b VARCHAR(9))".into(),
            format!("CREATE TABLE spread (id INT PRIMARY KEY, a INT DEFAULT 7, b VARCHAR(9)){spread}"),
            "CREATE TABLE typed (j JSON, u UUID, i INET6, p POINT, n INT)".into(),
        ] {
            c.query_drop(sql).await.unwrap();
        }
    }
}

/// Encodes a bulk row of an INT and a VARCHAR; `None` is NULL.
fn row(a: i32, b: Option<&str>) -> Vec<u8> {
    let mut out = vec![0];
    out.extend_from_slice(&a.to_le_bytes());
    match b {
        None => out.push(1),
        Some(b) => {
            out.extend_from_slice(&[0, b.len() as u8]);
            out.extend_from_slice(b.as_bytes());
        }
    }
    out
}

fn bulk(rows: &[Vec<u8>]) -> Vec<u8> {
    let head = [&[0xfa, 0xff, 0xff, 0xff, 0xff, 128, 0][..], &[3, 0, 253, 0]].concat();
    [&head[..], &rows.concat()].concat()
}

#[tokio::test]
async fn explicit_ids_in_a_bulk_execute_do_not_set_last_insert_id() {
    tables("bulk_ids").await;
    let caps = CAPABILITIES | MARIADB_CLIENT_STMT_BULK_OPERATIONS;
    let talk = move |r: &mut Raw, seen: &mut Vec<Packets>| {
        let create = "CREATE TABLE bulk_ids.t (id INT AUTO_INCREMENT PRIMARY KEY, b TEXT) \
                      COMMENT 'shard by hash(id)'";
        for text in [create, "DO LAST_INSERT_ID(7)"] {
            r.send(0, &query(text));
            r.read_response(Expect::Result, caps);
        }
        r.send(0, &prepare("INSERT INTO bulk_ids.t VALUES (?, ?)"));
        r.read_response(Expect::Prepare, caps);
        r.send(0, &bulk(&[row(50, None), row(51, None)]));
        seen.push(r.read_response(Expect::Result, caps));
        r.send(0, &query("SELECT LAST_INSERT_ID()"));
        let packets = r.read_response(Expect::Result, caps);
        seen.push(vec![packets[packets.len() - 2].clone()]);
    };
    let seen = tokio::task::spawn_blocking(move || compare(caps, talk));
    seen.await.unwrap();
}

#[tokio::test]
async fn bulk_execute_is_atomic_across_shards() {
    tables("bulk").await;
    let talk = |r: &mut Raw, seen: &mut Vec<Packets>| {
        let caps = CAPABILITIES | MARIADB_CLIENT_STMT_BULK_OPERATIONS;
        let mut run = |text: &str, rows: &[Vec<u8>]| {
            r.send(0, &prepare(text));
            seen.push(without_id(
                Expect::Prepare,
                r.read_response(Expect::Prepare, caps),
            ));
            r.send(0, &bulk(rows));
            seen.push(mask_index_flag(r.read_response(Expect::Result, caps)));
            for table in ["single", "spread"] {
                let text = format!(
                    "SELECT COUNT(*), SUM(a), GROUP_CONCAT(b ORDER BY b) FROM bulk.{table}"
                );
                r.send(0, &query(&text));
                let packets = r.read_response(Expect::Result, caps);
                // Compare only the row.
                seen.push(vec![packets[packets.len() - 2].clone()]);
            }
        };
        let many: Vec<_> = (1..=20).map(|i| row(i, Some("x"))).collect();
        run("INSERT INTO bulk.single (a, b) VALUES (?, ?)", &many);
        run("INSERT INTO bulk.spread (id, b) VALUES (?, ?)", &many);
        // A failed statement leaves no rows.
        let mut twice: Vec<_> = (21..=30).map(|i| row(i, None)).collect();
        twice.push(row(3, Some("twice")));
        run("INSERT INTO bulk.spread (id, b) VALUES (?, ?)", &twice);
        run(
            "INSERT INTO bulk.spread (id, b) VALUES (?, ?)",
            &twice[..10],
        );
        run(
            "UPDATE bulk.spread SET a = ? WHERE b <=> ?",
            &[row(2, Some("x")), row(3, None)],
        );
        run(
            "DELETE FROM bulk.spread WHERE id = ? AND b <=> ?",
            &[row(1, Some("x")), row(21, None), row(99, None)],
        );
        // The DEFAULT indicator.
        let default = [&row(1, Some("d"))[..], &[2, 1]].concat();
        run("INSERT INTO bulk.single (a, b) VALUES (?, ?)", &[default]);
        // Its affected rows may include those of the undo triggers (transaction-differences.md).
        // Its id differs too, because the first command ran row by row and left no gap.
        let response = seen.len() - 3;
        seen[response][0].1[1..3].fill(0);
    };
    let caps = CAPABILITIES | MARIADB_CLIENT_STMT_BULK_OPERATIONS;
    let seen = tokio::task::spawn_blocking(move || compare(caps, talk))
        .await
        .unwrap();
    assert_eq!(code(&seen[9]), 1062);
    // In a transaction, only the failed statement is rolled back.
    tokio::task::spawn_blocking(move || {
        let mut r = Raw::log_in_with(shared().port, caps, 45);
        let mut ask = |packet: &[u8], expect| {
            r.send(0, packet);
            r.read_response(expect, caps)
        };
        ask(&query("BEGIN"), Expect::Result);
        ask(
            &query("INSERT INTO bulk.spread (id) VALUES (1000)"),
            Expect::Result,
        );
        ask(
            &prepare("INSERT INTO bulk.spread (id, b) VALUES (?, ?)"),
            Expect::Prepare,
        );
        let rows = [
            row(1001, None),
            row(1002, None),
            row(1003, None),
            row(1000, None),
        ];
        assert_eq!(code(&ask(&bulk(&rows), Expect::Result)), 1062);
        let fine = ask(&bulk(&rows[..3]), Expect::Result);
        assert_eq!(fine[0].1[..2], [0, 3], "{fine:?}");
        ask(&query("COMMIT"), Expect::Result);
        let left = ask(
            &query("SELECT COUNT(*) FROM bulk.spread WHERE id >= 1000"),
            Expect::Result,
        );
        assert_eq!(left[left.len() - 2].1, b"\x014");
        let default = [&row(2000, None)[..], &[2, 1]].concat();
        assert_eq!(code(&ask(&bulk(&[default]), Expect::Result)), 1295);
        ask(&prepare("SELECT ?, ?"), Expect::Prepare);
        assert_eq!(code(&ask(&bulk(&rows), Expect::Result)), 1295);
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn extended_column_metadata_follows_the_capability() {
    tables("typed").await;
    tokio::task::spawn_blocking(|| {
        for more in [MARIADB_CLIENT_EXTENDED_METADATA, CLIENT_MYSQL, 0] {
            let caps = CAPABILITIES | more;
            let seen = compare(caps, |r, seen| {
                r.send(0, &query("SELECT * FROM typed.typed"));
                seen.push(r.read_response(Expect::Result, caps));
                r.send(0, &prepare("SELECT n, j FROM typed.typed WHERE n = ?"));
                seen.push(without_id(
                    Expect::Prepare,
                    r.read_response(Expect::Prepare, caps),
                ));
            });
            let extended = more == MARIADB_CLIENT_EXTENDED_METADATA;
            let uuid = ResultColumn::decode(&seen[0][2].1).unwrap();
            assert_eq!(!uuid.extended.is_empty(), extended);
            // Results that the proxy builds itself, gathers or merges.
            let mut r = Raw::log_in_with(shared().port, caps, 45);
            for text in [
                "SHOW PROXY STATUS",
                "SHOW TABLES FROM typed",
                "SELECT COUNT(*), MAX(b) FROM typed.spread",
            ] {
                r.send(0, &query(text));
                let packets = r.read_response(Expect::Result, caps);
                for column in &packets[1..=usize::from(packets[0].1[0])] {
                    let mut again = Vec::new();
                    ResultColumn::decode(&column.1)
                        .unwrap()
                        .encode(&mut again, caps);
                    assert_eq!(again, column.1, "{text}");
                }
            }
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn wait_timeout_is_enforced() {
    let cluster = shared();
    let mut patient = connect(cluster.port).await;
    let mut c = connect(cluster.port).await;
    c.query_drop("SET SESSION wait_timeout = 3").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    c.ping().await.unwrap();
    until_disconnected(&mut connect(cluster.port).await, c.id()).await;
    assert!(c.ping().await.is_err());
    patient.ping().await.unwrap();
    // Raising the timeout again takes effect.
    patient.query_drop("SET wait_timeout = 1").await.unwrap();
    patient.query_drop("SET wait_timeout = 100").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(1_600)).await;
    patient.ping().await.unwrap();
}

#[tokio::test]
async fn wait_timeout_does_not_close_the_idle_branch_of_an_active_transaction() {
    let (mut c, _) = database().await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY LIST (id) \
        (PARTITION a VALUES IN (1) ON s1, PARTITION b VALUES IN (2) ON s2)";
    let start = [
        "SET wait_timeout = 2 + 2",
        "BEGIN",
        "INSERT INTO t VALUES (1)",
    ];
    for sql in [table].into_iter().chain(start) {
        c.query_drop(sql).await.unwrap();
    }
    let read = "SELECT @@wait_timeout, @@global.wait_timeout > 4";
    assert_eq!(c.query_first(read).await.unwrap(), Some((4, true)));
    let shown = c.query_first("SHOW VARIABLES LIKE 'wait_timeout'").await;
    assert_eq!(shown.unwrap(), Some(("wait_timeout".to_string(), 4)));
    c.query_drop("INSERT INTO t VALUES (2)").await.unwrap();
    c.query_drop("SELECT SLEEP(5) FROM t WHERE id = 2")
        .await
        .unwrap();
    c.query_drop("COMMIT").await.unwrap();
    assert_eq!(
        c.query_first("SELECT SUM(id) FROM t").await.unwrap(),
        Some(3)
    );
}

#[test]
fn missing_object_errors_and_flush_match_a_server() {
    let texts = [
        "DESCRIBE nowhere.t",
        "SHOW COLUMNS FROM t FROM nowhere",
        "SHOW INDEX FROM nowhere.t",
        "SHOW CREATE TABLE nowhere.t",
        "SHOW CREATE VIEW nowhere.t",
        "SHOW CREATE DATABASE nowhere",
        "SHOW TABLES FROM nowhere",
        "FLUSH PRIVILEGES",
        "FLUSH LOCAL STATUS, HOSTS",
        "FLUSH TABLES",
        "FLUSH QUERY CACHE",
    ];
    compare(CAPABILITIES, |r, seen| {
        for text in texts {
            r.send(0, &query(text));
            seen.push(r.read_response(Expect::Result, CAPABILITIES));
        }
    });
}
