//! Raft messages between nodes: JSON over HTTP, and snapshot chunks as raw bytes after a JSON header.

use super::{Raft, TypeConfig};
use meta_client::BoxFuture;
use meta_client::http::{Http, HttpError};
use openraft::BasicNode;
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable,
};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The HTTP path of AppendEntries messages.
pub const APPEND: &str = "/raft/append";
/// The HTTP path of Vote messages.
pub(crate) const VOTE: &str = "/raft/vote";
/// The HTTP path of InstallSnapshot messages.
pub const SNAPSHOT: &str = "/raft/snapshot";

/// How long a request continues after Raft has given up on it. This bounds the requests in flight to a node.
const REQUEST_LIFETIME: Duration = Duration::from_secs(2);

/// Sends a Raft message to another node and returns its response. Implemented over HTTP, and simulated in
/// tests.
pub trait Transport: Send + Sync {
    /// Sends `body` to `path` on the node `to`, with the timeout `time`.
    fn send(
        &self,
        to: &str,
        path: &'static str,
        body: Vec<u8>,
        time: Duration,
    ) -> BoxFuture<Result<Vec<u8>, HttpError>>;
}

impl Transport for Http {
    fn send(
        &self,
        to: &str,
        path: &'static str,
        body: Vec<u8>,
        time: Duration,
    ) -> BoxFuture<Result<Vec<u8>, HttpError>> {
        let http = self.clone();
        let to = to.to_string();
        Box::pin(async move {
            // Raft drops this future after one heartbeat interval. If that closed the connection, no message
            // would ever arrive where a TLS handshake takes longer. Raft tolerates late messages.
            let at = to.clone();
            let request = tokio::spawn(async move {
                let response: Box<serde_json::value::RawValue> = http
                    .post_bytes(&to, path, body, time.max(REQUEST_LIFETIME))
                    .await?;
                Ok(response.get().as_bytes().to_vec())
            });
            let why = match tokio::time::timeout(time, request).await {
                Ok(Ok(response)) => return response,
                Ok(Err(e)) => e.to_string(),
                Err(e) => e.to_string(),
            };
            Err(HttpError::NoResponse { at, why })
        })
    }
}

type RpcFailure<E> = RPCError<u64, BasicNode, E>;

/// Creates the Raft client for each node.
#[derive(Clone)]
pub struct Network {
    /// `None` for an embedded node, which has no peers.
    pub transport: Option<Arc<dyn Transport>>,
}

/// The Raft client for one other node.
pub struct Peer {
    transport: Option<Arc<dyn Transport>>,
    id: u64,
    node: BasicNode,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        Peer {
            transport: self.transport.clone(),
            id,
            node: node.clone(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("an embedded node has no peers")]
struct NoPeers;

impl Peer {
    async fn call<R, E>(
        &self,
        path: &'static str,
        body: Vec<u8>,
        option: RPCOption,
    ) -> Result<R, RpcFailure<RaftError<u64, E>>>
    where
        R: DeserializeOwned,
        E: Error + DeserializeOwned,
    {
        let Some(transport) = &self.transport else {
            return Err(Unreachable::new(&NoPeers).into());
        };
        let sent = transport.send(&self.node.addr, path, body, option.hard_ttl());
        match sent.await {
            Ok(bytes) => match serde_json::from_slice::<Result<R, RaftError<u64, E>>>(&bytes) {
                Ok(Ok(r)) => Ok(r),
                Ok(Err(e)) => Err(RemoteError::new(self.id, e).into()),
                Err(e) => Err(NetworkError::new(&e).into()),
            },
            // `Unreachable` makes Raft back off before it retries this node.
            Err(e @ HttpError::NotSent { .. }) => Err(Unreachable::new(&e).into()),
            Err(e) => Err(NetworkError::new(&e).into()),
        }
    }
}

#[allow(clippy::result_large_err)] // openraft's type
fn json<T: Serialize, E: Error>(value: &T) -> Result<Vec<u8>, RpcFailure<E>> {
    serde_json::to_vec(value).map_err(|e| NetworkError::new(&e).into())
}

impl RaftNetwork<TypeConfig> for Peer {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcFailure<RaftError<u64>>> {
        self.call(APPEND, json(&rpc)?, option).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcFailure<RaftError<u64>>> {
        self.call(VOTE, json(&rpc)?, option).await
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RpcFailure<RaftError<u64, InstallSnapshotError>>>
    {
        self.call(SNAPSHOT, encode_chunk(rpc)?, option).await
    }
}

/// Encodes a snapshot chunk: the length of the JSON header, the header, and the raw data.
#[allow(clippy::result_large_err)] // openraft's type
fn encode_chunk<E: Error>(
    mut rpc: InstallSnapshotRequest<TypeConfig>,
) -> Result<Vec<u8>, RpcFailure<E>> {
    let data = std::mem::take(&mut rpc.data);
    let head = json(&rpc)?;
    let mut out = Vec::with_capacity(4 + head.len() + data.len());
    out.extend_from_slice(&(head.len() as u32).to_le_bytes());
    out.extend_from_slice(&head);
    out.extend_from_slice(&data);
    Ok(out)
}

fn decode_chunk(body: &[u8]) -> Option<InstallSnapshotRequest<TypeConfig>> {
    let (len, rest) = body.split_first_chunk::<4>()?;
    let (head, data) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    let mut rpc: InstallSnapshotRequest<TypeConfig> = serde_json::from_slice(head).ok()?;
    rpc.data = data.to_vec();
    Some(rpc)
}

/// Handles a Raft message from another node and returns the JSON response, or `None` if the message is
/// malformed.
pub async fn receive(raft: &Raft, path: &str, body: &[u8]) -> Option<serde_json::Result<Vec<u8>>> {
    Some(match path {
        APPEND => {
            let rpc = serde_json::from_slice(body).ok()?;
            serde_json::to_vec(&raft.append_entries(rpc).await)
        }
        VOTE => {
            let rpc = serde_json::from_slice(body).ok()?;
            serde_json::to_vec(&raft.vote(rpc).await)
        }
        SNAPSHOT => serde_json::to_vec(&raft.install_snapshot(decode_chunk(body)?).await),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn messages_arrive_although_a_handshake_outlasts_their_timeout() {
        const TIMEOUT: Duration = Duration::from_millis(200);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    tokio::time::sleep(TIMEOUT * 2).await;
                    while stream.read(&mut [0; 1024]).await.is_ok_and(|n| n > 0) {
                        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
                        let _ = stream.write_all(response).await;
                    }
                });
            }
        });
        let http = Http::new("token", None).unwrap();
        for _ in 0..100 {
            if Transport::send(&http, &to, APPEND, Vec::new(), TIMEOUT)
                .await
                .is_ok()
            {
                return;
            }
        }
        panic!("no message had a response");
    }
}
