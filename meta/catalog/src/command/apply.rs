//! What each change does to the catalog.

use super::{Command, Redefined, Rejected};
use crate::job::{Effect, Job, JobId, NewJob};
use crate::model::*;
use crate::record::TableRecord;
use crate::shard::{InstanceId, Shard};
use crate::user::{EVERYWHERE, Right, Rights, User, VIRTUAL_DATABASE, Verifiers};
use std::sync::Arc;

impl Catalog {
    /// The catalog after the change.
    pub fn apply(&self, command: &Command) -> Result<Catalog, Rejected> {
        let mut next = self.clone();
        next.epoch += 1;
        match command {
            Command::PutShard { name, host, port } => next.put_shard(name, host, *port)?,
            Command::PutGuest { name, host, port } => next.put_guest(name, host, *port)?,
            Command::RemoveGuest { name } => next.remove_guest(name)?,
            Command::DisableShard { name, disabled } => {
                let found = next.shards.values_mut().find(|s| s.name == *name);
                let shard = found.ok_or_else(|| Rejected::Missing(format!("shard {name}")))?;
                shard.disabled = *disabled;
            }
            Command::PutRule { table, rule } => next.put_rule(table, rule)?,
            Command::DropRule { table } => next.drop_rule(table)?,
            Command::StartJob(new) => next.start_job(new)?,
            Command::Progress {
                job,
                shard,
                progress,
            } => {
                next.job_mut(*job)?.note(*shard, progress);
            }
            Command::FinishJob { job, effect } => next.finish_job(*job, effect)?,
            Command::AbandonJob { job } => next.abandon_job(*job)?,
            Command::StartReshard(new) => next.start_reshard(new)?,
            Command::Reshard { job, driver, step } => next.step_reshard(*job, *driver, step)?,
            Command::SetDefinitions { tables } => {
                for t in tables {
                    next.set_definition(t)?;
                }
            }
            Command::CreateUser { name, password } => next.create_user(name, password)?,
            Command::SetPassword { name, password } => {
                password.check().map_err(Rejected::Invalid)?;
                next.user_mut(name)?.password = password.clone();
            }
            Command::DropUser { name } => {
                next.user_mut(name)?;
                next.users_mut().remove(name);
            }
            Command::Grant {
                name,
                database,
                rights,
            } => next.grant(name, database, *rights)?,
            Command::Revoke {
                name,
                database,
                rights,
            } => next.user_mut(name)?.revoke(database, *rights)?,
            Command::PutTrafficRule(rule) => next.put_traffic_rule(rule)?,
            Command::DropTrafficRule { number } => next.drop_traffic_rule(*number)?,
            Command::NameCluster { name } => {
                if !next.cluster.is_empty() {
                    return Err(Rejected::Exists("the name of the cluster".to_string()));
                }
                next.cluster.clone_from(name);
            }
            Command::SetNameCase { lower_case } => next.set_name_case(*lower_case)?,
            Command::SetGlobals { values } => next.set_globals(values)?,
            Command::PutSilence(silence) => next.put_silence(silence)?,
            Command::DropSilence { number } => next.drop_silence(*number)?,
        }
        Ok(next)
    }

    fn drop_rule(&mut self, table: &TableName) -> Result<(), Rejected> {
        if self.rules.remove(table).is_none() {
            return Err(Rejected::Missing(format!("a sharding rule for {table}")));
        }
        Ok(())
    }

    fn put_rule(&mut self, table: &TableName, rule: &PendingRule) -> Result<(), Rejected> {
        self.check_name_case(std::slice::from_ref(table))?;
        if self.tables.contains_key(table) {
            return Err(Rejected::Exists(format!("table {table}")));
        }
        self.rules.insert(table.clone(), rule.clone());
        Ok(())
    }

    fn create_user(&mut self, name: &str, password: &Verifiers) -> Result<(), Rejected> {
        crate::user::check_name(name).map_err(Rejected::Invalid)?;
        password.check().map_err(Rejected::Invalid)?;
        if self.users.contains_key(name) {
            return Err(Rejected::Exists(format!("user {name}")));
        }
        let user = User::new(password.clone());
        self.users_mut().insert(name.to_string(), user);
        Ok(())
    }

