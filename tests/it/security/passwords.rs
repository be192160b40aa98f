//! MySQL's password hashes, and two passwords during a rotation.

use crate::harness::cluster::{connect, error_of, shared};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, SslOpts};

/// The hash of "secret" as MySQL 8.4 printed it. The salt has control characters.
const HASH: &str = "0x244124303035240E650632377A64513E3E53701F0E0E315A5B024B79724A774957374A514234343444\
    6E504D662F79386C754A736874595A44363271712F326E52334B363233";

/// Returns the options with which another user logs in where `session` did.
pub fn login_beside(session: &Conn, user: &str, password: &str) -> OptsBuilder {
    let options = OptsBuilder::from_opts(session.opts().clone());
    options
        .user(Some(user))
        .pass(Some(password))
        .db_name(None::<String>)
}

/// Returns which of three passwords are accepted. A second login takes the fast path.
async fn accepted(root: &Conn, user: &str, tls: Option<SslOpts>) -> Vec<&'static str> {
    let mut out = Vec::new();
    for password in ["secret", "second", "third"] {
        let options = login_beside(root, user, password).ssl_opts(tls.clone());
        let is_accepted = Conn::new(options.clone()).await.is_ok();
        assert_eq!(Conn::new(options).await.is_ok(), is_accepted, "{password}");
        out.extend(is_accepted.then_some(password));
    }
    out
}

async fn check_rotation(root: &mut Conn, user: &str, tls: Option<SslOpts>) {
    let create = format!("CREATE USER ? IDENTIFIED WITH 'caching_sha2_password' AS {HASH}");
    for (sql, expected) in [
        (create.as_str(), &["secret"][..]),
        (
            "ALTER USER ? IDENTIFIED BY 'second' RETAIN CURRENT PASSWORD",
            &["secret", "second"][..],
        ),
        (
            "ALTER USER ? IDENTIFIED BY 'third'",
            &["secret", "third"][..],
        ),
        (
            "SET PASSWORD FOR ? = 'second' RETAIN CURRENT PASSWORD",
            &["second", "third"][..],
        ),
        ("ALTER USER ? DISCARD OLD PASSWORD", &["second"][..]),
        (
            "SET PASSWORD FOR ? = 'third' RETAIN CURRENT PASSWORD",
            &["second", "third"][..],
        ),
        ("ALTER USER ? IDENTIFIED BY ''", &[][..]),
        ("ALTER USER ? IDENTIFIED BY 'second'", &["second"][..]),
    ] {
        run(root, &[&sql.replace('?', user)]).await;
        assert_eq!(accepted(root, user, tls.clone()).await, expected, "{sql}");
    }
    let mut own = Conn::new(login_beside(root, user, "second")).await.unwrap();
    let retain = "SET PASSWORD = 'third' RETAIN CURRENT PASSWORD";
    assert_eq!(error_of(&mut own, retain).await.0, 1227);
    // Hashing would fail on the length, so the privileges come first.
    let other = format!("CREATE USER other IDENTIFIED BY '{}'", "x".repeat(2_000));
    assert_eq!(error_of(&mut own, &other).await.0, 1227);
    let shown: Vec<String> = own.query("SHOW CREATE USER CURRENT_USER").await.unwrap();
    assert!(
        !shown[0].contains("0x") && !shown[0].contains('*'),
        "{shown:?}"
    );
}

async fn copy_user(from: &mut Conn, to: &mut Conn, user: &str) {
    // SHA-256 crypt treats passwords that are longer than a digest differently.
    let password = "pässword".repeat(9);
    run(
        from,
        &[&format!("CREATE USER {user} IDENTIFIED BY '{password}'")],
    )
    .await;
    let shown: Vec<String> = from
        .query(format!("SHOW CREATE USER {user}"))
        .await
        .unwrap();
    run(to, &[&shown[0]]).await;
    Conn::new(login_beside(to, user, &password))
        .await
        .expect(user);
}

/// Checks that a proxy rotates passwords as a MySQL server does, and that each accepts the other's hashes.
pub async fn check_with_mysql(mut proxy: Conn, mut server: Conn) {
    check_rotation(&mut server, "rotating", None).await;
    check_rotation(&mut proxy, "rotating", None).await;
    copy_user(&mut server, &mut proxy, "arriving").await;
    copy_user(&mut proxy, &mut server, "leaving").await;
}

#[tokio::test]
async fn a_copied_hash_is_rotated_with_and_without_tls() {
    let mut root = connect(shared().port).await;
    check_rotation(&mut root, "rotating", None).await;
    let tls = SslOpts::default().with_danger_accept_invalid_certs(true);
    check_rotation(&mut root, "rotating_tls", Some(tls)).await;
}
