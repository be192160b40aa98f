//! Translates the forms of the management console into admin commands, with descriptions for their previews.

use super::formatting;
use admin_types::backup::BackupCommand;
use admin_types::command::AdminCommand;
use admin_types::instance::ReplicationCommand;
use admin_types::job::JobRequest;
use admin_types::reshard::{ExternalServerOptions, LimitChange, ReshardOperation, TableRule};
use catalog::backup::{BackupDestination, BackupMethod, BackupOptions};
use catalog::reshard::{Goal, ReshardLimits};
use catalog::{Catalog, Instance, JobId};
use serde::Deserialize;
use std::str::FromStr;

/// The fields of all console forms. Each action reads only its own.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct ActionForm {
    /// `reshard`, `job`, `switchover`, `backup` or `inspect`.
    kind: String,
    /// The resharding operation, or the request to a job.
    operation: String,
    job: String,
    table: String,
    clause: String,
    partition: String,
    key: String,
    shard: String,
    /// A checkbox: any value cuts over as soon as all rows are copied.
    auto: String,
    rows_per_second: String,
    pause_ms_max: String,
    instance: String,
    backup_method: String,
    location: String,
    key_file: String,
}

/// What a submitted form asks for.
pub(super) struct Action {
    /// The heading of the preview.
    pub(super) title: String,
    /// The consequences of confirming.
    pub(super) effect: &'static str,
    /// The objects and options, each with its label.
    pub(super) facts: Vec<(&'static str, String)>,
    /// The message after success.
    pub(super) done: String,
    /// `None` for an inspection, which changes nothing.
    pub(super) command: Option<AdminCommand>,
}

fn optional(text: &str) -> Option<String> {
    Some(text.trim().to_string()).filter(|t| !t.is_empty())
}

fn required(field: &str, text: &str) -> Result<String, String> {
    optional(text).ok_or_else(|| format!("the field {field} is empty: go back and fill it in"))
}

fn number<T: FromStr>(field: &str, text: &str) -> Result<Option<T>, String> {
    let invalid = || format!("the field {field} is '{text}': enter a non-negative integer");
    let parsed = optional(text).map(|t| t.parse::<T>().map_err(|_| invalid()));
    parsed.transpose()
}

impl ActionForm {
    /// Returns the path of the page that has this form.
    pub(super) fn page(&self) -> &'static str {
        match self.kind.as_str() {
            "reshard" | "job" => "/jobs",
            "switchover" => "/topology",
            "backup" => "/backups",
            "inspect" => "/inspection",
            _ => "/",
        }
    }

    /// Builds the action. Fails with a message if a field is invalid or names an unknown object.
    pub(super) fn to_action(&self, catalog: &Catalog) -> Result<Action, String> {
        match self.kind.as_str() {
            "reshard" => self.reshard(),
            "job" => self.control_job(catalog),
            "switchover" => self.switchover(catalog),
            "backup" => Ok(self.backup(catalog)),
            "inspect" => Ok(Action {
                title: "Run an inspection".to_string(),
                effect: "The inspection reads from every server, proxy and metadata node, and changes \
                    nothing. It can take several seconds.",
                facts: vec![
                    ("Shards", catalog.shards.len().to_string()),
                    ("Tables", catalog.tables.len().to_string()),
                ],
                done: "Inspected the cluster.".to_string(),
                command: None,
            }),
            other => Err(format!("there is no action '{other}': reload the page")),
        }
    }

