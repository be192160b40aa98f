//! CREATE TABLE ... LIKE a table that is not on all shards of the new one: they get its definition as text.

use super::Change;
use crate::session::Stop;
use catalog::{ShardId, TableName};
use schema::foreign_key::without;
use sql::ddl::CreateTable;
use sql::ident::{quote_name, quote_qualified};

/// What stands in front of the next id of a table.
const NEXT_ID: &str = " AUTO_INCREMENT=";

impl Change<'_> {
    /// The statement that makes the new table; `None` if LIKE works on each shard, or nothing like it is
    /// asked.
    pub(super) async fn spelled_out(
        &self,
        t: &CreateTable,
        name: &TableName,
        shards: &[ShardId],
    ) -> Result<Option<String>, Stop> {
        let Some(like) = &t.like else { return Ok(None) };
        let (like, model) = self.table(like)?;
        let there = self.shards_of(&model);
        let Some(from) = there
            .first()
            .filter(|_| shards.iter().any(|s| !there.contains(s)))
        else {
            return Ok(None);
        };
        let mut conn = self.connect_strongest(*from).await?;
        let create = schema::exact::definition(&mut conn, &like).await?;
        let head = format!("CREATE TABLE {} ", quote_name(&like.table));
        let rest = create.strip_prefix(&head).and_then(without);
        Ok(rest.map(|rest| {
            let rest = match self.worker.flavor.get().mariadb {
                true => rest,
                false => without_names_of_checks(&rest),
            };
            let condition = if t.if_not_exists {
                "IF NOT EXISTS "
            } else {
                ""
            };
            let name = quote_qualified(&name.database, &name.table);
            format!("CREATE TABLE {condition}{name} {}", without_next_id(&rest))
        }))
    }
}

/// MySQL takes each name once in a database, and gives others at LIKE. Each check has a line of its own.
fn without_names_of_checks(create: &str) -> String {
    let of_line = |line: &str| {
        let named = line.strip_prefix("  CONSTRAINT `");
        match named.and_then(|rest| rest.split_once("` CHECK (")) {
            Some((_, check)) => format!("  CHECK ({check}"),
            None => line.to_string(),
        }
    };
    create.split_inclusive('\n').map(of_line).collect()
}

/// The new table begins with ids of its own. The options stand behind the parenthesis that begins a line.
fn without_next_id(create: &str) -> String {
    let options = create.rfind("\n)").unwrap_or(0);
    let Some(at) = create[options..].find(NEXT_ID).map(|at| at + options) else {
        return create.to_string();
    };
    let behind = create[at + NEXT_ID.len()..].trim_start_matches(|c: char| c.is_ascii_digit());
    format!("{}{behind}", &create[..at])
}

#[cfg(test)]
mod tests {
    use super::without_next_id;

    #[test]
    fn only_the_next_id_is_left_out() {
        let create = "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB AUTO_INCREMENT=12 DEFAULT \
             CHARSET=utf8mb4";
        let expected =
            "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";
        assert_eq!(without_next_id(create), expected);
        assert_eq!(without_next_id(expected), expected);
    }
}
