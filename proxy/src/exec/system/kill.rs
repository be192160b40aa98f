//! KILL of a local session, or of a session on the proxy whose number is encoded in the connection id.

use crate::registry::number_of;
use crate::session::{ExecError, Session};
use errors::{PrivilegeError, SessionError};
use peers::call::{KillOutcome, KillRequest};
use peers::{PeerOutcome, PeerReplies};

/// What a KILL ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KillExtent {
    Query,
    Connection,
}

/// Kills a statement or a whole session, on whichever proxy serves it.
pub(crate) async fn kill(
    session: &mut Session,
    id: u64,
    extent: KillExtent,
) -> Result<(), ExecError> {
    let query = extent == KillExtent::Query;
    let unknown = || ExecError::from(SessionError::UnknownThread { id });
    let short = u32::try_from(id).map_err(|_| unknown())?;
    if short == session.client.info.id && query {
        return Err(SessionError::Interrupted.into());
    }
    let kill = KillRequest {
        id: short,
        query,
        by: session.client.kill_scope(&session.worker.catalog())?,
    };
    let shared = session.worker.shared.clone();
    let number = number_of(short);
    let own = shared.peers.me().registered().number;
    let killed = match shared.kill(&kill) {
        KillOutcome::Unknown if number != 0 && number != own => {
            let replies = shared.peers.call_by_number(number, kill);
            remote_result(id, session.cancellable(replies).await?)?
        }
        local => local,
    };
    match killed {
        KillOutcome::Done => Ok(()),
        KillOutcome::Unknown => Err(unknown()),
        KillOutcome::NotOwner => Err(PrivilegeError::NotOwner { id }.into()),
    }
}

/// Interprets the reply of the proxy that issued the connection id.
fn remote_result(id: u64, replies: PeerReplies<KillOutcome>) -> Result<KillOutcome, ExecError> {
    let Some(PeerOutcome { proxy, result }) = replies.per_proxy.into_iter().next() else {
        return match replies.stale {
            None => Ok(KillOutcome::Unknown),
            Some(why) => Err(SessionError::ProxyUnknown { id, why }.into()),
        };
    };
    result.map_err(|why| {
        let proxy = proxy.name;
        let why = why.to_string();
        SessionError::ProxyUnreachable { id, proxy, why }.into()
    })
}
