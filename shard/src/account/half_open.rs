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

/// A connection of a proxy's account, as the server lists it.
#[derive(Debug, Clone, Copy)]
struct Listed {
    id: u64,
    incarnation: u64,
    is_idle: bool,
    /// Since its last statement began or ended.
    quiet: Duration,
}

impl Listed {
    fn read(row: &[String]) -> Option<Self> {
        let [id, user, _, _, command, time, ..] = row else {
            return None;
        };
        Some(Self {
            id: id.parse().ok()?,
            incarnation: AccountName::read(user)?.incarnation,
            is_idle: command == "Sleep",
            quiet: Duration::from_secs(time.parse().unwrap_or(0)),
        })
    }
}

/// Searches one server for them, with the process's own account. Each search is also the sign of life by
/// which the other proxies know that this one reaches the server.
pub struct HalfOpenSearch {
    conn: ServerConn,
    incarnation: u64,
    /// False behind something that greets with other ids than the server lists.
    knows_ids: bool,
    suspects: BTreeSet<u64>,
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

    /// The name of the shard.
    pub fn shard(&self) -> &str {
        &self.conn.shard
    }

    /// True if the last search found some, which the next one may confirm.
    pub fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Threads that this search and the one before have found. One alone would not do: when a server has
    /// been frozen, or its clock set, all proxies seem silent for a moment.
    pub async fn next(&mut self, silence: Duration) -> Result<Vec<u64>, ShardError> {
        let rows = self.conn.run_own("SHOW PROCESSLIST").await?.text_rows();
        let rows = rows.map_err(|e| self.conn.broken(e))?;
        let listed: Vec<Listed> = rows.iter().filter_map(|row| Listed::read(row)).collect();
        let is_open = |id| !self.knows_ids || threads::is_open(&self.conn.shard, as_greeted(id));
        let found = half_open(&listed, self.incarnation, is_open, silence);
        let confirmed = found.intersection(&self.suspects).copied().collect();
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
) -> BTreeSet<u64> {
    let recent = listed.iter().filter(|t| t.quiet < silence);
    let heard: BTreeSet<u64> = recent.map(|t| t.incarnation).collect();
    let is_half_open = |t: &&Listed| match t.incarnation == own {
        // A statement that runs, or a rollback, is left to finish.
        true => t.is_idle && !is_open(t.id),
        false => !heard.contains(&t.incarnation),
    };
    listed.iter().filter(is_half_open).map(|t| t.id).collect()
}

impl Manager {
    /// Ends connections. Their open transactions are rolled back; prepared ones stay, for recovery.
    pub async fn end_threads(&mut self, threads: &[u64]) -> Result<(), ShardError> {
        for thread in threads {
            self.kill(&thread.to_string()).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let read = |row: &&str| Listed::read(&row.split(',').map(String::from).collect::<Vec<_>>());
        let listed: Vec<Listed> = rows.iter().filter_map(read).collect();
        let found = half_open(&listed, 1, |id| id == 1, Duration::from_secs(30));
        assert_eq!(found, BTreeSet::from([2, 6, 7]));
    }
}
