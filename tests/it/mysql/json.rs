//! JSON documents keep their decimal, date and binary values wherever the proxy copies rows.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::query::compare::Pair;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

/// Each value is stored as a whole document in one row, and deeply nested in another row. Bare names are
/// columns of `typed`.
pub(super) const VALUES: [&str; 38] = [
    "19.90",
    "19.95",
    "-5.",
    "12345678901234567890.12",
    "CAST(REPEAT('9', 65) AS DECIMAL(65))",
    "1 / 3",
    "19.95e0",
    "-0e0",
    "1e300",
    "5e-324",
    "1e15",
    "0.9210526315789473e0",
    "1234.5678901234567e0",
    "7",
    "4294967295",
    "4294967296",
    "-9223372036854775808",
    "CAST(7 AS UNSIGNED)",
    "CAST(4294967295 AS UNSIGNED)",
    "CAST(4294967296 AS UNSIGNED)",
    "18446744073709551615",
    "DATE '2024-01-02'",
    "TIME '-31:59:59.5'",
    "TIMESTAMP '2024-01-02 03:04:05.678'",
    "JSON_ARRAY('2024-01-02', 'base64:type15:AA==', '];\\\\\"é🙂', TRUE, NULL, JSON_OBJECT())",
    "CAST('null' AS JSON)",
    "NULL",
    "x''",
    "UNHEX(REPEAT('00ff27', 70))",
    "ts",
    "bits",
    "bytes",
    "tiny",
    "plain",
    "medium",
    "large",
    "y",
    "f",
];

pub(super) const SETUP: &str = "
    CREATE TABLE typed (ts TIMESTAMP(3), bits BIT(9), bytes BINARY(3), tiny TINYBLOB, plain BLOB, \
        medium MEDIUMBLOB, large LONGBLOB, y YEAR, f FLOAT) COMMENT 'shard by reference'
    INSERT INTO typed VALUES ('2024-03-04 05:06:07.8', 257, x'ff', x'fe00', x'80', '', 'é', 2024, 1.1)
    CREATE TABLE js (id INT PRIMARY KEY, j JSON, n INT) COMMENT 'shard by hash(id)'
    CREATE VIEW seen AS SELECT id, j, RANK() OVER (ORDER BY id) r FROM js
    CREATE VIEW part AS SELECT id, j->'$.p' AS p FROM js
    CREATE VIEW asked AS SELECT id, (SELECT JSON_ARRAY(ts, 1.50) FROM typed) AS p FROM js
";

/// Selects the text of a document and the types of its values.
pub(super) const SHOWN: &str = "CONCAT(j), JSON_TYPE(j), JSON_TYPE(j->'$.p'), \
    JSON_TYPE(JSON_EXTRACT(j->'$.*[1].*', '$[0]'))";

const READS: &str = "
    SELECT id, {}, RANK() OVER (ORDER BY id) FROM js ORDER BY id
    SELECT id, {} FROM seen ORDER BY id
    SELECT id, JSON_TYPE(p), RANK() OVER (ORDER BY id) FROM part ORDER BY id
    SELECT id, RANK() OVER (ORDER BY id) FROM asked WHERE JSON_TYPE(p->'$[1]') = 'DECIMAL' ORDER BY id
    SELECT id, RANK() OVER (ORDER BY id) FROM js WHERE j->'$.p' = CAST(DATE '2024-01-02' AS JSON)
    SELECT JSON_TYPE(j), COUNT(*) + 1 FROM js WHERE id IN (1, 22, 23, 24) GROUP BY j ORDER BY 1
    SELECT COUNT(DISTINCT j) + 1 FROM js
    SELECT a.id, b.id FROM js a JOIN js b ON a.j = b.j->'$.p' ORDER BY 1, 2
    SELECT id FROM js WHERE j->'$.p' = (SELECT j FROM js WHERE id = 22)
";

