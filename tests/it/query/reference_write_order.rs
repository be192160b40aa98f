//! A write to a reference table goes to the first shard first. A failure on a later shard leaves no partial
//! change.

use crate::distributed_txn::coordinator_abort::two_sessions_at;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::query::gather::poll_number;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// The writes run as prepared statements, so that the second shard receives a request before it gets the
/// write.
const CHANGES: [&str; 2] = [
    "UPDATE r SET n = ? WHERE id = 1",
    "INSERT INTO r SELECT 1, ? FROM t WHERE id = 1 ON DUPLICATE KEY UPDATE n = VALUES(n)",
];

const LOCK: [&str; 2] = ["BEGIN", "SELECT n FROM r WHERE id = 1 FOR UPDATE WAIT 20"];

const WAITING: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
    WHERE VARIABLE_NAME = 'INNODB_ROW_LOCK_CURRENT_WAITS'";

/// The failure that stops a write on the second shard.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Failure {
    KilledQuery,
    LostWhileWaiting,
    /// The connection is lost while the write waits on the first shard.
    LostBeforehand,
}

/// Runs a write, in the open transaction if there is one, and makes it fail.
async fn fail([c, other]: &mut [Conn; 2], servers: &mut [Conn], change: &str, failure: Failure) {
    let id: u64 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    let held = usize::from(failure != Failure::LostBeforehand);
    run(&mut servers[held], &LOCK).await;
    let inject_failure = async {
        poll_number(&mut servers[held], WAITING, |n| n > 0).await;
        if failure == Failure::KilledQuery {
            return run(other, &[&format!("KILL QUERY {id}")]).await;
        }
        // The row is unlocked on the second shard while the write waits on the first.
        if failure == Failure::LostBeforehand {
            run(&mut servers[1], &LOCK).await;
        }
        let others = "SELECT ID FROM information_schema.PROCESSLIST \
            WHERE ID <> CONNECTION_ID() AND DB = DATABASE()";
        for id in servers[1].query::<u64, _>(others).await.unwrap() {
            // The connection may already have closed.
            let _ = servers[1].query_drop(format!("KILL {id}")).await;
        }
        run(&mut servers[0], &["ROLLBACK"]).await;
    };
    let (done, ()) = tokio::join!(c.exec_drop(change, (7,)), inject_failure);
    assert!(
        matches!(done, Err(mysql_async::Error::Server(_))),
        "{done:?}"
    );
    run(&mut servers[1], &["ROLLBACK"]).await;
}

#[tokio::test]
async fn write_that_fails_on_a_later_shard_is_rolled_back_on_the_first() {
    use Failure::{KilledQuery, LostBeforehand, LostWhileWaiting};
    let cluster = Cluster::start("reference_order", 2, &[]);
    for mode in ["xa", "compensating"] {
        let mut sessions = two_sessions_at(&cluster, mode).await;
        let make = "CREATE TABLE r (id INT PRIMARY KEY, n INT) SHARD BY REFERENCE";
        run(
            &mut sessions[0],
            &[make, "INSERT INTO r VALUES (1, 0), (2, 0)"],
        )
        .await;
        let db: Option<String> = sessions[0].query_first("SELECT DATABASE()").await.unwrap();
        let mut servers = Vec::new();
        for server in servers_of(&cluster, 2) {
            let mut server = connect(server.port).await;
            run(&mut server, &[&format!("USE {}", db.as_ref().unwrap())]).await;
            servers.push(server);
        }
        for (n, change) in CHANGES.into_iter().enumerate() {
            for (failure, is_autocommit) in [
                (KilledQuery, true),
                (KilledQuery, false),
                (LostWhileWaiting, true),
                (LostWhileWaiting, false),
                (LostBeforehand, false),
            ] {
                let what = format!("{mode}, {failure:?}, {is_autocommit}: {change}");
                if !is_autocommit {
                    let earlier = ["BEGIN", "UPDATE r SET n = n + 1 WHERE id = 2"];
                    run(&mut sessions[0], &earlier).await;
                }
                fail(&mut sessions, &mut servers, change, failure).await;
                run(&mut sessions[0], &["COMMIT"]).await;
                // Only KILL QUERY leaves the transaction open.
                let committed = n + usize::from(failure != KilledQuery || !is_autocommit);
                for server in &mut servers {
                    let rows = server.query::<usize, _>("SELECT n FROM r ORDER BY id FOR UPDATE");
                    assert_eq!(rows.await.unwrap(), [0, committed], "{what}");
                }
            }
        }
    }
    cluster.stop();
}