    /// Returns the resharding operation and its description.
    fn reshard_operation(&self) -> Result<(ReshardOperation, String), String> {
        let table = || required("Table", &self.table);
        let shard = || required("Shard", &self.shard);
        Ok(match self.operation.as_str() {
            "spread" => {
                let table = optional(&self.table);
                let tables = table.as_deref().unwrap_or("all sharded tables");
                let text = format!("Spread {tables} over all enabled shards");
                let spread = ReshardOperation::Spread {
                    table,
                    by_load: false,
                    by_size: false,
                };
                (spread, text)
            }
            "drain" => {
                let shard = shard()?;
                let text = format!("Move all rows off shard {shard}");
                let shards = vec![shard];
                (ReshardOperation::Drain { shards }, text)
            }
            "rule" => {
                let table = table()?;
                let clause = required("SHARD BY", &self.clause)?;
                let text = format!("Change {table} to SHARD BY {clause}");
                let tables = vec![TableRule { table, clause }];
                (ReshardOperation::Rules { tables }, text)
            }
            "partition" => {
                let table = table()?;
                let shard = shard()?;
                let partition = required("Partition", &self.partition)?;
                let text = format!("Move partition {partition} of {table} to shard {shard}");
                let moved = ReshardOperation::Move {
                    table,
                    partition,
                    shard,
                };
                (moved, text)
            }
            "key" => {
                let table = table()?;
                let key = required("Key", &self.key)?;
                let shard = shard()?;
                let text = format!("Move key {key} of {table} to shard {shard}");
                (ReshardOperation::Key { table, key, shard }, text)
            }
            other => return Err(format!("there is no operation '{other}': reload the page")),
        })
    }

    fn reshard(&self) -> Result<Action, String> {
        let (operation, text) = self.reshard_operation()?;
        let auto = !self.auto.is_empty();
        let limits = LimitChange {
            rows_per_second: number("Max rows per second", &self.rows_per_second)?,
            pause_ms_max: number("Max cutover pause", &self.pause_ms_max)?,
            ..LimitChange::default()
        };
        let all = limits.apply_to(&ReshardLimits::default());
        let cutover = if auto {
            "as soon as all rows are copied"
        } else {
            "on request"
        };
        let rate = match all.rows_per_second {
            0 => "no limit".to_string(),
            rows => formatting::count(rows),
        };
        Ok(Action {
            title: "Start resharding".to_string(),
            effect: "The rows are copied to shadow tables, while the tables stay readable and writable. \
                Until its cutover, the job can be cancelled.",
            facts: vec![
                ("Operation", text),
                ("Cutover", cutover.to_string()),
                ("Max rows per second", rate),
                ("Max cutover pause", format!("{} ms", all.pause_ms_max)),
                ("Rollback window", formatting::span(all.rollback_window_s)),
            ],
            done: "Started resharding.".to_string(),
            command: Some(AdminCommand::Reshard {
                operation,
                auto,
                limits,
                external: ExternalServerOptions::default(),
            }),
        })
    }

    fn control_job(&self, catalog: &Catalog) -> Result<Action, String> {
        let job = number::<u64>("Job", &self.job)?.unwrap_or_default();
        let Some(known) = catalog.reshards.get(&JobId(job)) else {
            return Err(format!(
                "resharding job {job} has ended or does not exist: see the Jobs page"
            ));
        };
        let set_goal = |goal: Goal| AdminCommand::SetReshardGoal { job, goal };
        let control = |request: JobRequest| AdminCommand::ControlJob { job, request };
        let (verb, done, command, effect) = match self.operation.as_str() {
            "cutover" => (
                "Cut over",
                "Requested the cutover of",
                set_goal(Goal::CutOver),
                "Statements on the tables are buffered briefly. Then the new shards serve the rows.",
            ),
            "rollback" => (
                "Roll back",
                "Requested the rollback of",
                set_goal(Goal::RolledBack),
                "The old shards serve the rows again, with all changes since the cutover. The job then ends.",
            ),
            "finish" => (
                "Finish",
                "Requested the cleanup of",
                set_goal(Goal::Finished),
                "The old tables are dropped. The job can then no longer be rolled back.",
            ),
            "cancel" => (
                "Cancel",
                "Requested the cancellation of",
                control(JobRequest::Cancel),
                "The shadow tables are dropped, and the rows stay on their current shards.",
            ),
            "pause" => (
                "Pause",
                "Paused",
                control(JobRequest::Pause),
                "The backfill and the cutover are suspended. Catch-up continues.",
            ),
            "resume" => (
                "Resume",
                "Resumed",
                control(JobRequest::Resume),
                "The job continues where it was paused.",
            ),
            other => return Err(format!("there is no request '{other}': reload the page")),
        };
        Ok(Action {
            title: format!("{verb} resharding job {job}"),
            effect,
            facts: vec![
                ("Job", known.spec.text.clone()),
                ("Phase", known.phase.name().replace('_', " ")),
            ],
            done: format!("{done} resharding job {job}."),
            command: Some(command),
        })
    }

