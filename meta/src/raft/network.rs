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
        let (http, to) = (self.clone(), to.to_string());
        Box::pin(async move {
            let response: Box<serde_json::value::RawValue> =
                http.post_bytes(&to, path, body, time).await?;
            Ok(response.get().as_bytes().to_vec())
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
