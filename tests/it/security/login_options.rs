//! Host parts, roles and the options of CREATE USER.

use crate::harness::cluster::{connect_as, error_of};
use crate::operation::shardctl::{ctl_cluster, ctl_ok};
use crate::schema_change::stored_objects::run;
use crate::security::users::{column, databases, log_in};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn the_most_specific_host_decides_the_password_and_the_privileges() {
    let mut root = databases(&["h_near", "h_far"]).await;
    let accounts = [
        "CREATE USER hosted IDENTIFIED BY 'far', hosted@'127.0.0.0/8' IDENTIFIED BY 'near'",
        "CREATE USER remote@'10.%' IDENTIFIED BY 'p'",
        "GRANT ALL ON h_near.* TO hosted@'127.0.0.0/8', remote@'10.%'",
        "GRANT SELECT ON h_far.* TO hosted",
    ];
    run(&mut root, &accounts).await;
    assert_eq!(log_in("remote", "p", "h_near").await.err(), Some(1045));
    assert_eq!(log_in("hosted", "far", "h_far").await.err(), Some(1045));
    let mut c = log_in("hosted", "near", "h_near").await.unwrap();
    assert_eq!(
        column(&mut c, "SELECT CURRENT_USER()", 0).await,
        ["hosted@127.0.0.0/8"]
    );
    assert_eq!(error_of(&mut c, "SELECT * FROM h_far.s").await.0, 1142);
    run(
        &mut c,
        &["CREATE VIEW w AS SELECT * FROM s", "SELECT * FROM w"],
    )
    .await;
    run(
        &mut root,
        &["RENAME USER hosted@'127.0.0.0/8' TO hosted@'10.0.0.0/8'"],
    )
    .await;
    log_in("hosted", "far", "h_far").await.unwrap();
}

#[tokio::test]
async fn locked_blocked_expired_and_unencrypted_logins_are_refused() {
    let mut root = databases(&["lo_shop"]).await;
    let create =
        "CREATE USER guarded IDENTIFIED BY 'p' FAILED_LOGIN_ATTEMPTS 2 PASSWORD_LOCK_TIME 1";
    run(
        &mut root,
        &[
            create,
            "GRANT SELECT ON lo_shop.s TO guarded",
            "CREATE USER keyless",
        ],
    )
    .await;
    assert_eq!(log_in("keyless", "", "lo_shop").await.err(), Some(1045));
    for (option, password, refusal) in [
        ("", "wrong", Some(1045)),
        ("", "p", None),
        ("", "wrong", Some(1045)),
        ("", "wrong", Some(3955)),
        ("", "p", Some(3955)),
        ("ACCOUNT LOCK", "p", Some(3955)),
        ("ACCOUNT UNLOCK", "p", None),
        ("ACCOUNT LOCK", "p", Some(4151)),
        ("REQUIRE SSL ACCOUNT UNLOCK", "p", Some(1045)),
        ("REQUIRE NONE PASSWORD EXPIRE INTERVAL 90 DAY", "p", None),
    ] {
        if !option.is_empty() {
            run(&mut root, &[&format!("ALTER USER guarded {option}")]).await;
        }
        assert_eq!(
            log_in("guarded", password, "lo_shop").await.err(),
            refusal,
            "{option} {password}"
        );
    }
    assert!(ctl_ok(ctl_cluster(), &["audit", "--limit", "1000"]).contains("blocked user guarded"));
    run(&mut root, &["ALTER USER guarded PASSWORD EXPIRE"]).await;
    let mut raw = std::process::Command::new("mariadb");
    raw.args([
        "--no-defaults",
        "-h127.0.0.1",
        "-uguarded",
        "-pp",
        "-N",
        "--force",
        "--connect-expired-password",
    ]);
    let script = std::env::temp_dir().join(format!("expired-{}.sql", std::process::id()));
    std::fs::write(
        &script,
        "SELECT 'before';\nSET PASSWORD = PASSWORD('q');\nSELECT 'after';\n",
    )
    .unwrap();
    raw.arg(format!("-P{}", ctl_cluster().port))
        .stdin(std::fs::File::open(&script).unwrap());
    std::fs::remove_file(script).unwrap();
    let output = raw.output().unwrap();
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(
        err.contains("ERROR 1820") && out.lines().any(|l| l == "after"),
        "{out} {err}"
    );
}