    fn switchover(&self, catalog: &Catalog) -> Result<Action, String> {
        let name = self.instance.as_str();
        let found = catalog.shards.values().find_map(|shard| {
            let replica = shard.instances().iter().find(|i| i.name == name)?;
            Some((shard, replica))
        });
        let Some((shard, replica)) = found else {
            return Err(format!(
                "there is no instance '{name}': see the Topology page"
            ));
        };
        let command = ReplicationCommand::Switchover {
            shard: shard.name.clone(),
            to: Some(name.to_string()),
            force: false,
        };
        Ok(Action {
            title: format!("Switch over shard {}", shard.name),
            effect: "The shard's statements are buffered while the replica is promoted, and the current \
                primary becomes a replica. If a transaction outlasts the setting switchover_drain_ms, the \
                switchover is abandoned.",
            facts: vec![
                ("Current primary", describe_instance(shard.primary())),
                ("New primary", describe_instance(replica)),
            ],
            done: format!("The primary of shard {} is now {name}.", shard.name),
            command: Some(AdminCommand::Replication(command)),
        })
    }

    fn backup(&self, catalog: &Catalog) -> Action {
        let known = catalog.backups.destination.as_ref();
        let key_file = optional(&self.key_file);
        // A key file without a location is meant for the cluster's location.
        let own = known.filter(|_| key_file.is_some());
        let location = optional(&self.location).or_else(|| own.map(|d| d.location.clone()));
        let destination = location.map(|location| BackupDestination { location, key_file });
        let method = match self.backup_method.as_str() {
            "physical" => BackupMethod::Physical,
            _ => BackupMethod::Logical,
        };
        let mut facts = vec![("Method", method.name().to_string())];
        if let Some(used) = destination.as_ref().or(known) {
            // The cluster's location keeps its key unless another one is given.
            let same = known.filter(|d| d.location == used.location);
            let key = used.key_file.as_ref();
            let encryption = match key.or_else(|| same.and_then(|d| d.key_file.as_ref())) {
                Some(file) => format!("with the key in {file}"),
                None => "none".to_string(),
            };
            facts.push(("Location", used.location.clone()));
            facts.push(("Encryption", encryption));
        }
        let options = BackupOptions {
            method,
            ..BackupOptions::default()
        };
        Action {
            title: "Start a backup".to_string(),
            effect: "A job copies every shard while the cluster serves. The backup is kept until it is \
                deleted.",
            facts,
            done: "Started a backup.".to_string(),
            command: Some(AdminCommand::Backup(BackupCommand::CreateBackup {
                destination,
                options,
            })),
        }
    }
}

fn describe_instance(instance: &Instance) -> String {
    let text = format!("{} at {}:{}", instance.name, instance.host, instance.port);
    if instance.zone.is_empty() {
        text
    } else {
        format!("{text} in zone {}", instance.zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command_of(fields: serde_json::Value) -> Result<Option<AdminCommand>, String> {
        let form: ActionForm = serde_json::from_value(fields).unwrap();
        Ok(form.to_action(&Catalog::default())?.command)
    }

    #[test]
    fn invalid_fields_are_named() {
        let key = serde_json::json!({"kind": "reshard", "operation": "key", "table": "d.t"});
        assert!(command_of(key).unwrap_err().contains("field Key"));
        let pause =
            serde_json::json!({"kind": "reshard", "operation": "spread", "pause_ms_max": "-1"});
        assert!(command_of(pause).unwrap_err().contains("Max cutover pause"));
    }

    #[test]
    fn a_blank_location_selects_that_of_the_cluster() {
        let command = command_of(serde_json::json!({"kind": "backup", "location": " "}));
        let expected = BackupCommand::CreateBackup {
            destination: None,
            options: BackupOptions::default(),
        };
        assert_eq!(command, Ok(Some(AdminCommand::Backup(expected))));
    }
}