    fn grant(&mut self, name: &str, database: &str, rights: Rights) -> Result<(), Rejected> {
        let known = [EVERYWHERE, VIRTUAL_DATABASE].contains(&database)
            || self.databases.contains_key(database);
        if !known {
            return Err(Rejected::Missing(format!("database {database}")));
        }
        // Nothing but looking is possible there, and a real database of that name begins without rights.
        let rights = match self.databases.contains_key(database) || database == EVERYWHERE {
            true => rights,
            false => rights.spelled_out().only(Right::Read),
        };
        if rights.is_empty() {
            let why = format!("{database} can be read, and nothing else");
            return Err(Rejected::Invalid(why));
        }
        self.user_mut(name)?.grant(database, rights);
        Ok(())
    }

    fn drop_grants(&mut self, database: &str) {
        if self.users.values().any(|u| u.grants.contains_key(database)) {
            for user in self.users_mut().values_mut() {
                user.grants.remove(database);
            }
        }
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, Rejected> {
        self.users_mut()
            .get_mut(name)
            .ok_or_else(|| Rejected::Missing(format!("user {name}")))
    }

    fn job_mut(&mut self, id: JobId) -> Result<&mut Job, Rejected> {
        self.jobs
            .get_mut(&id)
            .ok_or_else(|| Rejected::Missing(format!("DDL job {}", id.0)))
    }

    fn put_shard(&mut self, name: &str, host: &str, port: u16) -> Result<(), Rejected> {
        let mut known = self.shards.values_mut().chain(self.joining.values_mut());
        if let Some(known) = known.find(|s| s.name == name) {
            known.move_primary(host, port);
            return Ok(());
        }
        self.check_new_shard()?;
        if self.guest_named(name).is_some() {
            return Err(Rejected::Exists(format!("guest {name}")));
        }
        let shard = self.numbered(name, (host, port));
        let id = shard.id;
        match self.join(&shard)? {
            true => self.joining.insert(id, shard),
            false => self.shards.insert(id, shard),
        };
        Ok(())
    }

    /// A shard or guest with numbers that none has had: those of shards that have left still stand in names
    /// of transactions.
    pub(crate) fn numbered(&self, name: &str, address: (&str, u16)) -> Shard {
        let lists = [&self.shards, &self.joining, &self.guests, &self.left];
        let all = || lists.into_iter().flat_map(|list| list.values());
        let id = ShardId(all().map(|s| s.id.0).max().map_or(1, |last| last + 1));
        let instances = all().flat_map(Shard::instances);
        let primary = InstanceId(instances.map(|i| i.id.0).max().map_or(1, |last| last + 1));
        Shard::new(id, name, primary, address)
    }

    fn start_job(&mut self, new: &NewJob) -> Result<(), Rejected> {
        self.check_no_guest(new)?;
        self.check_name_case(&new.objects)?;
        self.check_free(&new.objects)?;
        self.check_all_stay()?;
        if let Some((id, joining)) = self
            .reshards
            .iter()
            .find(|(_, r)| !r.asked.joins.is_empty())
        {
            // It would not reach the new shard.
            let (object, text) = ("every shard".to_string(), joining.asked.text.clone());
            return Err(Rejected::Moving(id.0, object, text));
        }
        self.last_id += 1;
        let job = new.clone().start(JobId(self.last_id));
        self.jobs.insert(job.id, job);
        Ok(())
    }

    fn finish_job(&mut self, id: JobId, effect: &Effect) -> Result<(), Rejected> {
        if !self.job_mut(id)?.is_complete() {
            return Err(Rejected::Unfinished(id.0));
        }
        self.jobs.remove(&id);
        match effect {
            Effect::PutTable(table) => {
                // Its sharding rule stays, and is pending again once the table is dropped.
                let put = self.put_record(TableRecord::clone(table));
                put.map_err(Rejected::Invalid)?;
            }
            Effect::DropTables(names) => names.iter().for_each(|n| {
                self.tables_mut().remove(n);
            }),
            Effect::Rename(pairs) => {
                for (from, to) in pairs {
                    let table = self.tables_mut().remove(from);
                    let table = table.ok_or_else(|| Rejected::Missing(format!("table {from}")))?;
                    let renamed = Table {
                        name: to.clone(),
                        ..(*table).clone()
                    };
                    self.tables_mut().insert(to.clone(), Arc::new(renamed));
                    self.refer_to(from, to);
                }
            }
            Effect::CreateDatabase {
                name,
                default_shard,
            } => {
                let database = Database {
                    default_shard: *default_shard,
                };
                self.databases.insert(name.clone(), database);
                // Rights on the virtual one are none on this.
                self.drop_grants(name);
            }
            Effect::DropDatabase(name) => {
                self.databases.remove(name);
                self.tables_mut().retain(|t, _| t.database != *name);
                // Sharding rules stay: install scripts often begin with DROP DATABASE.
                // One of this name that comes later is another database.
                self.drop_grants(name);
            }
            Effect::Nothing => {}
        }
        self.drop_empty_groups();
        Ok(())
    }

    /// No job works on the objects, nor on a database of them.
    pub fn check_free(&self, objects: &[TableName]) -> Result<(), Rejected> {
        self.check_unmoved(objects)?;
        for other in self.jobs.values() {
            let clash = |a: &&TableName| other.objects.iter().any(|b| a.covers(b) || b.covers(a));
            if let Some(object) = objects.iter().find(clash) {
                return Err(Rejected::busy(other, object));
            }
        }
        Ok(())
    }

    /// No redistribution has the objects, nor one of their database.
    pub fn check_unmoved(&self, objects: &[TableName]) -> Result<(), Rejected> {
        for (id, reshard) in &self.reshards {
            let moved = |o: &&TableName| match o.table.is_empty() {
                true => reshard
                    .asked
                    .tables
                    .iter()
                    .any(|t| t.name.database == o.database),
                false => reshard.moves(o),
            };
            if let Some(o) = objects.iter().find(moved) {
                let (object, text) = (o.to_string(), reshard.asked.text.clone());
                return Err(Rejected::Moving(id.0, object, text));
            }
        }
        Ok(())
    }

    fn abandon_job(&mut self, job: JobId) -> Result<(), Rejected> {
        for name in self.job_mut(job)?.objects.clone() {
            // An entry of its own: who has read the table on a shard meanwhile can see that it was touched.
            if let Some(table) = self.tables.get(&name).map(|t| Table::clone(t)) {
                self.tables_mut().insert(name, Arc::new(table));
            }
        }
        self.jobs.remove(&job);
        Ok(())
    }

    fn set_definition(&mut self, new: &Redefined) -> Result<(), Rejected> {
        let name = &new.table;
        self.check_free(std::slice::from_ref(name))?;
        let known = self.tables.get(name);
        let known = known.ok_or_else(|| Rejected::Missing(format!("table {name}")))?;
        let key = known.sharding().map_or(&[][..], |s| &s.key);
        if let Some(k) = key
            .iter()
            .find(|k| new.definition.column(&k.name).is_none())
        {
            let why = format!("{name} is sharded by the column {}, which is gone", k.name);
            return Err(Rejected::Invalid(why));
        }
        let table = Table {
            definition: new.definition.clone(),
            auto_increment: new.auto_increment.clone(),
            ..(**known).clone()
        };
        self.tables_mut().insert(name.clone(), Arc::new(table));
        Ok(())
    }

    /// Foreign keys follow a table to its new name, as they do on the shards.
    fn refer_to(&mut self, from: &TableName, to: &TableName) {
        let refers = |t: &Arc<Table>| {
            let mut keys = t.definition.foreign_keys.iter();
            keys.any(|k| k.table == *from)
        };
        if !self.tables.values().any(refers) {
            return;
        }
        for table in self.tables_mut().values_mut().filter(|t| refers(t)) {
            let definition = &mut Arc::make_mut(table).definition;
            for key in &mut Arc::make_mut(definition).foreign_keys {
                if key.table == *from {
                    key.table.clone_from(to);
                }
            }
        }
    }
}
