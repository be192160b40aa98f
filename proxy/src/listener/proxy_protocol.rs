//! Reads the PROXY protocol header (versions 1 and 2) in which a load balancer passes on a client's address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// A load balancer sends the header as soon as it has connected.
const TIMEOUT: Duration = Duration::from_secs(5);
const V1_PREFIX: &[u8] = b"PROXY ";
/// Maximum length of a version 1 header, by the specification.
const V1_BYTES_MAX: usize = 107;
const V2_SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// Maximum length of the addresses and extensions of a version 2 header.
const V2_BYTES_MAX: usize = 4096;

/// Why a connection from a trusted network has no usable header.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum HeaderError {
    /// The peer closed the connection, as a TCP health check does.
    #[error("the connection was closed")]
    Closed,
    #[error(
        "connections from proxy.proxy_protocol_networks must begin with a PROXY protocol header; connect \
         through the load balancer, and enable the protocol there"
    )]
    Missing,
    #[error("the PROXY protocol header is malformed or too long; check the load balancer")]
    Malformed,
}

impl From<std::io::Error> for HeaderError {
    fn from(_: std::io::Error) -> Self {
        Self::Closed
    }
}

/// The client's address; `None` if the load balancer connects on its own behalf.
type Source = Result<Option<SocketAddr>, HeaderError>;

/// Reads the header from the load balancer at `peer`, and no byte more. Returns the client's address. The
/// wait is at most `limit`.
pub(super) async fn client_address(
    stream: &mut (impl AsyncRead + Unpin),
    peer: SocketAddr,
    limit: Duration,
) -> Result<SocketAddr, HeaderError> {
    let source = tokio::time::timeout(limit.min(TIMEOUT), read_header(stream)).await;
    let source = source.map_err(|_| HeaderError::Missing)??;
    let source = source.map(|s| SocketAddr::new(s.ip().to_canonical(), s.port()));
    // A client on the load balancer's host must not pass for one on this host.
    let is_foreign_loopback = |s: &SocketAddr| s.ip().is_loopback() && !peer.ip().is_loopback();
    Ok(source.filter(|s| !is_foreign_loopback(s)).unwrap_or(peer))
}

async fn read_header(stream: &mut (impl AsyncRead + Unpin)) -> Source {
    let mut start = [0; V2_SIGNATURE.len()];
    stream.read_exact(&mut start).await?;
    if start == *V2_SIGNATURE {
        let command = stream.read_u8().await?;
        let family = stream.read_u8().await?;
        let len = usize::from(stream.read_u16().await?);
        if len > V2_BYTES_MAX {
            return Err(HeaderError::Malformed);
        }
        let mut body = vec![0; len];
        stream.read_exact(&mut body).await?;
        return parse_v2(command, family, &body);
    }
    let mut line = start.to_vec();
    if !line.starts_with(V1_PREFIX) {
        return Err(HeaderError::Missing);
    }
    while !line.ends_with(b"\r\n") {
        if line.len() == V1_BYTES_MAX {
            return Err(HeaderError::Malformed);
        }
        line.push(stream.read_u8().await?);
    }
    parse_v1(&String::from_utf8_lossy(&line))
}

fn parse_v1(line: &str) -> Source {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    match words[..] {
        [_, "UNKNOWN", ..] => Ok(None),
        [_, "TCP4" | "TCP6", ip, _, port, _] => match (ip.parse(), port.parse()) {
            (Ok(ip), Ok(port)) => Ok(Some(SocketAddr::new(ip, port))),
            _ => Err(HeaderError::Malformed),
        },
        _ => Err(HeaderError::Malformed),
    }
}

fn parse_v2(command: u8, family: u8, body: &[u8]) -> Source {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;
    let source = match (command, family) {
        (PROXY, TCP4) => source_v2::<4>(body),
        (PROXY, TCP6) => source_v2::<16>(body),
        (LOCAL | PROXY, _) => return Ok(None),
        _ => None,
    };
    source.map(Some).ok_or(HeaderError::Malformed)
}

/// Extracts the source from two addresses of `N` bytes and their two ports.
fn source_v2<const N: usize>(body: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let ip = IpAddr::from(*body.first_chunk::<N>()?);
    let [high, low, ..] = *body.get(2 * N..)?.first_chunk::<4>()?;
    Some(SocketAddr::new(ip, u16::from_be_bytes([high, low])))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BALANCER: &str = "10.0.0.9:4000";

    async fn read(header: &[u8]) -> Result<String, HeaderError> {
        let bytes = [header, b"next"].concat();
        let mut stream = &bytes[..];
        let client = client_address(&mut stream, BALANCER.parse().unwrap(), TIMEOUT).await?;
        assert_eq!(stream, b"next");
        Ok(client.to_string())
    }

    fn v2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let len = (body.len() as u16).to_be_bytes();
        [&V2_SIGNATURE[..], &[command, family], &len, body].concat()
    }

    #[tokio::test]
    async fn headers_give_the_client_address() {
        let with_extension = [192, 0, 2, 7, 10, 0, 0, 1, 1, 2, 12, 234, 4, 0, 1, 0];
        let ipv6 = [&[0x20; 16][..], &[0; 16], &[0, 5, 0, 6]].concat();
        for (header, client) in [
            (
                &b"PROXY TCP4 192.0.2.7 10.0.0.1 258 3306\r\n"[..],
                "192.0.2.7:258",
            ),
            (b"PROXY TCP6 2001:db8::7 ::1 5 3306\r\n", "[2001:db8::7]:5"),
            (b"PROXY TCP6 ::ffff:192.0.2.7 ::1 5 3306\r\n", "192.0.2.7:5"),
            (b"PROXY TCP4 127.0.0.1 127.0.0.1 5 3306\r\n", BALANCER),
            (b"PROXY UNKNOWN\r\n", BALANCER),
            (&v2(0x21, 0x11, &with_extension), "192.0.2.7:258"),
            (
                &v2(0x21, 0x21, &ipv6),
                "[2020:2020:2020:2020:2020:2020:2020:2020]:5",
            ),
            (&v2(0x20, 0x11, &with_extension), BALANCER),
        ] {
            assert_eq!(read(header).await.as_deref(), Ok(client));
        }
    }

    #[tokio::test]
    async fn bad_headers_are_refused() {
        for header in [
            &b"PROXY TCP4 192.0.2.7 10.0.0.1 65536 3306\r\n"[..],
            b"PROXY TCP4 192.0.2.7\r\n",
            &[V1_PREFIX, &[b'x'; V1_BYTES_MAX]].concat(),
            &v2(0x21, 0x11, &[0; 11]),
            &v2(0x31, 0x11, &[0; 12]),
            &v2(0x21, 0x11, &[0; V2_BYTES_MAX + 1]),
        ] {
            assert_eq!(read(header).await, Err(HeaderError::Malformed));
        }
        assert_eq!(read(b"GET / HTTP/1.1\r\n").await, Err(HeaderError::Missing));
        assert_eq!(read(b"").await, Err(HeaderError::Closed));
    }
}
