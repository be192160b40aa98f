//! An in-memory disk that loses unsynced writes on power loss.

use meta::disk::{Disk, DiskError, DiskResult, Durable};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

#[derive(Debug, Default, Clone)]
struct Data {
    log: BTreeMap<u64, Vec<u8>>,
    blobs: BTreeMap<String, Vec<u8>>,
}

#[derive(Debug, Default)]
struct MediumState {
    durable: Data,
    now: Data,
    /// Incremented on each power loss, which invalidates all earlier handles.
    power: u64,
}

/// A node's storage medium, which survives restarts.
#[derive(Debug, Default, Clone)]
pub struct Medium(Arc<Mutex<MediumState>>);

impl Medium {
    /// Returns a handle for a starting node.
    pub fn attach(&self) -> SimDisk {
        let power = self.0.lock().unwrap().power;
        SimDisk {
            medium: self.clone(),
            power,
        }
    }

    /// Discards unsynced writes and invalidates all handles.
    pub fn cut_power(&self) {
        let mut p = self.0.lock().unwrap();
        p.power += 1;
        p.now = p.durable.clone();
    }
}

/// A handle to a [`Medium`] that is valid until the next power loss.
pub struct SimDisk {
    medium: Medium,
    power: u64,
}

impl SimDisk {
    fn with<T>(&self, durable: Durable, f: impl FnOnce(&mut Data) -> T) -> DiskResult<T> {
        let mut p = self.medium.0.lock().unwrap();
        if p.power != self.power {
            return Err(DiskError::new(Path::new("sim"), "the power is off"));
        }
        let out = f(&mut p.now);
        if durable == Durable::Now {
            p.durable = p.now.clone();
        }
        Ok(out)
    }
}

impl Disk for SimDisk {
    fn append(&self, entries: &[(u64, Vec<u8>)]) -> DiskResult<()> {
        self.with(Durable::Now, |d| d.log.extend(entries.iter().cloned()))
    }

    fn read(&self, from: u64, to: u64) -> DiskResult<Vec<(u64, Vec<u8>)>> {
        let range = |d: &mut Data| {
            d.log
                .range(from..to)
                .map(|(n, e)| (*n, e.clone()))
                .collect()
        };
        self.with(Durable::Later, range)
    }

    fn last(&self) -> DiskResult<Option<(u64, Vec<u8>)>> {
        let last = |d: &mut Data| d.log.last_key_value().map(|(n, e)| (*n, e.clone()));
        self.with(Durable::Later, last)
    }

    fn truncate(&self, from: u64) -> DiskResult<()> {
        self.with(Durable::Now, |d| drop(d.log.split_off(&from)))
    }

    fn purge(&self, through: u64, name: &str, blob: &[u8]) -> DiskResult<()> {
        self.with(Durable::Now, |d| {
            d.log = d.log.split_off(&(through + 1));
            d.blobs.insert(name.to_string(), blob.to_vec());
        })
    }

    fn put(&self, name: &str, blob: &[u8], durable: Durable) -> DiskResult<()> {
        self.with(durable, |d| {
            d.blobs.insert(name.to_string(), blob.to_vec());
        })
    }

    fn get(&self, name: &str) -> DiskResult<Option<Vec<u8>>> {
        self.with(Durable::Later, |d| d.blobs.get(name).cloned())
    }
}
