//! Repartition: statements that are too large for a gather spread their rows over all shards.

use super::compare::Pair;
use super::gather::wait_for_statements;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of, plain};
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// Each table has more rows than a gather may copy.
const GATHER_ROWS_MAX: &str = "300";
const SCHEMA: &str = "
    CREATE TABLE account (id INT PRIMARY KEY, branch INT, name VARCHAR(9), balance DECIMAL(12,2), \
        KEY (name)) COMMENT 'shard by hash(id)'
    CREATE TABLE entry (id BIGINT AUTO_INCREMENT PRIMARY KEY, account INT NOT NULL, peer BIGINT UNSIGNED, \
        name CHAR(12), day DATE, amount DECIMAL(8,2), KEY (peer), KEY (name)) \
        COMMENT 'shard by hash(account)'
    CREATE TABLE inflow (account INT PRIMARY KEY, total DECIMAL(12,2)) COMMENT 'shard by hash(account)'
    INSERT INTO account SELECT seq, seq % 7, CONCAT(ELT(seq % 3 + 1, 'a', 'A', 'ä'), seq % 200, \
        IF(seq % 2, ' ', '')), 100 FROM seq_1_to_1000
    INSERT INTO entry SELECT seq, seq % 1000 + 1, IF(seq % 50, seq * 7 % 1100, NULL), \
        CONCAT(IF(seq % 2, 'á', 'A'), seq % 997), '2026-01-01' + INTERVAL seq % 90 DAY, seq / 100 \
        FROM seq_1_to_4000
    ANALYZE TABLE account, entry";

const READS: &str = "
    SELECT a.branch, SUM(e.amount) FROM entry e JOIN account a ON a.id = e.peer GROUP BY 1 ORDER BY 1
    SELECT COUNT(*) FROM entry e LEFT JOIN account a ON a.id = e.peer WHERE a.id IS NULL
    SELECT COUNT(*), SUM(a.balance) FROM entry e JOIN account a ON a.name = e.name
    SELECT COUNT(*) FROM entry x JOIN entry y ON x.peer = y.peer
    SELECT COUNT(*) FROM (SELECT name FROM entry GROUP BY name HAVING COUNT(*) > 4) d
    SELECT COUNT(DISTINCT peer) FROM entry
    SELECT COUNT(*) FROM entry e JOIN account a ON a.name = e.name WHERE a.branch > 0
    SELECT amount FROM (SELECT amount, RANK() OVER (PARTITION BY day ORDER BY amount) n FROM entry) r \
        WHERE n <= 3 ORDER BY amount";

const WRITES: &str = "
    INSERT INTO inflow SELECT peer, SUM(amount) FROM entry WHERE peer IS NOT NULL GROUP BY peer
    error 1062: same code: INSERT INTO inflow SELECT peer + 1000, SUM(amount) FROM entry WHERE peer >= 0 \
        GROUP BY peer
    INSERT INTO inflow SELECT peer, SUM(amount) FROM entry WHERE peer > 9 GROUP BY peer \
        ON DUPLICATE KEY UPDATE total = IFNULL(total, 0) + VALUES(total)
    UPDATE account a JOIN (SELECT peer, SUM(amount) s FROM entry GROUP BY 1) e ON e.peer = a.id \
        SET a.balance = a.balance + e.s
    DELETE e FROM entry e LEFT JOIN account a ON a.id = e.peer WHERE a.id IS NULL
    DELETE x FROM entry x JOIN entry y ON x.name = y.name AND x.amount > y.amount + 20
    SELECT COUNT(*), SUM(total) FROM inflow";

/// These generate ids, which differ from a single server's, and must not read their own rows.
const COPIES: [&str; 2] = [
    "INSERT INTO entry (account, peer, day, amount) SELECT id, id, '2026-02-01', 0.01 FROM account",
    "INSERT INTO entry (account, peer, name, amount) SELECT peer, account, name, -amount / 3 FROM entry",
];

const JOIN: &str = "SELECT COUNT(*) FROM large.entry e JOIN large.account a ON a.name = e.name";

