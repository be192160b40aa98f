//! A locking read of a short key list locks its rows in key order, as a single server does.

use crate::harness::wait::eventually;
use crate::locking::locking_reads::{Site, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const KEYS: [u32; 8] = [70, 20, 50, 10, 80, 30, 60, 40];
/// The row at which every read has to wait.
const HELD: u32 = 50;

/// Reads, in which `#` stands for the key list. Table `owned` is not sharded by its id.
const READS: [&str; 8] = [
    "SELECT done FROM t WHERE id IN (#) FOR UPDATE",
    "SELECT done FROM t a WHERE a.id IN (#) AND done = 0 ORDER BY id LIMIT 21 FOR UPDATE",
    "SELECT done FROM t WHERE id IN (#) ORDER BY id DESC FOR UPDATE",
    "SELECT done FROM t WHERE id IN (#) ORDER BY done DESC LOCK IN SHARE MODE",
    "SELECT RANK() OVER (ORDER BY done) FROM t WHERE id IN (#) FOR UPDATE",
    "SELECT t.done FROM t STRAIGHT_JOIN u ON u.id = t.id WHERE t.id IN (#) FOR UPDATE",
    "SELECT owner FROM owned WHERE id IN (#) FOR UPDATE",
    "SELECT owner FROM owned WHERE id IN (#) ORDER BY id DESC FOR UPDATE",
];

async fn locked_keys(c: &mut Conn, table: &str) -> Vec<u32> {
    let sql = format!(
        "SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id < 90 FOR UPDATE SKIP LOCKED"
    );
    let free: Vec<u32> = c.query(sql).await.unwrap();
    KEYS.into_iter().filter(|key| !free.contains(key)).collect()
}

/// Checks that a read which waits for one row has locked the rows before it, and none after it.
pub async fn check(site: &Site) {
    let (mut reader, mut holder) = site.pair().await;
    let mut observer = site.session().await;
    let create = "CREATE TABLE owned (id INT AUTO_INCREMENT PRIMARY KEY, owner INT NOT NULL) \
                  COMMENT 'shard by hash(owner)'";
    run(
        &mut holder,
        &[
            create,
            "INSERT INTO owned SELECT id, v FROM t",
            "ANALYZE TABLE owned",
        ],
    )
    .await;
    run(
        &mut observer,
        &["SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"],
    )
    .await;
    for sql in READS {
        let table = if sql.contains("owned") { "owned" } else { "t" };
        let mut expected = KEYS.to_vec();
        expected.retain(|key| *key == HELD || (*key > HELD) == sql.contains("id DESC"));
        for is_prepared in [false, true] {
            run(
                &mut holder,
                &[
                    "BEGIN",
                    &format!("SELECT * FROM {table} WHERE id = {HELD} FOR UPDATE"),
                ],
            )
            .await;
            run(
                &mut reader,
                &[if is_prepared {
                    "SET autocommit = 0"
                } else {
                    "BEGIN"
                }],
            )
            .await;
            let read = async {
                if is_prepared {
                    reader
                        .exec::<u32, _, _>(
                            sql.replace('#', &KEYS.map(|_| "?").join(", ")),
                            KEYS.to_vec(),
                        )
                        .await
                } else {
                    reader
                        .query(sql.replace('#', &KEYS.map(|key| key.to_string()).join(", ")))
                        .await
                }
            };
            let (rows, ()) = tokio::join!(read, async {
                eventually(sql, async || {
                    locked_keys(&mut observer, table).await == expected
                })
                .await;
                run(&mut holder, &["ROLLBACK"]).await;
            });
            assert_eq!(rows.expect(sql).len(), KEYS.len(), "{sql}");
            run(&mut reader, &["COMMIT"]).await;
        }
    }
    let first = "SELECT done FROM t WHERE id IN (10, 20, 30, 40, 50, 60, 70, 80) \
                 ORDER BY id LIMIT 1 FOR UPDATE";
    run(&mut reader, &[first]).await;
    assert!(locked_keys(&mut observer, "t").await.len() <= 2, "{first}");
    run(&mut reader, &["COMMIT"]).await;
}

#[tokio::test]
async fn short_key_lists_are_locked_in_key_order() {
    for site in sites().await.iter().rev() {
        check(site).await;
    }
}
