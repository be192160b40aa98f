//! MARIADB_CLIENT_CACHE_METADATA on the wire: the proxy omits column definitions exactly where a plain server
//! does. `mysql_async` requests this capability, so all tests that use that driver exercise it too.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{plain, shared};
use wire::caps::*;
use wire::framer::Expect;
use wire::reply::{OkPacket, decode_eof};

const CAPABILITIES: u64 = CLIENT_PROTOCOL_41
    | CLIENT_PLUGIN_AUTH
    | CLIENT_SECURE_CONNECTION
    | CLIENT_MULTI_STATEMENTS
    | CLIENT_MULTI_RESULTS
    | CLIENT_PS_MULTI_RESULTS
    | MARIADB_CLIENT_PROGRESS
    | MARIADB_CLIENT_CACHE_METADATA;

/// The column count packet and the number of rows of one result set.
type Shape = (Vec<u8>, usize);

struct Client {
    raw: Raw,
    capabilities: u64,
    seq: u8,
    seen: Vec<(String, Vec<Shape>)>,
}

impl Client {
    fn packet(&mut self) -> Vec<u8> {
        let (seq, payload) = self.raw.read_numbered().expect("a packet");
        self.seq += 1;
        assert_eq!(seq, self.seq, "after {:?}", self.seen.last());
        if payload.starts_with(&[0xff; 3]) {
            // Skip progress reports, which only the plain server sends.
            return self.packet();
        }
        assert_ne!(payload[0], 0xff, "{}", String::from_utf8_lossy(&payload));
        payload
    }

    fn has_eofs(&self) -> bool {
        self.capabilities & CLIENT_DEPRECATE_EOF == 0
    }

    /// Reads the rows of a result set. Returns their number and the final status flags.
    fn rows(&mut self) -> (usize, u16) {
        let mut rows = 0;
        loop {
            match self.packet() {
                end if end[0] != 0xfe => rows += 1,
                end if self.has_eofs() => return (rows, decode_eof(&end).unwrap().1),
                end => return (rows, OkPacket::decode_untracked(&end).unwrap().status),
            }
        }
    }

    fn request(&mut self, what: &str, command: &[u8], is_cursor: bool) {
        self.raw.send(0, command);
        self.seq = 0;
        let mut shapes = Vec::new();
        let mut status = SERVER_MORE_RESULTS_EXISTS;
        while status & SERVER_MORE_RESULTS_EXISTS != 0 {
            let first = self.packet();
            if first[0] == 0 {
                status = OkPacket::decode_untracked(&first).unwrap().status;
                continue;
            }
            let eofs = u8::from(self.has_eofs() && !is_cursor);
            (0..first[0] * first[1] + eofs).for_each(|_| drop(self.packet()));
            let rows;
            (rows, status) = self.rows();
            shapes.push((first, rows));
        }
        self.seen.push((what.to_string(), shapes));
    }

    fn query(&mut self, sql: &str) {
        self.request(sql, &[b"\x03", sql.as_bytes()].concat(), false);
    }

    fn prepare(&mut self, sql: &str) {
        self.raw.send(0, &[b"\x16", sql.as_bytes()].concat());
        let response = self.raw.read_response(Expect::Prepare, self.capabilities);
        assert_eq!(response[0].1[0], 0, "{sql}");
    }

    /// Executes the most recently prepared statement.
    fn execute(&mut self, what: &str, is_cursor: bool) {
        let command = [
            0x17,
            0xff,
            0xff,
            0xff,
            0xff,
            u8::from(is_cursor),
            1,
            0,
            0,
            0,
        ];
        self.request(what, &command, is_cursor);
    }

    fn run_scenario(&mut self) {
        for sql in [
            "CREATE DATABASE cached; USE cached",
            "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9)) COMMENT 'shard by hash(id)'",
            "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'b'), (4, NULL)",
            "CREATE PROCEDURE p() BEGIN SELECT 1; SELECT 1; SELECT 2, 3; END",
            "SELECT * FROM t WHERE id = 1; DO 1; SELECT id FROM t ORDER BY id; CALL p(); SHOW TABLES",
        ] {
            self.query(sql);
        }
        for sql in [
            "SELECT id, v FROM t WHERE id = 2",
            "SELECT id, v FROM t WHERE id = 2 FOR UPDATE",
            "SELECT id, v FROM t",
            "SELECT id, v FROM t ORDER BY id DESC LIMIT 3",
            "SELECT a.id FROM t a JOIN t b ON a.v = b.v",
            "CALL p()",
        ] {
            self.prepare(sql);
            (0..8).for_each(|_| self.execute(sql, false));
        }
        self.prepare("SELECT * FROM t WHERE id = 3");
        for change in [
            "DO 1",
            "ALTER TABLE t ADD w INT",
            "ALTER TABLE t MODIFY w BIGINT",
        ] {
            self.query(change);
            (0..3).for_each(|_| self.execute(change, false));
        }
        self.execute("a cursor", true);
        self.raw
            .send(0, &[0x1c, 0xff, 0xff, 0xff, 0xff, 9, 0, 0, 0]);
        self.seq = 0;
        assert_eq!(self.rows().0, 1);
        self.query("DROP DATABASE cached");
    }
}

#[test]
fn column_definitions_are_sent_only_when_they_change() {
    for capabilities in [CAPABILITIES, CAPABILITIES | CLIENT_DEPRECATE_EOF] {
        let [ours, theirs] = [shared().port, plain().shard_port].map(|port| {
            let mut client = Client {
                raw: Raw::log_in_with(port, capabilities, 45),
                capabilities,
                seq: 0,
                seen: Vec::new(),
            };
            client.run_scenario();
            client.seen
        });
        for (ours, theirs) in ours.iter().zip(&theirs) {
            assert_eq!(ours, theirs);
        }
    }
}

/// A server crashes when asked to open this cursor.
#[test]
fn delete_returning_ignores_a_cursor_request() {
    let mut client = Client {
        raw: Raw::log_in_with(shared().port, CAPABILITIES, 45),
        capabilities: CAPABILITIES,
        seq: 0,
        seen: Vec::new(),
    };
    client.query("CREATE DATABASE returned; USE returned; CREATE TABLE t SELECT 1 AS id");
    client.prepare("DELETE FROM t RETURNING id");
    let with_cursor = [0x17, 0xff, 0xff, 0xff, 0xff, 1, 1, 0, 0, 0];
    client.request("a cursor", &with_cursor, false);
    assert_eq!(client.seen[1].1[0].1, 1);
}
