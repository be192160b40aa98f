//! Parameters in statements that the proxy does not prepare on a server: SET, CREATE TABLE ... SELECT and SET
//! STATEMENT.

use crate::harness::cluster::{connect, plain, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Value};

/// Executes a prepared statement and returns its rows.
async fn rows(c: &mut Conn, sql: &str, params: &Params) -> Vec<Vec<Value>> {
    let rows: Vec<Row> = c
        .exec(sql, params.clone())
        .await
        .unwrap_or_else(|e| panic!("{sql}: {e}"));
    rows.into_iter().map(Row::unwrap).collect()
}

#[tokio::test]
async fn parameters_are_substituted_as_on_a_single_server() {
    let mut both = Vec::new();
    for port in [shared().port, plain().shard_port] {
        let mut c = connect(port).await;
        for sql in [
            "CREATE DATABASE placed",
            "USE placed",
            "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))",
            "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')",
        ] {
            c.query_drop(sql).await.unwrap();
        }
        let values: [Value; 9] = [
            7.into(),
            (-7).into(),
            u64::MAX.into(),
            0.1f64.into(),
            r"it's \ one".into(),
            Value::NULL,
            Value::Bytes(vec![b'a', b'b']),
            Value::Date(2026, 1, 5, 10, 11, 12, 0),
            Value::Time(true, 1, 2, 3, 4, 0),
        ];
        let mut seen = Vec::new();
        for value in values {
            let one = Params::Positional(vec![value]);
            let two = "SET @a = ?, @b = 1";
            assert_eq!(c.prep(two).await.unwrap().num_params(), 1);
            seen.push(rows(&mut c, two, &one).await);
            seen.push(rows(&mut c, "SELECT @a, @b, @a IS NULL, @a + 0", &Params::Empty).await);
            seen.push(
                rows(
                    &mut c,
                    "CREATE TABLE made AS SELECT ? AS x, id FROM t",
                    &one,
                )
                .await,
            );
            seen.push(rows(&mut c, "SELECT x, id FROM made ORDER BY id", &Params::Empty).await);
            c.query_drop("DROP TABLE made").await.unwrap();
        }
        // Connector/J sends this for `setMaxRows`.
        let limited =
            "SET STATEMENT SQL_SELECT_LIMIT=1 FOR SELECT id, v FROM t WHERE id > ? ORDER BY id";
        for id in 0..3 {
            seen.push(rows(&mut c, limited, &Params::Positional(vec![id.into()])).await);
        }
        seen.push(rows(&mut c, "SELECT id FROM t ORDER BY id", &Params::Empty).await);
        both.push(seen);
    }
    let [ours, theirs] = both.as_slice() else {
        unreachable!("two ports")
    };
    for (i, (a, b)) in ours.iter().zip(theirs).enumerate() {
        assert_eq!(a, b, "result {i}");
    }
}
