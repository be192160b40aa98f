//! The adapter of PostgreSQL shards: serves the MySQL protocol in-process, over one connection to PostgreSQL
//! and one to the dialect shard.
//!
//! PostgreSQL stores the rows and runs the statements that `postgres_sql` translates. The dialect
//! shard checks syntax and privileges, describes results, and evaluates all other statements on temporary
//! tables. See docs/decisions/postgresql.md.

mod adapter;
mod backend;
pub mod check;
mod dialect;
pub mod dump;
mod failure;
mod plans;
mod request;
mod responder;
mod server;
mod session;
mod variables;

pub use adapter::PostgresAdapter;
