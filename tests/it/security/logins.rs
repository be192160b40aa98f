//! Password authentication: each plugin and exchange, tested with raw packets and with every driver.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, xa_cluster};
use crate::harness::configured::{ProxyProcess, Server, servers_of, verifiers};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, SslOpts};
use wire::auth::{native_scramble, rsa_encrypt_password, sha2_scramble};
use wire::caps::*;
use wire::handshake::*;

/// Password of all test users.
pub const PASSWORD: &str = "s3cret! word";

/// Returns the configuration of three users: `both` has both plugins, `native` and `sha2` one each.
pub fn users() -> String {
    let [native, sha2] = verifiers(PASSWORD);
    let user =
        |name: &str, list: &[&str]| format!("[[users]]\nname = \"{name}\"\npassword = {list:?}\n");
    [
        user("both", &[&native, &sha2]),
        user("native", &[&native]),
        user("sha2", &[&sha2]),
    ]
    .concat()
}

/// Starts a proxy for one test. A static one would outlive the tests.
fn proxy() -> ProxyProcess {
    ProxyProcess::start("logins", &servers_of(xa_cluster(), 2), &users())
}

/// Logs in and runs a query, or returns the error code.
pub async fn log_in(port: u16, user: &str, password: &str, tls: bool) -> Result<(), u16> {
    let ssl = SslOpts::default().with_danger_accept_invalid_certs(true);
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(port)
        .user(Some(user))
        .pass(Some(password))
        .ssl_opts(tls.then_some(ssl.with_danger_skip_domain_validation(true)))
        .prefer_socket(false);
    match Conn::new(opts).await {
        Ok(mut c) => {
            let one: Option<u8> = c.query_first("SELECT 1").await.unwrap();
            assert_eq!(one, Some(1));
            Ok(())
        }
        Err(mysql_async::Error::Server(e)) => Err(e.code),
        Err(e) => panic!("{e}"),
    }
}

#[tokio::test]
async fn each_user_logs_in_only_with_the_correct_password() {
    let server = proxy();
    let port = server.port;
    for tls in [false, true] {
        for user in ["both", "native", "sha2"] {
            assert_eq!(log_in(port, user, PASSWORD, tls).await, Ok(()), "{user}");
            assert_eq!(log_in(port, user, "wrong", tls).await, Err(1045), "{user}");
            assert_eq!(log_in(port, user, "", tls).await, Err(1045), "{user}");
        }
        assert_eq!(log_in(port, "nobody", PASSWORD, tls).await, Err(1045));
        assert_eq!(log_in(port, "nobody", "", tls).await, Err(1045));
    }
}

/// Sends the handshake response of a client with one plugin. `auth` is computed from the greeting's nonce.
fn respond(raw: &mut Raw, user: &str, plugin: &str, auth: Vec<u8>) {
    let response = HandshakeResponse {
        capabilities: CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION,
        user: user.into(),
        auth,
        plugin: Some(plugin.into()),
        ..Default::default()
    };
    let mut out = Vec::new();
    response.encode(&mut out);
    raw.send(1, &out);
}

/// Returns true once a wrong guess is refused with error 3955. Hangs up when asked for the password itself.
fn is_guess_blocked(port: u16, user: &str, plugin: &str) -> bool {
    let mut raw = Raw::connect(port);
    raw.read().unwrap();
    respond(
        &mut raw,
        user,
        plugin,
        vec![7; if plugin == NATIVE { 20 } else { 32 }],
    );
    raw.read().unwrap().starts_with(&[0xff, 0x73, 0x0f])
}

#[tokio::test]
async fn guessing_the_password_of_a_configured_user_is_blocked() {
    let server = proxy();
    for (user, plugin) in [("native", NATIVE), ("sha2", CACHING_SHA2)] {
        assert_eq!(log_in(server.port, user, PASSWORD, true).await, Ok(()));
        assert!(
            (0..30).any(|_| is_guess_blocked(server.port, user, plugin)),
            "{user}"
        );
        assert_eq!(log_in(server.port, user, PASSWORD, true).await, Err(3955));
    }
    assert_eq!(log_in(server.port, "both", PASSWORD, true).await, Ok(()));
}