#[tokio::test]
async fn default_roles_are_active_at_login_and_routine_grants_end_with_the_routine() {
    let mut root = databases(&["ro_shop"]).await;
    let procedure = "CREATE PROCEDURE ro_shop.p() SELECT COUNT(*) FROM ro_shop.s";
    let accounts = [
        procedure,
        "CREATE ROLE ro_caller, ro_team",
        "GRANT EXECUTE ON PROCEDURE ro_shop.p TO ro_caller",
        "GRANT ro_caller TO ro_team",
        "CREATE USER ro_user IDENTIFIED BY 'p' DEFAULT ROLE ro_team",
    ];
    run(&mut root, &accounts).await;
    assert_eq!(
        error_of(&mut root, "GRANT ro_team TO ro_caller").await.0,
        1396
    );
    assert_eq!(log_in("ro_team", "", "ro_shop").await.err(), Some(1045));
    let mut c = connect_as(ctl_cluster().port, "ro_user", "p").await;
    assert_eq!(
        column(&mut c, "SELECT CURRENT_ROLE()", 0).await,
        ["ro_team"]
    );
    c.query_drop("CALL ro_shop.p()").await.unwrap();
    assert_eq!(error_of(&mut c, "SET ROLE ro_caller").await.0, 1959);
    let listed = "SELECT Proc_priv FROM mysql.procs_priv WHERE User = 'ro_caller'";
    assert_eq!(column(&mut root, listed, 0).await, ["Execute"]);
    run(&mut root, &["DROP PROCEDURE ro_shop.p", procedure]).await;
    assert_eq!(error_of(&mut c, "CALL ro_shop.p()").await.0, 1370);
    run(&mut root, &[accounts[2]]).await;
    c.query_drop("CALL ro_shop.p()").await.unwrap();
}

#[tokio::test]
async fn database_import_brings_users_along() {
    let ctl = ctl_cluster();
    let mut root = crate::harness::cluster::connect(ctl.port).await;
    run(&mut root, &["CREATE DATABASE adopted DEFAULT SHARD s1"]).await;
    let old = [
        "CREATE TABLE adopted.t (id INT PRIMARY KEY)",
        "CREATE USER veteran@'127.%' IDENTIFIED BY 'old', bystander IDENTIFIED BY 'old'",
        "CREATE ROLE veterans",
        "GRANT SELECT ON adopted.t TO veterans",
        "GRANT veterans TO veteran@'127.%'",
        "SET DEFAULT ROLE veterans FOR veteran@'127.%'",
        "CREATE USER certified IDENTIFIED BY 'old' REQUIRE X509",
        "GRANT SELECT ON adopted.* TO certified",
        "CREATE USER patterned IDENTIFIED BY 'old', global_reader IDENTIFIED BY 'old'",
        "GRANT SELECT ON `adop%`.* TO patterned",
        "GRANT SELECT ON *.* TO global_reader",
        "CREATE USER narrowed IDENTIFIED BY 'old'",
        "GRANT ALL ON `adopte_`.* TO narrowed",
        "GRANT SELECT ON adopted.* TO narrowed",
    ];
    run(
        &mut crate::harness::cluster::connect(ctl.shard_port).await,
        &old,
    )
    .await;
    let notes = ctl_ok(
        ctl,
        &["database", "import", "adopted", "--from", "s1", "--users"],
    );
    for (user, outcome, reason) in [
        ("veterans", ": imported", "in adopted"),
        ("certified", ": NOT imported", "client certificates"),
        ("patterned", ": imported", "`adop%`.*"),
        ("global_reader", ": imported", "limited to adopted"),
    ] {
        let lines = Vec::from_iter(notes.lines().filter(|line| line.contains(user)));
        assert!(
            matches!(lines[..], [line] if line.contains(outcome) && line.contains(reason)),
            "{user}: {notes}"
        );
    }
    assert!(!notes.contains("bystander"), "{notes}");
    for reader in ["veteran", "narrowed"] {
        let mut c = log_in(reader, "old", "adopted").await.expect(&notes);
        c.query_drop("SELECT * FROM t").await.unwrap();
        assert_eq!(error_of(&mut c, "INSERT INTO t VALUES (1)").await.0, 1142);
    }
    assert_eq!(
        log_in("bystander", "old", "adopted").await.err(),
        Some(1045)
    );
}
