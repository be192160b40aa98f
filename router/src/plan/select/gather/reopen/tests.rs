//! Tests which statements reopen a temporary table, and how they are rewritten.

use super::*;
use catalog::definition::TableDefinition;
use catalog::{Catalog, Placement, ShardId, Table, TableId};
use sql::{Flavor, LexMode, Lexed};

fn catalog() -> Catalog {
    let mut c = Catalog::default();
    for (n, (database, name)) in [("d", "t"), ("d", "u"), ("d", "groups"), ("e", "t")]
        .into_iter()
        .enumerate()
    {
        c.databases
            .entry(database.to_string())
            .or_insert(catalog::Database {
                default_shard: ShardId(1),
            });
        c.insert_table(Table {
            id: TableId(n as u64 + 1),
            name: TableName::new(database, name),
            placement: Placement::Single(ShardId(1)),
            definition: TableDefinition::of_names(["a", "b"]).into(),
            auto_increment: None,
            options: Default::default(),
        });
    }
    c
}

fn with<T>(sql: &str, f: impl FnOnce(PlanContext<'_>, &[Token]) -> T) -> T {
    let mode = LexMode::default();
    let flavor = Flavor::default();
    let lexed = Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
    let catalog = catalog();
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog: &catalog,
        database: Some("d"),
        mode,
        flavor,
    };
    f(ctx, &lexed.tokens)
}

fn once(sql: &str, added: Option<&str>) -> Result<Option<ReopenRewrite>, &'static str> {
    let tables = ["t", "u", "groups"].map(|t| TableName::new("d", t));
    let added = added.map(|t| TableName::new("d", t));
    with(sql, |ctx, tokens| {
        avoid_reopen(ctx, sql.as_bytes(), tokens, &tables, added.as_ref())
    })
}

fn text(sql: &str, added: Option<&str>) -> String {
    let once = once(sql, added)
        .unwrap()
        .expect("the statement is rewritten");
    String::from_utf8(once.text).unwrap()
}

#[test]
fn single_references_are_not_rewritten() {
    for sql in [
        "SELECT t.a, u.b FROM t JOIN u ON t.a = u.b WHERE t.a IN (1, 2)",
        "WITH c AS (SELECT a FROM t) SELECT c.a FROM c, u",
        "WITH c AS (SELECT 1 a) SELECT * FROM c x JOIN c y",
        "WITH RECURSIVE c AS (SELECT a FROM t UNION SELECT a + 1 FROM c) SELECT a FROM c",
        "WITH t AS (SELECT 1 AS a) SELECT x.a FROM t x JOIN t y",
        "SELECT t.a FROM e.t JOIN d.t AS x USING (a) GROUP BY t.a WITH ROLLUP",
        "DELETE u, t FROM t JOIN u USING (a)",
        "DELETE FROM t USING t JOIN u ON t.a = u.a",
        "SELECT a FROM t WHERE MAGIC a FROM u",
    ] {
        assert_eq!(once(sql, None), Ok(None), "{sql}");
    }
}

#[test]
fn repeated_references_use_duplicates() {
    for (sql, new) in [
        (
            "SELECT * FROM t a, t WHERE t.a > ALL (SELECT a FROM d.t WHERE d.t.b) LIMIT 1",
            "SELECT * FROM t a, `d`.`__shardwright_copy_0` AS `t` WHERE t.a > ALL (SELECT a FROM \
             `d`.`__shardwright_copy_1` AS `t` WHERE d.t.b) LIMIT 1",
        ),
        (
            "SELECT a FROM t UNION SELECT b FROM t AS `t 2`",
            "SELECT a FROM t UNION SELECT b FROM `d`.`__shardwright_copy_0` AS `t 2`",
        ),
        (
            "SELECT 1 FROM `groups` WHERE a < (SELECT MAX(a) FROM `groups` USE INDEX (a))",
            "SELECT 1 FROM `groups` WHERE a < (SELECT MAX(a) FROM `d`.`__shardwright_copy_0` AS `groups` \
             USE INDEX (a))",
        ),
        (
            "SELECT 1 FROM t x JOIN t y ON y.a IN (1, 2), t z",
            "SELECT 1 FROM t x JOIN `d`.`__shardwright_copy_0` y ON y.a IN (1, 2), \
             `d`.`__shardwright_copy_1` z",
        ),
        (
            "WITH t AS (SELECT a FROM t) SELECT x.a FROM t x, d.t y",
            "WITH t AS (SELECT a FROM t) SELECT x.a FROM t x, `d`.`__shardwright_copy_0` y",
        ),
    ] {
        assert_eq!(text(sql, None), new);
    }
}

