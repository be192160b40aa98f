//! Guests: servers of the other kind than the shards (MySQL beside MariaDB, or the reverse), which tables
//! move from or to. A guest is not among [`Catalog::shards`], so what is done on every shard leaves it out.

use crate::command::Rejected;
use crate::definition::TableDefinition;
use crate::job::{NewJob, NewJobKind};
use crate::model::{Catalog, Placement, Table};
use crate::record::PlacementRecord;
use crate::reshard::Moved;
use crate::shard::Shard;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What a table is on both kinds of server, for a move from one to the other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    /// What follows `CREATE TABLE name` where it goes, without foreign keys.
    pub create: String,
    /// As the server that it comes from has it.
    pub before: Arc<TableDefinition>,
    /// As a server that it goes to has shown it.
    pub after: Arc<TableDefinition>,
}

impl Translation {
    /// The definition after the switch, or before it.
    pub fn definition(&self, after: bool) -> &Arc<TableDefinition> {
        match after {
            true => &self.after,
            false => &self.before,
        }
    }
}

impl Catalog {
    /// A guest by name.
    pub fn guest_named(&self, name: &str) -> Option<&Shard> {
        self.guests.values().find(|g| g.name == name)
    }

    /// A shard or a guest by name.
    pub fn server_named(&self, name: &str) -> Option<&Shard> {
        self.shard_named(name).or_else(|| self.guest_named(name))
    }

    /// The guest that has a table which is placed so; no statement can use it there.
    pub fn guest_of(&self, placement: &Placement) -> Option<&Shard> {
        match placement {
            Placement::Single(shard) => self.guests.get(shard),
            _ => None,
        }
    }

    pub(crate) fn put_guest(&mut self, name: &str, host: &str, port: u16) -> Result<(), Rejected> {
        if let Some(known) = self.guests.values_mut().find(|g| g.name == name) {
            known.move_primary(host, port);
            return Ok(());
        }
        let mut shards = self.shards.values().chain(self.joining.values());
        if shards.any(|s| s.name == name) {
            return Err(Rejected::Exists(format!("shard {name}")));
        }
        let mut guests = self.guests.values();
        if let Some(same) = guests.find(|g| g.primary().address() == (host, port)) {
            return Err(Rejected::Exists(format!(
                "guest {} at {host}:{port}",
                same.name
            )));
        }
        let guest = self.numbered(name, (host, port));
        self.guests.insert(guest.id, guest);
        Ok(())
    }

    /// Its tables are forgotten; they stay on its server.
    pub(crate) fn remove_guest(&mut self, name: &str) -> Result<(), Rejected> {
        let guest = self.guest_named(name).cloned();
        let guest = guest.ok_or_else(|| Rejected::Missing(format!("guest {name}")))?;
        let there = PlacementRecord::Single(guest.id);
        let uses = |m: &Moved| m.before == there || m.after == there;
        for (id, reshard) in &self.reshards {
            if let Some(moved) = reshard.asked.tables.iter().find(|m| uses(m)) {
                let (object, text) = (moved.name.to_string(), reshard.asked.text.clone());
                return Err(Rejected::Moving(id.0, object, text));
            }
        }
        let mut jobs = self.jobs.values();
        if let Some(job) = jobs.find(|j| j.progress().iter().any(|(s, _)| *s == guest.id)) {
            return Err(Rejected::busy(job, name));
        }
        let stays = |t: &Table| t.placement != Placement::Single(guest.id);
        self.tables_mut().retain(|_, t| stays(t));
        self.guests.remove(&guest.id);
        self.left.insert(guest.id, guest);
        Ok(())
    }

    /// A change of structure that waited for a guest would never be done.
    pub(crate) fn check_no_guest(&self, job: &NewJob) -> Result<(), Rejected> {
        let guest = job.shards.iter().find_map(|s| self.guests.get(s));
        match (guest, &job.kind) {
            (Some(guest), NewJobKind::Ddl(_)) => Err(Rejected::Invalid(format!(
                "{} is a guest, and gets no statements: move its tables to the shards first",
                guest.name
            ))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, ShardId, TableId, TableName};

    fn put(name: &str, is_guest: bool) -> Command {
        let (name, host, port) = (name.to_string(), "h".to_string(), 1);
        match is_guest {
            true => Command::PutGuest { name, host, port },
            false => Command::PutShard { name, host, port },
        }
    }

    #[test]
    fn a_guest_is_no_shard_and_its_number_is_not_given_again() {
        let c = Catalog::default().apply(&put("s1", false)).unwrap();
        let mut c = c.apply(&put("old", true)).unwrap();
        assert_eq!(c.shard_ids(), [ShardId(1)]);
        assert_eq!(c.shard_name(ShardId(2)), "old");
        assert!(c.apply(&put("old", false)).is_err() && c.apply(&put("s1", true)).is_err());
        assert!(c.apply(&put("twice", true)).is_err());
        let beside = c.apply(&put("s2", false)).unwrap();
        assert_eq!(beside.shard_ids(), [ShardId(1), ShardId(3)]);
        c.insert_table(Table {
            id: TableId(1),
            name: TableName::new("d", "t"),
            placement: Placement::Single(ShardId(2)),
            definition: Arc::new(TableDefinition::of_names(["a"])),
            auto_increment: None,
        });
        let written = serde_json::to_string(&c).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&written).unwrap(), c);
        let ddl = Command::StartJob(NewJob {
            database: None,
            objects: vec![TableName::new("d", "t")],
            shards: vec![ShardId(2)],
            kind: NewJobKind::Ddl("TRUNCATE d.t".into()),
        });
        assert!(c.apply(&ddl).is_err());
        let name = "old".to_string();
        let c = c.apply(&Command::RemoveGuest { name }).unwrap();
        assert!(c.tables.is_empty() && c.guests.is_empty());
        let c = c.apply(&put("s2", false)).unwrap();
        assert_eq!(c.shard_ids(), [ShardId(1), ShardId(3)]);
    }
}