async fn results_agree(pair: &mut Pair) {
    pair.corpus(READS).await;
    for end in ["ROLLBACK", "COMMIT"] {
        pair.corpus("BEGIN\nUPDATE entry SET amount = amount + 1")
            .await;
        pair.corpus(WRITES).await;
        for sql in COPIES {
            pair.ours.query_drop(sql).await.expect(sql);
            pair.theirs.query_drop(sql).await.expect(sql);
            assert_eq!(pair.ours.affected_rows(), pair.theirs.affected_rows());
        }
        pair.corpus(READS).await;
        pair.corpus(end).await;
    }
    pair.corpus(READS).await;
    pair.check(40);
}

async fn rows_are_spread_evenly(c: &mut Conn) {
    let sql = "EXPLAIN ANALYZE SHARD SELECT COUNT(*) FROM entry x JOIN entry y ON x.name = y.name";
    let steps: Vec<Row> = c.query(sql).await.unwrap();
    let is_partition = |step: &&Row| step.get::<String, _>(0).unwrap().trim() == "partition";
    let received = steps.iter().filter(is_partition);
    let received = Vec::from_iter(received.map(|step| step.get::<u64, _>(2).unwrap()));
    assert_eq!(received.iter().sum::<u64>(), 4000, "{steps:?}");
    assert!(
        received.iter().all(|rows| *rows <= 4000 / 3),
        "{received:?}"
    );
}

async fn a_user_can_be_given_more_space(cluster: &Cluster, root: &mut Conn) {
    let create = "CREATE USER batch IDENTIFIED BY 'secret'; GRANT SELECT ON large.* TO batch";
    root.query_drop(create).await.unwrap();
    cluster.set("pool.repartition_bytes_max", "1000");
    let mut batch = connect_as(cluster.port, "batch", "secret").await;
    let (code, text) = error_of(&mut batch, JOIN).await;
    assert!(
        code == 3170 && text.contains("repartition_bytes_max"),
        "{text}"
    );
    ctl_ok(
        cluster,
        &["user", "set", "batch", "--repartition-bytes-max", "1000000"],
    );
    batch.query_drop(JOIN).await.unwrap();
    assert_eq!(error_of(root, JOIN).await.0, 3170);
    cluster.set("pool.repartition_bytes_max", "1000000000");
}

async fn kill_frees_everything(cluster: &Cluster, root: &mut Conn) {
    let mut shard = connect(cluster.shard_port).await;
    for begin in ["DO 0", "BEGIN"] {
        let mut c = connect(cluster.port).await;
        let id: Option<u64> = c.query_first("SELECT CONNECTION_ID()").await.unwrap();
        c.query_drop(begin).await.unwrap();
        let sql = "SELECT COUNT(*) FROM (SELECT id, RANK() OVER (PARTITION BY day ORDER BY amount) n \
            FROM large.entry) r WHERE SHA2(REPEAT(n + id, 3000000), 512) = ''";
        let running = tokio::spawn(async move { (error_of(&mut c, sql).await.0, c) });
        wait_for_statements(&mut shard, "SHA2", 1).await;
        let kill = format!("KILL QUERY {}", id.unwrap());
        root.query_drop(kill).await.unwrap();
        let (code, mut c) = running.await.unwrap();
        assert_eq!(code, 1317);
        wait_for_statements(&mut shard, "SHA2", 0).await;
        // A leftover temporary table would hide the real one.
        let sql = "SELECT SUM(CRC32(CONCAT_WS(',', id, account, peer, day))) > 0 FROM large.entry";
        assert_eq!(c.query_first(sql).await.unwrap(), Some(true));
        c.query_drop(JOIN).await.unwrap();
    }
}

#[tokio::test]
async fn statements_outgrow_a_gather() {
    let cluster = Cluster::start("repartition", 4, &[]);
    let theirs = connect(plain().shard_port).await;
    let mut pair = Pair::between(connect(cluster.port).await, theirs, "large").await;
    for sql in SCHEMA.trim().lines() {
        pair.ours.query_drop(sql).await.expect(sql);
        pair.theirs.query_drop(sql).await.expect(sql);
    }
    cluster.set("pool.gather_rows_max", GATHER_ROWS_MAX);
    rows_are_spread_evenly(&mut pair.ours).await;
    a_user_can_be_given_more_space(&cluster, &mut pair.ours).await;
    kill_frees_everything(&cluster, &mut pair.ours).await;
    results_agree(&mut pair).await;
    drop(pair);
    cluster.stop();
}
