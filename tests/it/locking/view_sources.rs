//! A write that reads a view gets the latest rows and locks them, as on a single server.

use crate::locking::dml_subqueries::changed;
use crate::locking::locking_reads::{Site, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

/// Each follows CREATE, and has the columns `book` and `total`.
const VIEWS: [&str; 10] = [
    "VIEW seen AS SELECT book, SUM(amount) AS total FROM entry GROUP BY book",
    "VIEW seen (book, total) AS SELECT DISTINCT book, amount + 0 FROM entry",
    "VIEW seen AS SELECT book, amount AS total FROM entry",
    "ALGORITHM = TEMPTABLE VIEW seen AS SELECT book, amount AS total FROM entry",
    "VIEW seen AS SELECT a.book, b.amount AS total FROM entry a LEFT JOIN entry b USING (book)",
    "VIEW seen AS SELECT book, (SELECT MAX(amount) FROM entry b WHERE b.book = a.book) AS total FROM entry a",
    "VIEW seen AS SELECT book, sums.total + other.total AS total FROM sums JOIN sums other USING (book)",
    "VIEW seen AS SELECT book, amount AS total FROM entry UNION ALL SELECT * FROM sums",
    "VIEW seen AS SELECT book, amount AS total FROM entry ORDER BY amount DESC LIMIT 1",
    "VIEW seen AS WITH c AS (SELECT * FROM entry) SELECT book, amount AS total FROM c",
];

const WRITES: [&str; 4] = [
    "INSERT INTO closed SELECT book + 10, SUM(total) FROM seen WHERE book < ? GROUP BY book",
    "REPLACE INTO closed VALUES (20, (SELECT SUM(total) FROM seen))",
    "UPDATE closed SET total = (SELECT SUM(total) FROM seen) WHERE book < 5",
    "DELETE FROM closed WHERE book IN (SELECT book + 4 FROM seen WHERE total > 100)",
];

#[tokio::test]
async fn writes_read_the_latest_rows_through_views() {
    check_latest_rows(&sites().await).await;
}

pub async fn check_latest_rows([ours, theirs]: &[Site; 2]) {
    for rule in ["single", "hash(book)"] {
        let (got, expected) = tokio::join!(outcomes(ours, rule), outcomes(theirs, rule));
        for (got, expected) in got.iter().zip(&expected) {
            assert_eq!(got, expected, "{rule}");
        }
    }
}

/// Describes what the writes store and lock for each view, after a change that their snapshot lacks.
async fn outcomes(site: &Site, rule: &str) -> Vec<String> {
    let (mut c, mut other) = site.pair().await;
    let tables = [
        &format!("CREATE TABLE entry (book INT PRIMARY KEY, amount INT) COMMENT 'shard by {rule}'"),
        "CREATE TABLE closed (book INT PRIMARY KEY, total INT) COMMENT 'shard by hash(book)'",
        "CREATE VIEW sums AS SELECT book, SUM(amount) AS total FROM entry GROUP BY book",
        "INSERT INTO entry VALUES (1, 0), (4, 0)",
        "INSERT INTO closed VALUES (1, 0), (4, 0), (5, 0)",
    ];
    run(&mut c, &tables).await;
    let mut outcomes = Vec::new();
    for view in VIEWS {
        let create = format!("CREATE OR REPLACE {view}");
        run(
            &mut c,
            &[
                &create,
                "UPDATE entry SET amount = 20",
                "BEGIN",
                "SELECT * FROM entry",
            ],
        )
        .await;
        run(
            &mut other,
            &["UPDATE entry SET amount = 520 WHERE book = 1"],
        )
        .await;
        // Only a write can lock through a view that needs a gather of its own.
        if rule == "single" && VIEWS[..4].contains(&view) {
            let set = "SET @total = (SELECT SUM(total) FROM seen) + (SELECT COUNT(*) FROM closed)";
            run(&mut c, &[set, "INSERT INTO closed VALUES (30, @total)"]).await;
        }
        for write in WRITES {
            assert!(changed(&mut c, write).await.is_ok(), "{view}: {write}");
        }
        let rows: Vec<(u32, u32)> = c.query("SELECT * FROM closed ORDER BY book").await.unwrap();
        let free = "SELECT book FROM entry WHERE book = 1 FOR UPDATE SKIP LOCKED";
        let free: Vec<u32> = other.query(free).await.unwrap();
        outcomes.push(format!("{view}: stored {rows:?}, not locked {free:?}"));
        run(&mut c, &["ROLLBACK"]).await;
    }
    run(
        &mut c,
        &["DROP VIEW seen, sums", "DROP TABLE entry, closed"],
    )
    .await;
    outcomes
}
