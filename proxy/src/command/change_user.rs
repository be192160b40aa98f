//! COM_CHANGE_USER: a new login on the same connection.

use super::malformed::malformed;
use crate::auth::handshake::{authenticate, nonce};
use crate::process_state::Shared;
use crate::registry::SessionInfo;
use crate::session::client_io::ClientIo;
use crate::session::settings::check_collation;
use crate::session::{Done, Outcome, Session, Stop, err_packet};
use crate::users::LoginUser;
use errors::{ClientError, LoginError};
use shard::NetStream;
use stats::audit::AuditEvent;
use std::sync::Arc;
use wire::command::change_user;
use wire::handshake::{AuthSwitch, HandshakeResponse, NATIVE};

/// Longest answer to the switch of the authentication plugin.
const AUTH_BYTES_MAX: usize = 4096;

/// Logs another user in.
pub(super) async fn run(s: &mut Session, body: &[u8]) -> Done {
    let response = change_user::decode(body, s.io.capabilities);
    let response = response.map_err(|_| malformed())?;
    s.branches.rollback_all().await;
    let (shared, info) = (s.worker.shared.clone(), s.client.info.clone());
    let limit = s.io.read_timeout;
    // The client may say nothing more.
    let login = tokio::time::timeout(limit, log_in(&mut s.io, &shared, &info, &response));
    let user = match login.await.unwrap_or(Err(None)) {
        Ok(user) => {
            let who = (&*user.name, &*info);
            let login = AuditEvent::Login;
            shared.statistics.audit(login, who, Default::default);
            user
        }
        Err(refused) => {
            if let Some(error) = refused {
                let why = || (error.to_string(), Some(error.code().number));
                let refused = AuditEvent::LoginRefused;
                shared.statistics.audit(refused, ("", &info), why);
                s.io.put_err(&err_packet(&error));
                let _ = s.io.flush().await;
            }
            return Err(Stop::Gone);
        }
    };
    s.reset().await;
    s.io.user = user.clone();
    let client = &mut s.client;
    client.user = user;
    client.database = Default::default();
    client.info.set_identity(&client.user.name, None);
    if response.collation != 0 {
        client.collation = response.collation;
        client.settings.set_collation(&s.worker, response.collation);
    }
    if let Some(db) = &response.database {
        client.use_database(&s.worker, db)?;
    }
    client.rights_of = None;
    s.put_ok_with_database(0);
    Ok(Outcome::quiet())
}

/// Finds out who it is; an error without a text if the client is gone.
async fn log_in(
    io: &mut ClientIo,
    shared: &Shared,
    info: &SessionInfo,
    response: &HandshakeResponse,
) -> Result<Arc<LoginUser>, Option<ClientError>> {
    // The nonce of the greeting is gone by now: give a new one with an auth switch.
    let over_tls = matches!(io.stream, NetStream::Tls(_));
    let user = shared.users.find(&response.user, &shared.catalog());
    let user = user.unwrap_or_default();
    let plugin = user.plugin(response.plugin.as_deref().unwrap_or(NATIVE));
    let nonce = nonce().map_err(|_| Some(LoginError::NoRandomNumbers.into()))?;
    let switch = AuthSwitch {
        plugin: plugin.to_string(),
        nonce: nonce.to_vec(),
    };
    io.put_with(|b| switch.encode(b));
    io.flush().await.map_err(|_| None)?;
    let seq = io.seq;
    let answer = io.payload(seq, AUTH_BYTES_MAX).await;
    let response = HandshakeResponse {
        auth: answer.map_err(|_| None)?,
        plugin: Some(plugin.to_string()),
        ..response.clone()
    };
    let user = authenticate(io, shared, &response, &nonce, plugin, over_tls).await?;
    let max = shared.config.connections_per_user_max;
    if !shared.registry.is_one_of(info, &user.name, max) {
        let user = user.name.clone();
        return Err(Some(LoginError::TooManyOfUser { user, max }.into()));
    }
    check_collation(response.collation).map_err(|e| Some(e.into()))?;
    Ok(user)
}
