//! Locking for DDL: the cluster-wide DDL lock, metadata locks on the shards, and DDL under LOCK TABLES.

pub(crate) mod ddl_lock;
pub(crate) mod lock_tables;
pub(crate) mod metadata_locks;
