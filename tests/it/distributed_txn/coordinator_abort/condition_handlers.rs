//! Condition handlers in stored programs cannot get a write past a global row lock.

use super::abort_commit;
use super::foreign_keys::{BEGIN_S1, fixture_with};
use crate::distributed_txn::undo::fixture::contents;
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn stored_programs_cannot_swallow_the_lock_error() {
    let ([mut a, mut b, mut second], _alone) = fixture_with(&[], &[]).await;
    let db: String = a.query_first("SELECT DATABASE()").await.unwrap().unwrap();
    let swallow = |what| {
        format!("DECLARE CONTINUE HANDLER FOR {what} BEGIN END; UPDATE g SET v = 7 WHERE id = 1;")
    };
    let [all, one] = ["SQLEXCEPTION", "1205"].map(swallow);
    let code = [
        &*format!("CREATE DATABASE {db}_2 DEFAULT SHARD s2"),
        &format!("USE {db}_2"),
        "CREATE TABLE g (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE fires (id INT PRIMARY KEY)",
        "INSERT INTO g VALUES (1, 0)",
        &format!("CREATE FUNCTION f () RETURNS INT DETERMINISTIC BEGIN {all} RETURN 1; END"),
        &format!("CREATE PROCEDURE p () BEGIN {all} END"),
        "CREATE FUNCTION calls () RETURNS INT DETERMINISTIC BEGIN CALL p(); RETURN 1; END",
        &format!("CREATE TRIGGER tr AFTER INSERT ON fires FOR EACH ROW BEGIN {one} END"),
    ];
    run(&mut b, &code).await;
    run(&mut second, &[code[1]]).await;
    let before = contents(&mut second).await;
    let change = format!("UPDATE {db}_2.g SET v = 5");
    for write in [
        "SELECT f()",
        "INSERT INTO fires VALUES (1)",
        "SELECT calls()",
    ] {
        run(&mut a, &[&BEGIN_S1[..], &[&change]].concat()).await;
        let (error, _) = abort_commit(&mut a, async {
            run(&mut b, &["BEGIN"]).await;
            let (code, text) = error_of(&mut b, write).await;
            assert!(code == 1213 && text.contains("in doubt"), "{write}: {text}");
            let warnings: Vec<(String, u16, String)> = b.query("SHOW WARNINGS").await.unwrap();
            assert_eq!(warnings, [("Error".to_string(), code, text)]);
        })
        .await;
        assert_eq!(error.0, 1213, "{write}: {error:?}");
        assert_eq!(contents(&mut second).await, before, "{write}");
    }
}