#[test]
fn each_cte_reference_gets_its_own_cte() {
    assert_eq!(
        text("WITH c AS (SELECT a FROM t) SELECT * FROM c x JOIN c", None),
        "WITH c AS (SELECT a FROM t), __shardwright_with_1 AS (SELECT a FROM `d`.`__shardwright_copy_0` AS \
         `t`) SELECT * FROM c x JOIN __shardwright_with_1 AS `c`"
    );
}

#[test]
fn write_target_keeps_its_name() {
    let new = text(
        "DELETE t FROM (SELECT MIN(a) k FROM t) m JOIN t ON t.a > m.k",
        None,
    );
    assert_eq!(
        new,
        "DELETE t FROM (SELECT MIN(a) k FROM `d`.`__shardwright_copy_0` AS `t`) m JOIN t ON t.a > m.k"
    );
    let new = text(
        "INSERT INTO t SELECT a, b FROM t ON DUPLICATE KEY UPDATE a = 1, b = 2",
        Some("t"),
    );
    assert!(
        new.starts_with("INSERT INTO t SELECT a, b FROM `d`.`__shardwright_copy_0` AS `t` ON"),
        "{new}"
    );
}

#[test]
fn unsafe_rewrites_are_refused() {
    for sql in [
        "WITH c AS (SELECT a FROM t WHERE RAND() < 0.5) SELECT * FROM c x JOIN c y",
        "WITH c AS (SELECT a FROM t WHERE a > ?), e AS (SELECT a FROM c) SELECT * FROM e x JOIN e y",
        "WITH T AS (SELECT a FROM t) SELECT COUNT(*) FROM T JOIN t",
        "SELECT a FROM t WHERE MAGIC a FROM t",
        "WITH c AS (SELECT a FROM t WHERE MAGIC a) SELECT a FROM c JOIN c y",
    ] {
        assert!(once(sql, None).is_err(), "{sql}");
    }
    let many = format!("SELECT 1 FROM t{}", ", t".repeat(COPIES_MAX + 1));
    assert!(once(&many, None).is_err());
}

#[test]
fn mysql_rejects_subqueries_on_the_target() {
    for (sql, refused) in [
        ("UPDATE t SET b = 1 WHERE a IN (SELECT b FROM u)", false),
        ("UPDATE t SET b = 1 WHERE a IN (SELECT b FROM d.t)", true),
        ("UPDATE t SET b = 1 WHERE a IN (SELECT b FROM e.t)", false),
        ("UPDATE t SET b = (SELECT MAX(t.b) FROM t)", true),
        (
            "UPDATE t SET b = 1 WHERE a IN (SELECT b FROM (SELECT b FROM t) x)",
            false,
        ),
        ("DELETE FROM t WHERE a IN (SELECT b FROM t)", true),
        ("DELETE t FROM u JOIN t USING (a)", false),
    ] {
        let found = with(sql, |ctx, tokens| {
            let parsed = sql::parse::parse(sql.as_bytes(), tokens, ctx.mode).unwrap();
            let a = Analysis::of(ctx, sql.as_bytes(), tokens, &parsed);
            subquery_reads_target(&a, &[&TableName::new("d", "t")])
        });
        assert_eq!(found, refused, "{sql}");
    }
}
