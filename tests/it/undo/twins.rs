//! Three databases of one server with the same tables: in one a transaction runs and is undone, in one it
//! runs without anybody watching, in one it never runs.

use crate::cluster::connect_as;
use catalog::TableName;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};
use shard::account::prepare_system;
use shard::{ConnClass, Login, ServerConn, Timeouts};
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use txn::undo::driver::{self, Undoing};
use txn::undo::setup::{self, Kept};
use txn::undo::{Imaged, Others, UndoTable, Undone};

/// For how long images are kept.
pub const KEPT: Duration = Duration::from_secs(600);

/// A server and an account that may do everything.
#[derive(Clone, Copy)]
pub struct Account<'a> {
    pub port: u16,
    pub user: &'a str,
    pub password: &'a str,
}

impl Account<'_> {
    pub async fn connect(&self) -> Conn {
        connect_as(self.port, self.user, self.password).await
    }

    pub fn login(&self) -> Login {
        Login {
            shard: "undo".into(),
            host: "127.0.0.1".into(),
            port: self.port,
            user: self.user.into(),
            password: self.password.into(),
            account: Default::default(),
            accounts: None,
            term: Default::default(),
            tls: None,
            timeouts: Timeouts::connecting_within(Duration::from_secs(10)),
        }
    }

    /// As the proxies use it.
    pub async fn manager(&self) -> ServerConn {
        let login = self.login();
        let conn = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1).await;
        let mut conn = conn.unwrap();
        driver::settle(&mut conn).await.unwrap();
        conn
    }
}

pub struct Twins<'a> {
    pub account: Account<'a>,
    /// Where images are kept.
    pub kept: Conn,
    /// Where none are.
    pub plain: Conn,
    /// Where the transaction never runs.
    pub never: Conn,
    pub name: String,
    pub tables: Rc<[UndoTable]>,
    pub gid: [u8; 16],
}

async fn values(c: &mut Conn, sql: &str) -> Vec<Vec<Value>> {
    let rows: Vec<Row> = c.query(sql).await.unwrap();
    rows.into_iter().map(Row::unwrap).collect()
}

/// Runs a statement, and asks what a client can ask about it.
async fn see(c: &mut Conn, sql: &str) -> String {
    let rows: Result<Vec<Row>, _> = c.query(sql).await;
    let rows = match rows {
        Ok(rows) => rows.into_iter().map(Row::unwrap).collect(),
        Err(mysql_async::Error::Server(e)) => vec![vec![Value::from(e.code), e.message.into()]],
        Err(e) => panic!("{sql}: {e}"),
    };
    let (affected, insert_id) = (c.affected_rows(), c.last_insert_id());
    let info = c.info().into_owned();
    let warnings = values(c, "SHOW WARNINGS").await;
    let later = values(c, "SELECT LAST_INSERT_ID()").await;
    let text = |v: Value| v.as_sql(false);
    let all = [rows, warnings, later].into_iter().flatten().flatten();
    let all: Vec<String> = all.map(text).collect();
    let seen = format!("{affected} {insert_id:?} {info} {}", all.join(" "));
    // The databases differ in their names alone.
    seen.replace("_kept`", "_plain`")
}

/// The guard table of a table of the connection's database.
pub async fn guard_table(shard: &mut Conn, table: &str) -> String {
    let sql = format!(
        "SELECT REPLACE(TABLE_NAME, 'undo_', 'shardwright_sys.guard_') FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_COMMENT LIKE CONCAT('% ', DATABASE(), '.{table}')"
    );
    shard.query_first(sql).await.unwrap().unwrap()
}

/// Switches the guard off for what is in doubt in a table just now.
pub async fn remove_marks(shard: &mut Conn, table: &str) {
    let guard = guard_table(shard, table).await;
    let sql = format!("DELETE FROM {guard} WHERE gid IS NOT NULL");
    shard.query_drop(sql).await.unwrap();
}

/// Tries again as proxies do: other tests use the same server, and nothing waits there beyond a second.
async fn until_ready(mut attempt: impl AsyncFnMut() -> Kept) {
    let mut kept = attempt().await;
    for _ in 0..20 {
        if matches!(kept, Kept::Busy(_)) {
            kept = attempt().await;
        }
    }
    assert_eq!(kept, Kept::Ready);
}

