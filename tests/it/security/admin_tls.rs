//! The admin port over TLS, as remote clients reach it.

use crate::harness::cluster::xa_cluster;
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::temp_dir::{TestDir, secret_file};
use rustls::{ClientConnection, StreamOwned};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

const TOKEN: &str = "a-token-that-travels-by-tls-alone";

/// Sends a raw request over TLS and returns the response.
fn send(port: u16, ca: &Path, request: &str) -> String {
    let config = tls::client_config(ca).unwrap();
    let client = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut stream = StreamOwned::new(client, stream);
    stream.write_all(request.as_bytes()).unwrap();
    let mut out = Vec::new();
    stream.read_to_end(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn admin_port_serves_tls_to_shardctl_and_browsers() {
    let dir = TestDir::new("admin-tls");
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
    let cert = secret_file(&dir, "cert.pem", &made.cert.pem());
    let key = secret_file(&dir, "key.pem", &made.signing_key.serialize_pem());
    let token = secret_file(&dir, "token", TOKEN);
    let settings = [
        ("SHARDWRIGHT_ADMIN__TLS_CERT", cert.as_str()),
        ("SHARDWRIGHT_ADMIN__TLS_KEY", &key),
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", &token),
    ];
    let servers = servers_of(xa_cluster(), 2);
    let proxy = ProxyProcess::start_with_env(
        "admin-tls",
        &servers,
        &crate::security::logins::users(),
        &settings,
    );
    let shardctl = |endpoint: &str, more: &[&str]| {
        let mut shardctl = Command::new(crate::harness::binaries::shardctl());
        let shardctl = shardctl.args(["--token-file", &token, "--endpoint", endpoint]);
        let out = shardctl.args(more).args(["shard", "list"]).output();
        let out = out.unwrap();
        let text = [out.stdout, out.stderr].concat();
        (out.status.code(), String::from_utf8(text).unwrap())
    };
    let ca = ["--tls-ca", cert.as_str()];
    for at in ["", "https://"] {
        let (code, text) = shardctl(&format!("{at}localhost:{}", proxy.admin), &ca);
        assert!(code == Some(0) && text.contains("s2"), "{text}");
    }
    for (endpoint, why) in [
        (format!("https://localhost:{}", proxy.admin), "--tls-ca"),
        ("192.0.2.1:8080".to_string(), "unencrypted"),
        (format!("localhost:{}", proxy.admin), "uses TLS"),
    ] {
        let (code, text) = shardctl(&endpoint, &[]);
        assert!(code != Some(0) && text.contains(why), "{endpoint}: {text}");
    }
    let fields = format!("token={TOKEN}");
    let login = format!(
        "POST /login HTTP/1.1\r\nHost: localhost\r\nOrigin: https://localhost\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{fields}",
        fields.len()
    );
    let response = send(proxy.admin, Path::new(&cert), &login);
    assert!(
        response.starts_with("HTTP/1.1 303") && response.contains("; Secure"),
        "{response}"
    );
}
