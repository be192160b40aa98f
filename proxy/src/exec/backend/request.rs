//! Requests to a shard: a text query, or a prepared statement with its parameters.

use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::session::long_data::LongData;
use catalog::ShardId;
use errors::number::ER_LOCK_DEADLOCK;
use futures_util::future::join_all;
use shard::prepared::ONCE;
use shard::{ServerConn, ShardError};
use std::rc::Rc;
use wire::command::execute::Execution;
use wire::reply::ErrPacket;

/// A request to a shard.
#[derive(Debug, Clone)]
pub(crate) enum Request {
    /// COM_QUERY.
    Query(Rc<[u8]>),
    /// COM_STMT_EXECUTE.
    Execute(Rc<Execute>),
    /// COM_STMT_BULK_EXECUTE.
    Bulk(Rc<Bulk>),
}

/// Many executions of a prepared statement in one command.
#[derive(Debug)]
pub(crate) struct Bulk {
    /// The worker's statement cache key for the text.
    pub key: u64,
    /// The text, for connections that have not prepared it yet.
    pub text: Rc<[u8]>,
    /// Parameter types, two bytes each.
    pub types: Vec<u8>,
    /// The encoded parameter rows, concatenated.
    pub rows: Vec<u8>,
}

/// An execution of a prepared statement.
#[derive(Debug)]
pub(crate) struct Execute {
    /// The worker's statement cache key for the text.
    pub key: u64,
    /// The text, for connections that have not prepared it yet.
    pub text: Rc<[u8]>,
    /// Cursor flags.
    pub flags: u8,
    /// Null bitmap of the parameters.
    pub nulls: Vec<u8>,
    /// Parameter types, two bytes each.
    pub types: Vec<u8>,
    pub values: Vec<u8>,
    /// Parameters sent with `COM_STMT_SEND_LONG_DATA`.
    pub long: LongData,
}

impl Request {
    /// Returns true for the execution of a prepared statement.
    pub(crate) fn is_prepared(&self) -> bool {
        !matches!(self, Request::Query(_))
    }

    /// Queues the request on a connection, after the statements planned there. The inner error is a failed
    /// prepare, meant for the client.
    pub(crate) async fn queue(
        &self,
        conn: &mut ServerConn,
    ) -> Result<Result<(), ErrPacket>, ShardError> {
        match self {
            Request::Query(text) => conn.query(text).await?,
            Request::Bulk(b) => {
                let id = match conn.statement(b.key, &b.text).await? {
                    Ok(id) => id,
                    Err(err) => return Ok(Err(err)),
                };
                conn.bulk_execute(id, &b.types, &b.rows).await?;
            }
            Request::Execute(e) => {
                let id = match conn.statement(e.key, &e.text).await? {
                    Ok(id) => id,
                    Err(err) => return Ok(Err(err)),
                };
                let execution = Execution {
                    id,
                    flags: e.flags,
                    nulls: &e.nulls,
                    types: &e.types,
                    values: &e.values,
                };
                conn.execute(&execution, &e.long).await?;
            }
        }
        Ok(Ok(()))
    }
}

/// Prepares the requests in parallel on the acquired branches that have not cached them. Returns the error of
/// a failed prepare, meant for the client.
pub(crate) async fn prepare_each(
    branches: &mut Branches,
    requests: &[(ShardId, Request)],
) -> Result<Option<ErrPacket>, ExecError> {
    let preparing = branches.iter_mut().filter_map(|branch| {
        let (_, request) = requests.iter().find(|(shard, _)| *shard == branch.shard)?;
        let conn = branch.idle_conn().ok()?;
        let (key, text) = match request {
            Request::Query(_) => return None,
            Request::Execute(execute) => (execute.key, &execute.text),
            Request::Bulk(bulk) => (bulk.key, &bulk.text),
        };
        if key == ONCE {
            return None;
        }
        Some(conn.statement(key, text))
    });
    let results = join_all(preparing).await;
    let mut failed = None;
    for result in results {
        match result {
            // Another error must not hide that the transaction was rolled back.
            Ok(Err(err)) if err.code == ER_LOCK_DEADLOCK => {
                branches.rollback_all().await;
                return Err(ExecError::Server(err));
            }
            Ok(prepared) => failed = failed.or(prepared.err()),
            Err(error) => return Err(branches.abort(error).await),
        }
    }
    Ok(failed)
}
