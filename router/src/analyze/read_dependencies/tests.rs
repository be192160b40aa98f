//! Tests of point lookup detection and of the session state that reads depend on.

use super::*;
use catalog::definition::{Column, UniqueKey};
use catalog::*;
use sql::{Flavor, LexMode, Lexed, classify};

fn catalog() -> Catalog {
    let mut c = Catalog::default();
    let put = Command::PutShard {
        name: "s1".into(),
        host: "h".into(),
        port: 1,
    };
    c = c.apply(&put).unwrap();
    let shard = c.shard_ids()[0];
    let mut add = |id, name: &str, placement, definition: TableDefinition, generated: bool| {
        let table = Table {
            id: TableId(id),
            name: TableName::new("shop", name),
            placement,
            definition: definition.into(),
            auto_increment: generated.then(|| AutoIncrement {
                column: "id".into(),
                max: 1000,
            }),
            options: Default::default(),
        };
        c.insert_table(table);
    };
    let names = || TableDefinition::of_names(["id", "total"]);
    add(1, "orders", Placement::Single(shard), names(), true);
    add(2, "seen", Placement::View(shard), names(), true);
    add(3, "people", Placement::Single(shard), people(), false);
    c
}

fn people() -> TableDefinition {
    let column = |name: &str, data_type: &str, collation: &str| Column {
        name: name.into(),
        data_type: data_type.into(),
        collation: collation.into(),
        ..Column::default()
    };
    let key = |name: &str, columns: &[&str], partial: &[&str]| UniqueKey {
        name: name.into(),
        columns: columns.iter().map(|c| c.to_string()).collect(),
        partial: partial.iter().map(|c| c.to_string()).collect(),
    };
    TableDefinition {
        columns: vec![
            column("id", "bigint(20) unsigned", ""),
            column("part", "int(11)", ""),
            column("email", "varchar(200)", "utf8mb4_general_ci"),
            column("code", "char(10)", "ascii_bin"),
            column("notes", "longtext", "utf8mb4_general_ci"),
        ],
        unique_keys: vec![
            key("PRIMARY", &["id", "part"], &[]),
            key("email", &["email"], &[]),
            key("code", &["part"], &["code(3)"]),
        ],
        ..TableDefinition::default()
    }
}

fn needs(sql: &str) -> ReadDependencies {
    needs_of(sql, Flavor::default())
}

fn needs_of(sql: &str, flavor: Flavor) -> ReadDependencies {
    let catalog = catalog();
    let mode = LexMode::default();
    let lexed = Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
    let statement = classify(sql.as_bytes(), &lexed, mode);
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog: &catalog,
        database: Some("shop"),
        mode,
        flavor,
    };
    ReadDependencies::of(ctx, sql.as_bytes(), &lexed.tokens, &statement)
}

#[test]
fn a_whole_unique_key_finds_one_row() {
    for sql in [
        "SELECT total FROM orders WHERE id = 5",
        "SELECT total FROM orders o WHERE o.id = ? AND total = 7 LIMIT 1",
        "select t.total from shop.orders as t where shop.t.id = -5 order by total;",
        "SELECT `total` FROM `orders` WHERE `ID` = '5'",
    ] {
        assert!(needs(sql).unique, "{sql}");
    }
    for sql in [
        "SELECT total FROM orders WHERE total = 5",
        "SELECT total FROM orders WHERE id = 5 OR total = 1",
        "SELECT total FROM orders WHERE id = 5 + total",
        "SELECT total FROM orders WHERE id = total",
        "SELECT total FROM orders WHERE id > 5",
        "SELECT total FROM orders WHERE NOT id = 5",
        "SELECT total FROM orders WHERE id = 5 COLLATE x",
        "SELECT total FROM orders WHERE (id) = 5",
        "SELECT total FROM orders, orders b WHERE id = 5",
        "SELECT total FROM orders JOIN orders b WHERE id = 5",
        "SELECT total FROM orders WHERE id = 5 UNION SELECT 1",
        "SELECT total FROM orders WHERE id = (SELECT id FROM orders)",
        "SELECT total FROM seen WHERE id = 5",
        "SELECT total FROM orders",
        "DELETE FROM orders WHERE id = 5",
    ] {
        assert!(!needs(sql).unique, "{sql}");
    }
}

