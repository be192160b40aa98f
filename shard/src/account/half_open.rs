//! Connections that a server still has, with their locks, though no proxy will send on them again. The end of
//! a connection does not arrive over a network that is cut, and a server's own keepalive takes hours.

use super::{AccountName, Manager};
use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::login::Login;
use crate::threads;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// One connection. Its id alone may be another's on a server that has restarted or taken over the address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServerThread {
    id: u64,
    user: String,
    /// With the port.
    from: String,
}

/// A connection of a proxy's account, as the server lists it.
#[derive(Debug, Clone)]
struct Listed {
    thread: ServerThread,
    incarnation: u64,
    is_idle: bool,
    /// Since its last statement began or ended.
    quiet: Duration,
}

impl Listed {
    fn read(row: &[String]) -> Option<Self> {
        let [id, user, from, _, command, time, ..] = row else {
            return None;
        };
        Some(Self {
            thread: ServerThread {
                id: id.parse().ok()?,
                user: user.clone(),
                from: from.clone(),
            },
            incarnation: AccountName::read(user)?.incarnation,
            is_idle: command == "Sleep",
            quiet: Duration::from_secs(time.parse().unwrap_or(0)),
        })
    }
}

async fn list(conn: &mut ServerConn) -> Result<Vec<Listed>, ShardError> {
    let rows = conn.run_own("SHOW PROCESSLIST").await?.text_rows();
    let rows = rows.map_err(|e| conn.broken(e))?;
    Ok(rows.iter().filter_map(|row| Listed::read(row)).collect())
}

/// Searches one server for them, with the process's own account. Each search is also the sign of life by
/// which the other proxies know that this one reaches the server.
pub struct HalfOpenSearch {
    conn: ServerConn,
    incarnation: u64,
    /// False behind something that greets with other ids than the server lists.
    knows_ids: bool,
    suspects: BTreeSet<ServerThread>,
}

impl HalfOpenSearch {
    /// Connects; `None` if the account is no incarnation's.
    pub async fn open(login: &Login) -> Result<Option<Self>, ShardError> {
        let Some(own) = AccountName::read(&login.user) else {
            return Ok(None);
        };
        let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
        let id = conn.run_own("SELECT CONNECTION_ID()").await?.number();
        Ok(Some(Self {
            knows_ids: id.map(as_greeted) == Some(conn.thread_id),
            conn,
            incarnation: own.incarnation,
            suspects: BTreeSet::new(),
        }))
    }

    /// Threads that this search and the one before have found. One alone would not do: when a server has
    /// been frozen, or its clock set, all proxies seem silent for a moment.
    pub async fn next(&mut self, silence: Duration) -> Result<Vec<ServerThread>, ShardError> {
        let listed = list(&mut self.conn).await?;
        let is_open = |id| !self.knows_ids || threads::is_open(&self.conn.shard, as_greeted(id));
        let found = half_open(&listed, self.incarnation, is_open, silence);
        let confirmed = found.intersection(&self.suspects).cloned().collect();
        self.suspects = found;
        Ok(confirmed)
    }
}

/// A greeting has the lower half of an id.
fn as_greeted(id: u64) -> u32 {
    id as u32
}

/// The own ones that this process has closed, and all of another that has sent nothing at all for long.
fn half_open(
    listed: &[Listed],
    own: u64,
    is_open: impl Fn(u64) -> bool,
    silence: Duration,
) -> BTreeSet<ServerThread> {
    let recent = listed.iter().filter(|t| t.quiet < silence);
    let heard: BTreeSet<u64> = recent.map(|t| t.incarnation).collect();
    let is_half_open = |t: &&Listed| match t.incarnation == own {
        // A statement that runs, or a rollback, is left to finish.
        true => t.is_idle && !is_open(t.thread.id),
        false => !heard.contains(&t.incarnation),
    };
    let found = listed.iter().filter(is_half_open);
    found.map(|t| t.thread.clone()).collect()
}

impl Manager {
    /// Ends those of these connections that this server has; their ids. Their open transactions are rolled
    /// back; prepared ones stay, for recovery.
    pub async fn end_threads(&mut self, threads: &[ServerThread]) -> Result<Vec<u64>, ShardError> {
        let ids = still_there(threads, &list(&mut self.conn).await?);
        for id in &ids {
            self.kill(&id.to_string()).await?;
        }
        Ok(ids)
    }
}

fn still_there(threads: &[ServerThread], listed: &[Listed]) -> Vec<u64> {
    let there: BTreeSet<&ServerThread> = listed.iter().map(|t| &t.thread).collect();
    let threads = threads.iter().filter(|t| there.contains(t));
    threads.map(|t| t.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(rows: &[&str]) -> Vec<Listed> {
        let read = |row: &&str| Listed::read(&row.split(',').map(String::from).collect::<Vec<_>>());
        rows.iter().filter_map(read).collect()
    }

    #[test]
    fn a_connection_that_only_has_the_same_id_is_not_ended() {
        let found = listed(&[
            "1,shardwright_1,a:5001,,Sleep,40",
            "2,shardwright_1,a:5002,,Sleep,40",
            "3,shardwright_1,a:5003,,Sleep,40",
        ]);
        let now = listed(&[
            "1,shardwright_1,a:5001,,Sleep,41",
            "2,shardwright_1,a:6000,,Sleep,0",
            "3,shardwright_2,a:5003,,Sleep,0",
        ]);
        let found: Vec<_> = found.into_iter().map(|t| t.thread).collect();
        assert_eq!(still_there(&found, &now), [1]);
    }

    #[test]
    fn a_quiet_connection_stays_while_its_proxy_has_it_or_is_heard() {
        let rows = [
            // Own: open, closed, closed and at work.
            "1,shardwright_1_1rw,,,Sleep,900",
            "2,shardwright_1_1rw,,,Sleep,0",
            "3,shardwright_1_1rw,,,Query,900",
            // Of one that is heard, of one that is not, of an application.
            "4,shardwright_2_1rw,,,Sleep,900",
            "5,shardwright_2,,,Sleep,29",
            "6,shardwright_3_1rw,,,Query,31",
            "7,shardwright_3,,,Sleep,30",
            "8,app,,,Sleep,900",
        ];
        let found = half_open(&listed(&rows), 1, |id| id == 1, Duration::from_secs(30));
        assert_eq!(found.iter().map(|t| t.id).collect::<Vec<_>>(), [2, 6, 7]);
    }
}
