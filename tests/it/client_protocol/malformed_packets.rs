//! Malformed packets: each gets an error or a disconnect, and other sessions are unaffected.

use crate::harness::cluster::{connect, shared};
use crate::harness::wait::DEADLINE;
use mysql_async::prelude::Queryable;
use std::io::{Read, Write};
use std::net::TcpStream;
use wire::caps::*;
use wire::framer::{Expect, Framer, Step};
use wire::handshake::{Greeting, HandshakeResponse, NATIVE};
use wire::packet::{put_packet, split_packet};
use wire::reply::ErrPacket;

/// A raw protocol client that sends arbitrary bytes.
pub struct Raw(TcpStream);

/// The `traceparent` connection attribute of a sampled trace.
pub const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

impl Raw {
    fn open() -> Raw {
        Raw::connect(shared().port)
    }

    /// Connects without reading the server greeting.
    pub fn connect(port: u16) -> Raw {
        let s = TcpStream::connect(("127.0.0.1", port)).unwrap();
        s.set_read_timeout(Some(DEADLINE)).unwrap();
        Raw(s)
    }

    /// Reads the next packet's payload. Returns `None` when the connection is closed.
    pub fn read(&mut self) -> Option<Vec<u8>> {
        self.read_numbered().map(|(_, payload)| payload)
    }

    /// Like `read`, but also returns the sequence number.
    pub fn read_numbered(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 4];
        if let Err(e) = self.0.read_exact(&mut head) {
            let timed_out = e.kind() == std::io::ErrorKind::WouldBlock;
            assert!(!timed_out, "the server neither responds nor disconnects");
            return None;
        }
        let len = u32::from_le_bytes([head[0], head[1], head[2], 0]) as usize;
        let mut body = vec![0; len];
        self.0.read_exact(&mut body).ok()?;
        Some((head[3], body))
    }

    /// Reads a whole response for a client with these `capabilities`. Returns each packet with its sequence
    /// number.
    pub fn read_response(&mut self, expect: Expect, capabilities: u64) -> Vec<(u8, Vec<u8>)> {
        let mut framer = Framer::new(expect, capabilities & CLIENT_DEPRECATE_EOF != 0);
        let mut out = Vec::new();
        while !framer.is_done() && !framer.wants_file() {
            let mut packet = vec![0; 4];
            self.0.read_exact(&mut packet).expect("a response");
            let len = u32::from_le_bytes([packet[0], packet[1], packet[2], 0]) as usize;
            packet.resize(4 + len, 0);
            self.0.read_exact(&mut packet[4..]).unwrap();
            out.push((packet[3], packet[4..].to_vec()));
            let mut at = 0;
            while at < packet.len() {
                match framer.step(&mut packet[at..]).unwrap() {
                    Step::Pass(n) | Step::Control(_, n) => at += n,
                    Step::Need => break,
                }
            }
        }
        out
    }

    /// Sends bytes without packet framing.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes);
    }

    /// Sends one packet.
    pub fn send(&mut self, mut seq: u8, payload: &[u8]) {
        let mut out = Vec::new();
        put_packet(&mut out, &mut seq, payload);
        let _ = self.0.write_all(&out);
    }

    fn log_in() -> Raw {
        Raw::log_in_at(shared().port)
    }

    /// Connects and logs in as root without a password.
    pub fn log_in_at(port: u16) -> Raw {
        let capabilities = CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION;
        Raw::log_in_with(port, capabilities, 45)
    }

    /// Logs in as root with the given capabilities and collation.
    pub fn log_in_with(port: u16, capabilities: u64, collation: u16) -> Raw {
        let (r, reply) = Raw::try_log_in(port, capabilities, collation);
        assert_eq!(reply[0], 0, "{reply:?}");
        r
    }

    /// Like `log_in_with`, but also returns the server's response, which may be an error.
    pub fn try_log_in(port: u16, capabilities: u64, collation: u16) -> (Raw, Vec<u8>) {
        Raw::log_in_as(port, capabilities, collation, "root", "")
    }

    /// Like `try_log_in`, but with the given user and password.
    pub fn log_in_as(
        port: u16,
        capabilities: u64,
        collation: u16,
        user: &str,
        password: &str,
    ) -> (Raw, Vec<u8>) {
        let mut r = Raw::connect(port);
        let greeting = Greeting::decode(&r.read().unwrap()).unwrap();
        let auth = match password {
            "" => Vec::new(),
            password => wire::auth::native_scramble(password.as_bytes(), &greeting.nonce).to_vec(),
        };
        let response = HandshakeResponse {
            capabilities,
            max_packet: 1 << 24,
            collation,
            user: user.into(),
            auth,
            plugin: Some(NATIVE.into()),
            // The attributes are sent only if the capabilities include them.
            attributes: vec![("traceparent".into(), TRACEPARENT.into())],
            ..Default::default()
        };
        let mut out = Vec::new();
        response.encode(&mut out);
        r.send(1, &out);
        let reply = r.read().unwrap();
        (r, reply)
    }

    /// Reads the next packet, which must be an ERR packet, and returns its code.
    pub fn error(&mut self) -> u16 {
        ErrPacket::decode(&self.read().unwrap()).unwrap().code
    }
}