impl<'a> Twins<'a> {
    /// Makes the databases, fills them, and sets up what keeps images in the first.
    pub async fn new(account: Account<'a>, setup: &[&str]) -> Twins<'a> {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("undo{n}");
        let mut conns = Vec::new();
        prepare_system(&account.login()).await.unwrap();
        for suffix in ["kept", "plain", "never"] {
            let mut c = account.connect().await;
            let db = format!("{name}_{suffix}");
            for sql in [format!("CREATE DATABASE {db}"), format!("USE {db}")] {
                c.query_drop(sql).await.unwrap();
            }
            c.query_drop("SET SESSION sql_mode = 'ALLOW_INVALID_DATES', timestamp = 1760000000.5")
                .await
                .unwrap();
            for sql in setup {
                let done = c.query_drop(*sql).await;
                done.unwrap_or_else(|e| panic!("{sql}: {e}"));
            }
            conns.push(c);
        }
        let [kept, plain, never] = <[Conn; 3]>::try_from(conns).ok().unwrap();
        let mut gid = [7; 16];
        gid[..4].copy_from_slice(&n.to_be_bytes());
        let mut twins = Twins {
            account,
            kept,
            plain,
            never,
            tables: Rc::default(),
            gid,
            name,
        };
        twins.keep_images().await;
        twins
    }

    pub async fn keep_images(&mut self) {
        let database = format!("{}_kept", self.name);
        let mut conn = self.account.manager().await;
        let infos = schema::read::database(&mut conn, &database).await.unwrap();
        for table in infos.keys() {
            let table = TableName::new(&database, table);
            for _ in 0..2 {
                until_ready(async || {
                    setup::keep_images(&mut conn, &table, KEPT, &|_| true)
                        .await
                        .unwrap()
                })
                .await;
            }
        }
        let all = Imaged::all(&mut conn).await.unwrap().tables;
        let of_this = |t: &UndoTable| t.table().database == database;
        self.tables = all.into_iter().filter(of_this).collect();
        assert_eq!(self.tables.len(), infos.len());
    }

    /// Runs a transaction where images are kept, and commits it provisionally; beside it the same where none
    /// are. What clients see must be the same.
    pub async fn transaction(&mut self, writes: &[&str]) {
        let gid: String = self.gid.iter().map(|b| format!("{b:02x}")).collect();
        let begin = format!("SET @shardwright_gid = x'{gid}'");
        self.kept.query_drop(begin).await.unwrap();
        for sql in ["START TRANSACTION"].iter().chain(writes) {
            let (ours, theirs) = (
                see(&mut self.kept, sql).await,
                see(&mut self.plain, sql).await,
            );
            assert_eq!(ours, theirs, "{sql}");
        }
        let branch = format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (x'{gid}')");
        for sql in [&branch, "COMMIT", "SET @shardwright_gid = NULL"] {
            self.kept.query_drop(sql).await.unwrap();
        }
        self.plain.query_drop("COMMIT").await.unwrap();
        let (kept, plain) = (
            contents(&mut self.kept).await,
            contents(&mut self.plain).await,
        );
        assert_eq!(kept, plain, "triggers change nothing");
    }

    /// Lets others past the guard, as where a handler swallows its error.
    pub async fn unguard(&mut self) {
        for t in self.tables.iter() {
            remove_marks(&mut self.kept, &t.table().table).await;
        }
    }

    /// Runs what others write after the transaction.
    pub async fn meanwhile(&mut self, writes: &[&str]) {
        for sql in writes {
            self.kept.query_drop(*sql).await.unwrap();
            self.never.query_drop(*sql).await.unwrap();
        }
    }

    /// Lets time pass.
    pub async fn later(&mut self) {
        for c in [&mut self.kept, &mut self.never] {
            c.query_drop("SET timestamp = 1790000000").await.unwrap();
        }
    }

    /// Undoes the transaction.
    pub async fn undo(&mut self) -> Undone {
        let mut undoing = Undoing::open(&self.account.login()).await.unwrap();
        undoing.undo(self.gid, Others::Stay).await.unwrap()
    }

    /// Undoes the transaction completely: nothing of it is left.
    pub async fn undo_all(&mut self) {
        let outcome = self.undo().await;
        assert!(matches!(outcome, Undone::Complete { .. }), "{outcome:?}");
        self.is_as_if_never().await;
        assert_eq!(self.undo().await, Undone::Settled, "once");
        for t in self.tables.iter() {
            let left = format!(
                "SELECT (SELECT COUNT(*) FROM {}) + (SELECT COUNT(gid) FROM {})",
                t.name(),
                t.guard_name()
            );
            assert_eq!(self.kept.query_first(left).await.unwrap(), Some(0));
        }
    }

    pub async fn is_as_if_never(&mut self) {
        let (kept, never) = (
            contents(&mut self.kept).await,
            contents(&mut self.never).await,
        );
        assert_eq!(kept, never);
    }

    pub async fn end(mut self) {
        let mut conn = self.account.manager().await;
        // What could not be undone stays.
        let names = self.tables.iter().map(|t| t.table());
        driver::forget_images(&mut conn, &[self.gid], names)
            .await
            .unwrap();
        for t in self.tables.iter() {
            until_ready(async || setup::keep_no_images(&mut conn, t.table()).await.unwrap()).await;
        }
        for suffix in ["kept", "plain", "never"] {
            let sql = format!("DROP DATABASE {}_{suffix}", self.name);
            self.kept.query_drop(sql).await.unwrap();
        }
        let left = "SELECT COUNT(*) FROM information_schema.TABLES \
                    WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_COMMENT LIKE ?";
        let of_this = (format!("% {}\\_%", self.name),);
        assert_eq!(self.kept.exec_first(left, of_this).await.unwrap(), Some(0));
    }
}

/// Every table of the current database: its rows as a client sees them, and a sum over the stored bytes.
pub async fn contents(c: &mut Conn) -> Vec<(String, Vec<Vec<String>>, String)> {
    let tables: Vec<String> = c.query("SHOW TABLES").await.unwrap();
    let mut out = Vec::new();
    for t in tables {
        let rows = values(c, &format!("SELECT * FROM `{t}`")).await;
        let text = |r: Vec<Value>| r.iter().map(|v| v.as_sql(false)).collect();
        let mut rows: Vec<Vec<String>> = rows.into_iter().map(text).collect();
        rows.sort();
        let sum: Option<(String, Option<String>)> = c
            .query_first(format!("CHECKSUM TABLE `{t}`"))
            .await
            .unwrap();
        out.push((t, rows, sum.unwrap().1.unwrap()));
    }
    out
}
