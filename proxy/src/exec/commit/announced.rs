//! A commit that moves rows to other shards is known to every proxy before it begins (decision 51).

use crate::session::{Session, Stop};
use crate::worker::Worker;
use catalog::ShardId;
use errors::TransactionError;
use peers::call::{KeyMove, KeyMoveEnded, TableBits};
use shard::ShardError;
use txn::key_moves::{MARK, OwnMove};

/// Such a commit. If it is dropped without [`Announced::end`], proxies ask the shards what became of it.
pub(super) struct Announced {
    gid: String,
    _own: OwnMove,
}

impl Announced {
    /// No branch of it is left on any shard.
    pub(super) fn end(self, s: &Session) {
        s.worker.shared.key_moves.end(&self.gid);
        let (peers, gid) = (s.worker.shared.peers.clone(), self.gid);
        tokio::task::spawn_local(async move {
            peers.ask_all(KeyMoveEnded { gid }).await;
        });
    }
}

/// Before the list of proxies is read: one that is not in it yet will find the marks.
async fn mark(worker: &Worker, shards: &[ShardId]) -> Result<(), ShardError> {
    let (moves, catalog) = (&worker.shared.key_moves, worker.catalog());
    for &shard in shards.iter().filter(|s| !moves.is_marked(**s)) {
        let mut conn = worker.own_conn(&catalog, shard).await?;
        conn.abort_unless_committed(MARK).await?;
        moves.note_marked(shard);
    }
    Ok(())
}

/// Announces that rows of these tables move. If a proxy may not have heard, the transaction is rolled back.
pub(super) async fn announce(s: &mut Session, tables: TableBits) -> Result<Announced, Stop> {
    let open = s.branches.iter().filter(|b| b.open);
    let shards: Vec<_> = open.map(|b| b.shard).collect();
    // In mode `best_effort` it has no name so far.
    let named = || txn::driver::new_gid(&s.worker.catalog(), *shards.first()?);
    let Some(gid) = s.branches.transaction.gid().or_else(named) else {
        s.branches.rollback_all().await;
        return Err(TransactionError::NoName.into());
    };
    if let Err(error) = mark(&s.worker, &shards).await {
        s.branches.rollback_all().await;
        let cause = error.to_string();
        return Err(TransactionError::RolledBack { cause }.into());
    }
    let one = KeyMove {
        gid: gid.to_string(),
        tables,
        shards,
    };
    let announced = Announced {
        gid: one.gid.clone(),
        _own: s.worker.shared.key_moves.commit(one.clone()),
    };
    // It ends within the bounds of a call.
    let asked = s.worker.shared.peers.ask_all(one).await;
    let unheard = asked.heard.iter().find_map(|heard| {
        let silent = heard.answer.as_ref().err();
        let silent = silent.filter(|silent| !silent.has_no_key_moves())?;
        Some(format!("proxy {} {silent}", heard.proxy.name))
    });
    let Some(why) = asked.stale.or(unheard) else {
        return Ok(announced);
    };
    s.branches.rollback_all().await;
    announced.end(s);
    Err(TransactionError::MoveUnheard { why }.into())
}
