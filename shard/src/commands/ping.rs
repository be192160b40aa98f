//! COM_PING.

use crate::conn::ServerConn;
use crate::error::ShardError;
use wire::framer::Expect;

impl ServerConn {
    /// Sends a ping without waiting, so that several servers can be pinged in parallel.
    pub async fn send_ping(&mut self) -> Result<(), ShardError> {
        self.put_ping();
        self.flush().await
    }

    /// Waits for the response to a ping.
    pub async fn pong(&mut self) -> Result<(), ShardError> {
        let limit = self.timeouts().ping();
        let response = self
            .read_response_within(Expect::Result, Some(limit))
            .await?;
        self.check_response(response).map(drop)
    }
}
