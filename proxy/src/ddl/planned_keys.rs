//! The foreign key plan that a DDL statement carries from planning to execution.

use catalog::TableName;
use schema::foreign_key_ddl::KeyPlan;

/// The plan for the foreign keys of the statement that is running.
pub(crate) struct PlannedKeys {
    pub table: TableName,
    pub plan: KeyPlan,
    /// ALTER TABLE as the shards get it, and as the client has sent it.
    pub rewritten: Option<(String, String)>,
}

impl PlannedKeys {
    /// Returns the client's statement if `sql` was derived from it. A job is identified by the former, since
    /// the latter depends on which shards have applied it.
    pub(crate) fn client_statement(&self, sql: &str) -> Option<String> {
        let (rewritten, sent) = self.rewritten.as_ref()?;
        (rewritten == sql).then(|| sent.clone())
    }
}