#[test]
fn routines_views_and_variables_depend_on_all_settings() {
    for sql in [
        "SELECT total FROM orders WHERE id IN (5, 6)",
        "SELECT COUNT(*), MAX(total) FROM orders a JOIN orders b USING (id)",
    ] {
        assert!(!needs(sql).all_settings, "{sql}");
    }
    for sql in [
        "SELECT f(total) FROM orders",
        "SELECT shop.count(total) FROM orders",
        "SELECT COUNT (total) FROM orders",
        "SELECT total FROM seen",
        "SELECT total, @@foreign_key_checks FROM orders",
        "SELECT o.id FROM orders o, performance_schema.session_variables",
        "SELECT 1",
        "SHOW TABLES",
    ] {
        assert!(needs(sql).all_settings, "{sql}");
    }
    let hint = "SELECT /*+ SET_VAR(unique_checks = 0) */ total FROM orders";
    assert!(needs_of(hint, Flavor::from_version("9.7.0")).all_settings);
}

#[test]
fn unqualified_names_depend_on_the_database() {
    assert!(!needs("SELECT total FROM shop.orders WHERE total > 5").database);
    assert!(!needs("SELECT o.total FROM shop.orders AS o").database);
    for sql in [
        "SELECT total FROM orders",
        "SELECT o.total FROM shop.orders o, orders",
        "SELECT o.total FROM shop.orders o JOIN orders",
        "SELECT total FROM shop.orders WHERE id IN (SELECT id FROM orders)",
        "SELECT DATABASE() FROM shop.orders",
        "SELECT total FROM shop.orders PARTITION (p) , orders",
    ] {
        assert!(needs(sql).database, "{sql}");
    }
}

#[test]
fn point_lookups_need_a_unique_key_and_a_small_row() {
    for sql in [
        "SELECT id, email FROM people WHERE part = 2 AND id = 5",
        "SELECT p.id FROM people p WHERE p.email = 'a@b' AND p.code = 'x'",
        "SELECT email, code AS c FROM people WHERE email = ?",
    ] {
        assert!(needs(sql).unique, "{sql}");
    }
    for sql in [
        "SELECT id FROM people WHERE id = 5",
        "SELECT id FROM people WHERE part = 5 AND code = 'abc'",
        // The string column is converted to a number in every row.
        "SELECT id FROM people WHERE email = 5",
        // The row size is unbounded.
        "SELECT * FROM people WHERE email = 'a@b'",
        "SELECT id, notes FROM people WHERE email = 'a@b'",
        "SELECT REPEAT(code, 100000) FROM people WHERE email = 'a@b'",
        "SELECT id, 'text' FROM people WHERE email = 'a@b'",
    ] {
        assert!(!needs(sql).unique, "{sql}");
    }
}

#[test]
fn subquery_conditions_do_not_identify_the_changed_row() {
    let catalog = catalog();
    let table = catalog.table("shop", "people").unwrap();
    let names_row = |sql: &str| {
        let mode = sql::LexMode::default();
        let flavor = sql::Flavor::default();
        let lexed = sql::Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
        changes_one_row(table, sql.as_bytes(), &lexed.tokens)
    };
    let update = "UPDATE people SET n = (SELECT n FROM v WHERE id = 1 AND part = 1 LIMIT 1)";
    assert!(names_row(&format!("{update} WHERE id = 2 AND part = 1")));
    assert!(!names_row(&format!("{update} WHERE n > 2")));
}

#[test]
fn only_a_required_key_limits_a_write_to_one_row() {
    let catalog = catalog();
    let table = catalog.table("shop", "people").unwrap();
    for (condition, is_one_row) in [
        ("id = 1 AND part = ?", true),
        (
            "(people.id = -1 AND (n > 2 OR n < 0)) AND part IN (3) LIMIT 1;",
            true,
        ),
        ("id = 1", false),
        ("id = 1 AND part IN (3, 4)", false),
        ("id = 1 AND part = 2 + n", false),
        ("id = 1 AND NOT (part = 2)", false),
        ("id = 1 AND part = 2 AND n = 3 OR n = 4", false),
        ("id = 1 AND n BETWEEN 0 AND part = 2", false),
        ("(id = 1 AND part = 2) = (n)", false),
    ] {
        let sql = format!("DELETE FROM people WHERE {condition}");
        let lexed =
            sql::Lexed::new(sql.as_bytes(), Default::default(), Default::default()).unwrap();
        let found = super::required_key::matches_one_row(table, sql.as_bytes(), &lexed.tokens);
        assert_eq!(found, is_one_row, "{condition}");
    }
}