#[test]
fn malformed_logins_are_refused() {
    for bytes in [&[][..], &[1, 2, 3], &[0xff; 200], &[0; 5000]] {
        let mut r = Raw::open();
        r.read().unwrap();
        r.send(1, bytes);
        let reply = r.read();
        assert!(reply.is_none_or(|a| a[0] == 0xff), "{}", bytes.len());
    }
    let mut r = Raw::open();
    r.read().unwrap();
    r.send(7, &[0; 40]);
    assert!(r.read().is_none_or(|a| a[0] == 0xff));
}

#[test]
fn wrong_user_and_password_are_denied() {
    let mut r = Raw::open();
    r.read().unwrap();
    let response = HandshakeResponse {
        capabilities: CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION,
        user: "nobody".into(),
        auth: vec![1; 20],
        plugin: Some(NATIVE.into()),
        ..Default::default()
    };
    let mut out = Vec::new();
    response.encode(&mut out);
    r.send(1, &out);
    assert_eq!(r.error(), 1045);
}

#[test]
fn broken_commands_get_errors() {
    let mut r = Raw::log_in();
    r.send(0, &[0x99]);
    assert_eq!(r.error(), 1047);
    r.send(0, &[0x17, 1, 2]);
    assert_eq!(r.error(), 1210);
    r.send(0, &[0x17, 9, 0, 0, 0, 0, 1, 0, 0, 0]);
    assert_eq!(r.error(), 1243);
    r.send(0, &[0x1c, 9, 0, 0, 0]);
    assert_eq!(r.error(), 1210 + 33);
    r.send(0, &[0x12]);
    assert_eq!(r.error(), 1236);
    r.send(0, b"\x03select 'open");
    assert_eq!(r.error(), 1064);
    r.send(0, b"\x03");
    assert_eq!(r.error(), 1065);
    r.send(0, b"\x02nowhere");
    assert_eq!(r.error(), 1049);
    r.send(0, &[0x0e]);
    assert_eq!(r.read().unwrap()[0], 0, "the session survives");
    r.send(5, &[0x0e]);
    assert_eq!(r.error(), 1156);
    assert!(
        r.read().is_none(),
        "a wrong sequence number ends the session"
    );
}

#[tokio::test]
async fn field_list_and_set_option() {
    let (mut c, db) = crate::harness::cluster::database().await;
    let sql = "CREATE TABLE f (id INT PRIMARY KEY, name VARCHAR(9) DEFAULT 'x') SHARD BY HASH (id)";
    c.query_drop(sql).await.unwrap();
    let mut r = Raw::log_in();
    r.send(0, format!("\x02{db}").as_bytes());
    assert_eq!(r.read().unwrap()[0], 0);
    // `COM_FIELD_LIST` returns column definitions with their defaults, then EOF.
    for (wild, columns) in [("", 2), ("na%", 1)] {
        r.send(0, format!("\x04f\0{wild}").as_bytes());
        let mut seen = 0;
        loop {
            let p = r.read().unwrap();
            if p[0] == 0xfe {
                break;
            }
            assert!(
                p.windows(4).any(|w| w == b"name" || w == b"\x02id\x02"),
                "{p:?}"
            );
            seen += 1;
        }
        assert_eq!(seen, columns, "{wild}");
    }
    r.send(0, b"\x04nothing\0");
    assert_eq!(r.error(), 1146);
    // `COM_SET_OPTION` turns multi-statement queries on and off.
    r.send(0, b"\x03SELECT 1; SELECT 2");
    assert_eq!(r.error(), 1064);
    r.send(0, &[0x1b, 0, 0]);
    assert_eq!(r.read().unwrap()[0], 0xfe);
    r.send(0, b"\x03DO 1; DO 2");
    assert_eq!((r.read().unwrap()[0], r.read().unwrap()[0]), (0, 0));
    r.send(0, &[0x1b, 1, 0]);
    assert_eq!(r.read().unwrap()[0], 0xfe);
    r.send(0, b"\x03DO 1; DO 2");
    assert_eq!(r.error(), 1064);
    r.send(0, &[0x1b, 7, 0]);
    assert_eq!(r.error(), 1047);
}

