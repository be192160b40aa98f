//! Plans CREATE, ALTER and DROP DATABASE.

use super::shard_statement::{ClientReply, ShardStatement, TableLocking};
use super::{DdlPlanner, JobScope, RowEffect, SchemaPlan, Step};
use catalog::ShardId;
use catalog::job::Effect;
use router::plan::ddl::text::SchemaObject;
use sql::ident::quote_name;

fn drop_sql(scope: &JobScope) -> String {
    let names = scope.objects.iter().map(|name| quote_name(&name.database));
    SchemaObject::Database.drop_if_exists(&String::from_iter(names))
}

impl DdlPlanner<'_> {
    /// `is_new` is false if a shard has the database already, which a rollback must not drop then.
    pub(crate) fn create_database(
        self,
        scope: JobScope,
        sql: &str,
        default_shard: ShardId,
        is_new: bool,
    ) -> SchemaPlan {
        let statement = if is_new {
            ShardStatement::creation(sql, self.in_parallel(&scope.shards), Some(drop_sql(&scope)))
        } else {
            ShardStatement::new(sql, self.first_alone(&scope))
        };
        let mut plan = self.begin(scope, Some(sql), RowEffect::Kept);
        let name = plan.subject().database;
        plan.push(Step::GrantDatabase(name.clone()));
        plan.execute(statement);
        plan.push(Step::CopyCollation(
            self.catalog.describing_shard(default_shard),
        ));
        plan.finish_with(Effect::CreateDatabase {
            name,
            default_shard,
        })
    }

    pub(crate) fn alter_database(self, scope: JobScope, sql: &str) -> SchemaPlan {
        let mut plan = self.begin(scope, Some(sql), RowEffect::Kept);
        plan.execute(ShardStatement::new(sql, self.first_alone(&plan.scope)));
        if let Some(known) = self.catalog.databases.get(&plan.subject().database) {
            let source = self.catalog.describing_shard(known.default_shard);
            plan.push(Step::CopyCollation(source));
        }
        plan.finish_with(Effect::Nothing)
    }

    pub(crate) fn drop_database(self, scope: JobScope) -> SchemaPlan {
        let sql = drop_sql(&scope);
        let mut plan = self.begin(scope, Some(&sql), RowEffect::Changed);
        plan.execute(ShardStatement {
            locks: TableLocking::WhenUnused,
            reply: ClientReply::First,
            ..ShardStatement::new(&sql, self.first_alone(&plan.scope))
        });
        let name = plan.subject().database;
        plan.finish_with(Effect::DropDatabase(name))
    }
}
