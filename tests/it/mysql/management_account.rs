//! A management account with the first privilege list, or less. The other MySQL tests use the second list.

use super::{MySql, SHARD_PASSWORD, installation, shard};
use crate::backups::fixture::{Standalone, restore};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::management_account::flavor_of;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use shard::management_privileges::PrivilegeList;

/// Starts a server whose management account has the first list, through a role.
async fn serving_server(dir: &TestDir) -> MySql {
    let server = MySql::start(dir, &["--gtid-mode=ON", "--enforce-gtid-consistency=ON"]).await;
    let setup = [
        "REVOKE ALL PRIVILEGES, GRANT OPTION FROM sw",
        "CREATE ROLE serving",
        &PrivilegeList::Serving.grant(flavor_of(&installation()), "serving"),
        "GRANT serving TO sw",
        "SET DEFAULT ROLE serving TO sw",
    ];
    run(&mut connect(server.port).await, &setup).await;
    server
}

fn assert_mentions(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

async fn shard_add_names_the_lost_features(cluster: &Standalone, new: &MySql) {
    let mut root = connect(new.port).await;
    let weaken = [
        "REVOKE XA_RECOVER_ADMIN, BACKUP_ADMIN ON *.* FROM serving",
        "SET GLOBAL log_bin_trust_function_creators = OFF",
    ];
    run(&mut root, &weaken).await;
    let port = new.port.to_string();
    let (code, text) = cluster.try_ctl(&["shard", "add", "s2", "127.0.0.1", "--port", &port]);
    let failover = "SYSTEM_VARIABLES_ADMIN, REPLICATION_SLAVE_ADMIN (for replicas, failover";
    let expected = [
        "lacks XA_RECOVER_ADMIN (for distributed transactions",
        "lacks BACKUP_ADMIN (for backups)",
        failover,
        "ON *.* TO `sw`@`%` WITH GRANT OPTION",
        "log_bin_trust_function_creators is OFF",
    ];
    assert_mentions(&text, &expected);
    assert_eq!(code, 1);
    let (code, text) = cluster.try_ctl(&["instance", "add", "s1", "127.0.0.1", "--port", &port]);
    assert_mentions(&text, &expected[2..]);
    assert_eq!(code, 1);

    let repair = [
        "GRANT XA_RECOVER_ADMIN, BACKUP_ADMIN ON *.* TO serving",
        "SET GLOBAL log_bin_trust_function_creators = ON",
    ];
    run(&mut root, &repair).await;
    let (code, text) = cluster.try_ctl(&["shard", "add", "s2", "127.0.0.1", "--port", &port]);
    assert!(
        code == 0 && text.contains(failover) && !text.contains("backups"),
        "{text}"
    );
}

async fn superuser_changes_objects_of_root(cluster: &Standalone, first: &MySql) {
    let mut c = cluster.connect().await;
    let setup = [
        "CREATE DATABASE old",
        "CREATE USER developer IDENTIFIED BY 'p'",
        "GRANT ALL ON old.* TO developer",
    ];
    run(&mut c, &setup).await;
    let mut root = connect(first.port).await;
    let objects = [
        "CREATE TABLE old.t (id INT PRIMARY KEY)",
        "CREATE VIEW old.v AS SELECT id FROM old.t",
        "CREATE VIEW old.w AS SELECT id FROM old.t",
        "CREATE PROCEDURE old.p() SELECT id FROM old.t",
        "CREATE EVENT old.e ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM old.t",
    ];
    run(&mut root, &objects).await;
    cluster.ctl(&["database", "import", "old", "--from", "s1"]);
    let mut developer = connect_as(cluster.proxy.port, "developer", "p").await;
    for sql in [
        "DROP VIEW old.v",
        "ALTER PROCEDURE old.p COMMENT 'changed'",
        "DROP PROCEDURE old.p",
        "DROP EVENT old.e",
    ] {
        let (code, text) = error_of(&mut developer, sql).await;
        assert_eq!(code, 1227, "{sql}: {text}");
        assert_mentions(&text, &["SYSTEM_USER", "ALL PRIVILEGES"]);
        run(&mut c, &[sql]).await;
    }
    run(
        &mut c,
        &["ALTER VIEW old.w AS SELECT id + 1 AS id FROM old.t"],
    )
    .await;

    run(
        &mut root,
        &["SET GLOBAL log_bin_trust_function_creators = OFF"],
    )
    .await;
    let trigger = "CREATE TRIGGER old.g BEFORE INSERT ON old.t FOR EACH ROW SET NEW.id = 1";
    // MySQL 8.0 accepts SET_USER_ID in place of SUPER.
    if flavor_of(&installation()).version >= 80_400 {
        assert_mentions(&error_of(&mut c, trigger).await.1, &["management account"]);
    }
    run(
        &mut root,
        &["SET GLOBAL log_bin_trust_function_creators = ON"],
    )
    .await;
    run(
        &mut c,
        &[trigger, "DROP TRIGGER old.g", "DROP DATABASE old"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_list_serves_reshards_and_backs_up() {
    let dir = TestDir::new("mysql-serving");
    let servers = [serving_server(&dir).await, serving_server(&dir).await];
    let new_shards = [
        ("SHARDWRIGHT_NEW_SHARDS__NAME", "new"),
        ("SHARDWRIGHT_NEW_SHARDS__HOST", "any"),
        ("SHARDWRIGHT_NEW_SHARDS__MANAGER_USER", "sw"),
        ("SHARDWRIGHT_NEW_SHARDS__MANAGER_PASSWORD", SHARD_PASSWORD),
    ];
    let cluster = Standalone::on(&[shard(&servers[0])], &new_shards);
    superuser_changes_objects_of_root(&cluster, &servers[0]).await;
    shard_add_names_the_lost_features(&cluster, &servers[1]).await;

    let mut c = cluster.connect().await;
    let ledger = [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO bank.t VALUES (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1)",
        "UPDATE bank.t SET v = v + 1",
    ];
    run(&mut c, &ledger).await;
    let (code, text) = cluster.try_ctl(&["reshard", "start", "--drain", "s2", "--auto"]);
    assert_eq!(code, 0, "{text}");
    let sum = c.query_first("SELECT SUM(v) FROM bank.t").await;
    assert_eq!(sum.unwrap(), Some(12));

    let (location, _) = cluster.back_up("logical").await;
    let password = secret_file(&dir, "password", SHARD_PASSWORD);
    let ports = servers.each_ref().map(|server| server.port);
    let (_, text) = restore(
        &location,
        &ports,
        &["--user", "sw", "--password-file", &password],
    );
    assert_mentions(
        &text,
        &["lacks SYSTEM_VARIABLES_ADMIN, BINLOG_ADMIN (for restores)"],
    );
}
