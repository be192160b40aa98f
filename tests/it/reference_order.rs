//! A change of a reference table goes to the first shard first; whatever stops it later leaves no part.

use crate::aborted::two_sessions_at;
use crate::cluster::{Cluster, connect};
use crate::configured::servers_of;
use crate::gather::number_when;
use crate::objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Prepared, so that the second shard is asked something before it gets the change.
const CHANGES: [&str; 2] = [
    "UPDATE r SET n = ? WHERE id = 1",
    "INSERT INTO r SELECT 1, ? FROM t WHERE id = 1 ON DUPLICATE KEY UPDATE n = VALUES(n)",
];

const LOCK: [&str; 2] = ["BEGIN", "SELECT n FROM r WHERE id = 1 FOR UPDATE WAIT 20"];

const WAITING: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
    WHERE VARIABLE_NAME = 'INNODB_ROW_LOCK_CURRENT_WAITS'";

/// What stops a change on the second shard.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Mishap {
    KilledQuery,
    LostWhileWaiting,
    /// While the change waits on the first shard.
    LostBeforehand,
}

/// Runs a change in the open transaction, if there is one, and has it fail.
async fn fail([c, other]: &mut [Conn; 2], servers: &mut [Conn], change: &str, mishap: Mishap) {
    let id: u64 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    let held = usize::from(mishap != Mishap::LostBeforehand);
    run(&mut servers[held], &LOCK).await;
    let befall = async {
        number_when(&mut servers[held], WAITING, |n| n > 0).await;
        if mishap == Mishap::KilledQuery {
            return run(other, &[&format!("KILL QUERY {id}")]).await;
        }
        // The row is free there while the change queues on the first shard.
        if mishap == Mishap::LostBeforehand {
            run(&mut servers[1], &LOCK).await;
        }
        let others = "SELECT ID FROM information_schema.PROCESSLIST \
            WHERE ID <> CONNECTION_ID() AND DB = DATABASE()";
        for id in servers[1].query::<u64, _>(others).await.unwrap() {
            // It may be gone by itself.
            let _ = servers[1].query_drop(format!("KILL {id}")).await;
        }
        run(&mut servers[0], &["ROLLBACK"]).await;
    };
    let (done, ()) = tokio::join!(c.exec_drop(change, (7,)), befall);
    assert!(
        matches!(done, Err(mysql_async::Error::Server(_))),
        "{done:?}"
    );
    run(&mut servers[1], &["ROLLBACK"]).await;
}

#[tokio::test]
async fn a_change_that_is_stopped_on_a_later_shard_leaves_nothing_on_the_first() {
    use Mishap::{KilledQuery, LostBeforehand, LostWhileWaiting};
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
            for (mishap, is_own) in [
                (KilledQuery, true),
                (KilledQuery, false),
                (LostWhileWaiting, true),
                (LostWhileWaiting, false),
                (LostBeforehand, false),
            ] {
                let what = format!("{mode}, {mishap:?}, {is_own}: {change}");
                if !is_own {
                    let earlier = ["BEGIN", "UPDATE r SET n = n + 1 WHERE id = 2"];
                    run(&mut sessions[0], &earlier).await;
                }
                fail(&mut sessions, &mut servers, change, mishap).await;
                run(&mut sessions[0], &["COMMIT"]).await;
                // KILL QUERY alone leaves the transaction.
                let kept = n + usize::from(mishap != KilledQuery || !is_own);
                for server in &mut servers {
                    let rows = server.query::<usize, _>("SELECT n FROM r ORDER BY id FOR UPDATE");
                    assert_eq!(rows.await.unwrap(), [0, kept], "{what}");
                }
            }
        }
    }
    cluster.stop();
}