const WRITES: [&str; 9] = [
    "UPDATE js SET n = 1 ORDER BY id LIMIT 200",
    "UPDATE js SET id = id + 1000",
    "INSERT INTO js SELECT id + 1000, j, n FROM js",
    "INSERT INTO js SELECT id, j, 1 FROM js o ON DUPLICATE KEY UPDATE n = 2, j = VALUES(j)",
    "REPLACE INTO js SELECT id + 1, j, n FROM js",
    "INSERT INTO js VALUES (ABS(500), JSON_OBJECT('p', 19.90), 0)",
    // The text of the document stays the same.
    "UPDATE js SET j = CAST(19.95e0 AS JSON) WHERE id < 3 ORDER BY id LIMIT 2",
    "DELETE FROM js ORDER BY id DESC LIMIT 5",
    "UPDATE js a JOIN js_made b ON b.id = a.id + 1 SET a.j = b.j",
];

#[tokio::test]
async fn mysql_json_hints_and_variables_match_a_single_server() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-documents");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &["--performance-schema=ON"]).await);
    }
    let shards = Vec::from_iter(servers[..2].iter().map(shard));
    let proxy = ProxyProcess::start("mysql-documents-proxy", &shards, &users());
    let ours = async || connect_as(proxy.port, "sha2", PASSWORD).await;
    let pair = async |name| {
        let pair = Pair::between(ours().await, connect(servers[2].port).await, name);
        pair.await.in_any_order()
    };
    json_values_keep_their_types(pair("documents").await).await;
    let mut c = ours().await;
    c.query_drop("USE documents").await.unwrap();
    let early = "UPDATE typed SET ts = FROM_UNIXTIME(1)";
    c.query_drop(early).await.unwrap();
    // Values that cannot be copied exactly.
    for value in ["ts", "TIME '-100:00:00.5'"] {
        let set = format!("UPDATE js SET j = (SELECT JSON_ARRAY({value}) FROM typed) WHERE id = 1");
        c.query_drop(set).await.unwrap();
        let added = format!("INSERT INTO js SELECT 900, JSON_ARRAY({value}), 1 FROM typed");
        let staged = "UPDATE IGNORE js SET n = 1 ORDER BY id LIMIT 200";
        for sql in [staged, &added] {
            let (code, text) = error_of(&mut c, sql).await;
            assert!(code == 1235 && text.contains("JSON document"), "{text}");
        }
    }
    let changed = c.query_first("SELECT SUM(n) FROM js").await.unwrap();
    assert_eq!(changed, Some(0));
    super::hints::apply_to_every_step(pair("hints").await, ours().await).await;
    super::user_variables::follow_the_session(pair("variables").await, servers[0].port).await;
}

async fn json_values_keep_their_types(mut pair: Pair) {
    pair.corpus(SETUP).await;
    for (n, value) in VALUES.iter().enumerate() {
        let deep = format!("JSON_ARRAY(1, JSON_OBJECT('a\"\\\\ é', {value}))");
        let id = n + 1;
        let inside = format!("JSON_OBJECT('p', {value}, '', {deep})");
        // These statements go to a single shard, so they are sent unchanged.
        pair.corpus(&format!(
            "INSERT INTO js VALUES ({id}, NULL, 0), (100 + {id}, NULL, 0)
             UPDATE js SET j = (SELECT CAST({value} AS JSON) FROM typed) WHERE id = {id}
             UPDATE js SET j = (SELECT {inside} FROM typed) WHERE id = {}",
            id + 100
        ))
        .await;
    }
    pair.corpus(&READS.replace("{}", SHOWN)).await;
    pair.corpus(&format!(
        "CREATE TABLE js_made (PRIMARY KEY (id)) COMMENT 'shard by hash(id)' SELECT id, j FROM js
         SELECT id, {SHOWN} FROM js_made ORDER BY id"
    ))
    .await;
    for write in WRITES {
        let stored = format!("sorted: SELECT id, n, {SHOWN} FROM js");
        pair.corpus(&format!("BEGIN\n{write}\n{stored}\nROLLBACK"))
            .await;
    }
    pair.check(200);
}
