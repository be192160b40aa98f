//! The configuration keys that change while a proxy runs. A cluster setting overrides the file's value, and
//! SIGHUP reads the file again.

use crate::config::{self, Config, ConfigSource};
use catalog::Catalog;
use meta_client::MetaService;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::{family::Family, gauge::Gauge};
use prometheus_client::registry::Registry;
use stats::OnlineValue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Online values by `section.key`, which is also the name of the cluster setting.
type OnlineKeys = BTreeMap<&'static str, OnlineValue>;

/// Returns the values that can change online. They are shared with everything that was built from `config`.
fn online_keys(config: &Config) -> OnlineKeys {
    macro_rules! keys {
        ($($section:ident.$key:ident,)*) => {
            [$((concat!(stringify!($section), ".", stringify!($key)), config.$section.$key.clone()),)*]
        };
    }
    OnlineKeys::from(keys![
        proxy.max_connections,
        proxy.connections_per_user_max,
        proxy.handshake_timeout_ms,
        proxy.idle_timeout_s,
        proxy.write_timeout_s,
        proxy.shutdown_delay_s,
        proxy.shutdown_timeout_s,
        proxy.cutover_wait_ms,
        pool.connections_per_shard,
        pool.connections_per_user_percent,
        pool.wait_ms,
        pool.slow_client_ms,
        pool.gather_bytes_max,
        pool.gather_rows_max,
        pool.gather_timeout_ms,
        pool.repartition_bytes_max,
        pool.probe_wait_ms,
        pool.load_bytes_max,
        transactions.decision_wait_ms,
        transactions.snapshot_wait_ms,
        transactions.undo_rows_max,
        transactions.undo_bytes_max,
        transactions.undo_open_s_max,
        slow_log.threshold_ms,
        slow_log.per_second_max,
        slow_log.samples_per_second_max,
        alerts.pending_period_s,
        alerts.error_percent,
        alerts.replica_lag_s,
        alerts.restore_point_s,
    ])
}

/// The state of the configuration file when it was last read.
struct FileState {
    /// The values of the last valid file.
    values: BTreeMap<&'static str, u64>,
    /// The keys that differ from those at startup, and cannot change online.
    restart_keys: Vec<String>,
    is_invalid: bool,
}

impl FileState {
    fn new(keys: &OnlineKeys, restart_keys: Vec<String>) -> Self {
        Self {
            values: keys.iter().map(|(key, v)| (*key, v.get())).collect(),
            restart_keys,
            is_invalid: false,
        }
    }
}

/// Keeps the online values of a running proxy up to date.
pub(crate) struct OnlineConfig {
    keys: OnlineKeys,
    /// The file as it was at startup; `None` in a quickstart.
    source: Option<ConfigSource>,
    file: Mutex<FileState>,
    meta: Arc<dyn MetaService>,
}

impl OnlineConfig {
    /// Applies the cluster's settings to `config`, now and whenever the catalog changes.
    pub(crate) fn start(config: &Config, meta: Arc<dyn MetaService>) -> Arc<Self> {
        let keys = online_keys(config);
        let online = Arc::new(Self {
            file: Mutex::new(FileState::new(&keys, Vec::new())),
            source: config.source.clone(),
            keys,
            meta,
        });
        online.apply();
        let follower = online.clone();
        supervisor::spawn_local("cluster_settings", async move || {
            let mut updates = follower.meta.watch();
            // The catalog may have changed before this task started.
            updates.mark_changed();
            while updates.changed().await.is_ok() {
                follower.apply();
                supervisor::succeeded();
            }
        });
        online
    }

    fn file(&self) -> MutexGuard<'_, FileState> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets each value to the cluster's setting, or else to the file's.
    fn apply(&self) {
        let catalog: Arc<Catalog> = self.meta.watch().borrow().clone();
        let file = self.file();
        for ((key, online), in_file) in self.keys.iter().zip(file.values.values()) {
            let (value, source) = match catalog.key_override(key) {
                Some(value) => (value, "cluster setting"),
                None => (*in_file, "file"),
            };
            let before = online.replace(value);
            if before != value {
                tracing::info!(key, value, before, source, "configuration changed");
            }
        }
    }