#[test]
fn full_authentication_over_rsa_then_the_fast_path() {
    let server = proxy();
    for full in [true, false] {
        let mut raw = Raw::connect(server.port);
        let greeting = Greeting::decode(&raw.read().unwrap()).unwrap();
        let scramble = sha2_scramble(PASSWORD.as_bytes(), &greeting.nonce);
        respond(&mut raw, "sha2", CACHING_SHA2, scramble);
        let response = raw.read().unwrap();
        if full {
            assert_eq!(
                response,
                [1, 4],
                "the first login needs full authentication"
            );
            raw.send(3, &[2]);
            let key = raw.read().unwrap();
            let pem = String::from_utf8(key[1..].to_vec()).unwrap();
            let der = pem_bytes(&pem);
            let sent = rsa_encrypt_password(&der, PASSWORD.as_bytes(), &greeting.nonce).unwrap();
            raw.send(5, &sent);
        } else {
            assert_eq!(response, [1, 3], "the second login uses the fast path");
        }
        assert_eq!(raw.read().unwrap()[0], 0);
    }
}

fn pem_bytes(pem: &str) -> Vec<u8> {
    use base64::Engine;
    let text: String = pem.lines().filter(|l| !l.starts_with('-')).collect();
    base64::engine::general_purpose::STANDARD
        .decode(text)
        .unwrap()
}

#[test]
fn cleartext_password_without_tls_is_refused() {
    let server = proxy();
    let mut raw = Raw::connect(server.port);
    let greeting = Greeting::decode(&raw.read().unwrap()).unwrap();
    let scramble = sha2_scramble(PASSWORD.as_bytes(), &greeting.nonce);
    respond(&mut raw, "sha2", CACHING_SHA2, scramble);
    assert_eq!(raw.read().unwrap(), [1, 4]);
    raw.send(3, format!("{PASSWORD}\0").as_bytes());
    assert_eq!(raw.error(), 2061);
}

#[test]
fn client_without_the_default_plugin_gets_an_auth_switch() {
    let server = proxy();
    let mut raw = Raw::connect(server.port);
    Greeting::decode(&raw.read().unwrap()).unwrap();
    // Like the MySQL 9 client, which lacks mysql_native_password and sends no auth data yet.
    respond(&mut raw, "both", CACHING_SHA2, Vec::new());
    let switch = AuthSwitch::decode(&raw.read().unwrap()).unwrap();
    assert_eq!(switch.plugin, CACHING_SHA2);
}

#[test]
fn unknown_users_get_the_same_exchange_as_known_ones() {
    let server = proxy();
    for (plugin, scramble) in [
        (NATIVE, native_scramble as fn(&[u8], &[u8]) -> Vec<u8>),
        (CACHING_SHA2, sha2_scramble),
    ] {
        let mut raw = Raw::connect(server.port);
        let greeting = Greeting::decode(&raw.read().unwrap()).unwrap();
        respond(
            &mut raw,
            "nobody",
            plugin,
            scramble(b"guess", &greeting.nonce),
        );
        if plugin == CACHING_SHA2 {
            assert_eq!(raw.read().unwrap(), [1, 4]);
            raw.send(3, &[2]);
            assert_eq!(raw.read().unwrap()[0], 1);
            raw.send(5, &[7; 256]);
        }
        assert_eq!(raw.error(), 1045, "{plugin}");
    }
}

/// Every driver runs its scenario as a user with only a caching_sha2 password. Connector/J is the exception:
/// it treats MariaDB 10's "5.5.5-" greeting as a server too old for that plugin.
#[test]
fn drivers_log_in_with_passwords() {
    let servers = Cluster::start("drivers", 2, &[]);
    let shards: Vec<Server> = servers_of(&servers, 2);
    let server = ProxyProcess::start("drivers-proxy", &shards, &users());
    for driver in crate::client_protocol::clients::DRIVERS {
        let user = if driver.name == "java" {
            "both"
        } else {
            "sha2"
        };
        crate::client_protocol::clients::run(driver, server.port, user, PASSWORD);
    }
}

#[test]
fn mariadb_client_logs_in_without_tls_when_it_starts_with_caching_sha2() {
    let proxy = proxy();
    let mut client = std::process::Command::new("mariadb");
    client.args([
        "--no-defaults",
        "-h127.0.0.1",
        "-uboth",
        "--default-auth=caching_sha2_password",
    ]);
    client.args([format!("-P{}", proxy.port), format!("-p{PASSWORD}")]);
    let output = client.args(["-e", "DO 1"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
