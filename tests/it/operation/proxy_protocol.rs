//! The PROXY protocol: a trusted load balancer passes on the client's address, and nobody else can.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{connect_as, plain};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Row};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket};

const V1: &[u8] = b"PROXY TCP4 192.0.2.7 10.0.0.1 258 3306\r\n";
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x08\x0a\0\0\x01\x01\x03\x0c\xea";

/// Relays one connection to `port`, from the address `from`, after sending `header`. Returns its own port.
async fn balancer(port: u16, from: [u8; 4], header: &'static [u8]) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let own = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let mut proxy = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
        proxy.write_all(header).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut proxy).await;
    });
    own
}

/// Logs in and returns the session's address in the process list.
async fn host_at(port: u16) -> String {
    let mut c = connect_as(port, "native", PASSWORD).await;
    let rows: Vec<Row> = c.query("SHOW PROCESSLIST").await.unwrap();
    let own = rows.iter().find(|row| row.get("Id") == Some(c.id()));
    own.unwrap().get("Host").unwrap()
}

#[tokio::test]
async fn only_trusted_networks_set_the_client_address() {
    let networks = [(
        "SHARDWRIGHT_PROXY__PROXY_PROTOCOL_NETWORKS",
        "['127.0.0.0/31', '::1']",
    )];
    let proxy =
        ProxyProcess::start_with_env("balanced", &servers_of(plain(), 1), &users(), &networks);
    let port = proxy.port;
    let trusted = [127, 0, 0, 1];
    let other = [127, 0, 0, 2];
    let mut silent = Raw::connect(port);
    assert_eq!(
        host_at(balancer(port, trusted, V1).await).await,
        "192.0.2.7:258"
    );
    assert_eq!(
        host_at(balancer(port, trusted, V2).await).await,
        "192.0.2.8:259"
    );
    assert!(
        host_at(balancer(port, other, b"").await)
            .await
            .starts_with("127.0.0.2:")
    );

    let forged = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(balancer(port, other, V1).await)
        .user(Some("native"))
        .pass(Some(PASSWORD));
    assert!(Conn::new(forged).await.is_err());

    let mut malformed = Raw::connect(port);
    malformed.send_bytes(b"PROXY TCP4 nonsense\r\n");
    assert_eq!((malformed.error(), silent.error()), (1043, 1043));
}
