//! Fetches collation weights for non-ASCII string sharding keys under case- or accent-insensitive collations.
//! A server is queried once per string. Also fetches the offsets of named time zones, for TIMESTAMP keys.

use crate::session::ExecError;
use crate::worker::Worker;
use catalog::{Catalog, ShardId};
use router::bind::args::collation_weights::{CanonicalForm, CollatedText};
use router::bind::args::time_zone::SessionZone;
use schema::collation_weights;
use schema::collation_weights::WEIGHT_BATCH_MAX;
use std::collections::HashMap;

/// Fetches the weights that routing lacked. Returns true if any were fetched, so that routing should be
/// retried. If no server responds, they stay unknown: reads then go to every shard, and writes fail with an
/// error.
pub(crate) async fn fetch_missing(worker: &Worker, catalog: &Catalog, first: ShardId) -> bool {
    let missing = worker.text_keys.take_missing();
    if missing.is_empty() {
        return false;
    }
    let mut by_collation: HashMap<Box<str>, Vec<Box<[u8]>>> = HashMap::new();
    for (collation, text) in missing {
        by_collation.entry(collation).or_default().push(text);
    }
    let others = catalog.shards.keys().copied();
    let shards = std::iter::once(first).chain(others.filter(|o| *o != first));
    for shard in shards {
        match fetch_all(worker, shard, &by_collation).await {
            Ok(()) => return true,
            Err(stop) => tracing::debug!(?stop, "failed to fetch collation weights from a shard"),
        }
    }
    false
}

async fn fetch_all(
    worker: &Worker,
    shard: ShardId,
    by_collation: &HashMap<Box<str>, Vec<Box<[u8]>>>,
) -> Result<(), ExecError> {
    for (collation, texts) in by_collation {
        for chunk in texts.chunks(WEIGHT_BATCH_MAX) {
            let canonical = fetch_weights(worker, shard, collation, chunk).await?;
            for (text, canonical) in chunk.iter().zip(canonical) {
                let key: CollatedText = (collation.clone(), text.clone());
                worker.text_keys.learn(key, canonical);
            }
        }
    }
    Ok(())
}

async fn fetch_weights(
    worker: &Worker,
    shard: ShardId,
    collation: &str,
    texts: &[Box<[u8]>],
) -> Result<Vec<CanonicalForm>, ExecError> {
    let mut lease = worker.own_lease(shard).await?;
    let conn = lease.conn()?;
    if let Some(zone) = SessionZone::of_cache_key(collation) {
        let offsets = conn.utc_offsets(zone, texts).await?.into_iter();
        return Ok(offsets
            .map(|seconds| Ok(seconds.into_bytes().into()))
            .collect());
    }
    Ok(collation_weights::canonical(conn, collation, texts).await?)
}