    /// Reads the file again. An invalid file changes nothing.
    pub(crate) fn reload(&self) {
        let Some(source) = &self.source else {
            return tracing::info!("SIGHUP ignored: this proxy has no configuration file");
        };
        let new = match config::load(&source.path) {
            Ok(new) => new,
            Err(error) => {
                self.file().is_invalid = true;
                return tracing::error!(%error, "cannot reload the configuration; keeping the current one");
            }
        };
        let mut restart_keys = Vec::new();
        if let Some(new) = &new.source {
            restart_keys = changed_keys(&source.table, &new.table);
            restart_keys.retain(|key| !self.keys.contains_key(key.as_str()));
        }
        if !restart_keys.is_empty() {
            let keys = restart_keys.join(", ");
            tracing::warn!(keys, "these changes take effect at the next restart");
        }
        *self.file() = FileState::new(&online_keys(&new), restart_keys);
        self.apply();
        tracing::info!(file = %source.path.display(), "reloaded the configuration");
    }

    /// Adds the values in effect and the result of the last reload to a metrics page.
    pub(crate) fn encode(&self, page: &mut String) {
        let values = Family::<_, Gauge>::default();
        let restart = Gauge::<i64>::default();
        for (key, value) in &self.keys {
            let value = i64::try_from(value.get()).unwrap_or(i64::MAX);
            values.get_or_create(&[("key", *key)]).set(value);
        }
        let file = self.file();
        let failed = Gauge::<i64>::default();
        restart.set(file.restart_keys.len() as i64);
        failed.set(file.is_invalid.into());
        let mut registry = Registry::with_prefix("shardwright_config");
        let help = "Value in effect of a configuration key that can change online";
        registry.register("value", help, values);
        let help = "Keys of the reloaded file that take effect only at a restart";
        registry.register("restart_keys", help, restart);
        let help = "1 if the file was invalid at the last reload";
        registry.register("reload_failed", help, failed);
        // Writing to a String cannot fail.
        let _ = encode_registry(page, &registry);
    }
}

/// Returns the keys that differ between two files, as `section.key`. A list of tables counts as one key.
fn changed_keys(old: &toml::Table, new: &toml::Table) -> Vec<String> {
    let flatten = |file: &toml::Table| {
        let mut out = BTreeMap::new();
        for (section, value) in file {
            match value.as_table() {
                Some(keys) => {
                    out.extend(
                        keys.iter()
                            .map(|(key, v)| (format!("{section}.{key}"), v.clone())),
                    );
                }
                None => drop(out.insert(section.clone(), value.clone())),
            }
        }
        out
    };
    let old = flatten(old);
    let new = flatten(new);
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys
        .into_iter()
        .filter(|key| old.get(*key) != new.get(*key));
    changed.cloned().collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use catalog::settings::OVERRIDES;

    #[test]
    fn every_online_key_is_a_documented_cluster_setting() {
        let keys = online_keys(&toml::from_str("").unwrap());
        let settings: BTreeSet<_> = OVERRIDES.iter().map(|s| s.name).collect();
        assert_eq!(settings, keys.keys().copied().collect());
        let page = include_str!("../docs/reference/configuration.md");
        for setting in OVERRIDES {
            setting
                .check(&keys[setting.name].get().to_string())
                .unwrap();
            let (section, key) = setting.name.split_once('.').unwrap();
            let row = format!("| `[{section}]` |");
            let key = format!("`{key}`");
            let is_listed = page
                .lines()
                .any(|l| l.starts_with(&row) && l.contains(&key));
            assert!(is_listed, "{}", setting.name);
        }
    }

    #[test]
    fn added_removed_and_changed_keys_are_found() {
        let old = "[proxy]\nworkers = 1\nzone = 'a'\nname = 'p'\n[[users]]\nname = 'u'";
        let new = "[proxy]\nworkers = 2\nname = 'p'\n[log]\nfilter = ''\n[[users]]\nname = 'v'";
        let keys = changed_keys(&toml::from_str(old).unwrap(), &toml::from_str(new).unwrap());
        assert_eq!(keys, ["log.filter", "proxy.workers", "proxy.zone", "users"]);
    }
}