#[tokio::test]
async fn row_count_after_commands_matches_a_single_server() {
    let (mut c, db) = crate::harness::cluster::database().await;
    c.query_drop("CREATE TABLE f (id INT)").await.unwrap();
    let init = format!("\x02{db}");
    let used = format!("\x03USE {db}");
    // The expected values are those of MariaDB 10.11.
    for (command, packets, expected) in [
        (init.as_bytes(), 1, "0"),
        (used.as_bytes(), 1, "0"),
        (b"\x0e", 1, "0"),
        (b"\x04f\0", 2, "-1"),
        (b"\x1b\x01\0", 1, "-1"),
        (b"\x09", 1, "2"),
    ] {
        let mut r = Raw::log_in();
        r.send(0, init.as_bytes());
        assert_eq!(r.read().unwrap()[0], 0);
        r.send(0, b"\x03INSERT INTO f VALUES (1), (2)");
        assert_eq!(r.read().unwrap()[0], 0);
        r.send(0, command);
        (0..packets).for_each(|_| drop(r.read().unwrap()));
        r.send(0, b"\x03SELECT ROW_COUNT()");
        let row = (0..5).map(|_| r.read().unwrap()).nth(3).unwrap();
        assert_eq!(&row[1..], expected.as_bytes(), "{command:?}");
    }
}

#[test]
fn an_empty_command_ends_the_session() {
    let mut r = Raw::log_in();
    r.send(0, &[]);
    assert_eq!(r.error(), 1835);
    assert!(r.read().is_none());
}

#[test]
fn a_statement_above_the_limit_is_refused() {
    let mut r = Raw::log_in();
    let packet = vec![b' '; wire::MAX_PAYLOAD];
    for seq in 0..5 {
        let mut head = wire::packet::Header {
            len: packet.len(),
            seq,
        }
        .bytes()
        .to_vec();
        head.extend_from_slice(&packet);
        if r.0.write_all(&head).is_err() {
            break;
        }
    }
    // 5 x 16 MiB exceeds `max_allowed_packet_bytes`. The error packet may be lost when the connection closes.
    assert!(r.read().is_none_or(|a| a[0] == 0xff));
}

#[test]
fn statistics_and_pipelined_commands() {
    let mut r = Raw::log_in();
    r.send(0, &[0x09]);
    assert!(
        String::from_utf8(r.read().unwrap())
            .unwrap()
            .contains("Uptime")
    );
    // Two commands in one write get their responses in order.
    let mut both = Vec::new();
    for sql in ["\x03SELECT 1", "\x03SELECT 2"] {
        put_packet(&mut both, &mut 0, sql.as_bytes());
    }
    r.0.write_all(&both).unwrap();
    let mut values = Vec::new();
    for _ in 0..10 {
        let p = r.read().unwrap();
        if p.len() == 2 && p[0] == 1 {
            values.push(p[1]);
        }
    }
    assert_eq!(values, b"12");
}

#[tokio::test]
async fn statements_of_unusual_size() {
    let mut c = connect(shared().port).await;
    let ors = format!("SELECT 1 WHERE {}", vec!["1=1"; 20_000].join(" OR "));
    let _ = c.query_drop(ors).await;
    let list: Vec<_> = (0..50_000).map(|i| i.to_string()).collect();
    let sql = format!("SELECT 7 IN ({})", list.join(","));
    assert_eq!(c.query_first::<u32, _>(sql).await.unwrap(), Some(1));
    let bytes = split_packet(&[1, 0, 0, 0, 5]).unwrap();
    assert_eq!(bytes.1, [5]);
}
