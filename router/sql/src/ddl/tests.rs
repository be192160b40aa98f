//! Tests of the DDL parser.

use super::*;
use crate::shard_by::ShardBy;
use crate::{Flavor, LexMode, Lexed};

fn p(sql: &str) -> Option<Result<Ddl, ClauseError>> {
    let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
    parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
}

fn table(sql: &str) -> CreateTable {
    match p(sql) {
        Some(Ok(Ddl::CreateTable(t))) => t,
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn create_table_with_a_clause() {
    let sql = "CREATE TABLE IF NOT EXISTS d.t (a int, FOREIGN KEY (a) REFERENCES u (b)) \
               ENGINE=InnoDB SHARD BY HASH (a)";
    let t = table(sql);
    assert_eq!(t.table.to_string(), "d.t");
    assert_eq!(&sql[t.clause.unwrap()], "SHARD BY HASH (a)");
    assert_eq!(t.foreign_keys[0].columns, ["a"]);
    assert!(t.if_not_exists && !t.temporary);
}

#[test]
fn create_table_with_a_comment() {
    let t = table("create table x (a int) comment 'shard by hash(a)' engine=innodb");
    assert!(matches!(t.rule.unwrap().by, ShardBy::Hash { .. }) && t.clause.is_none());
    assert_eq!(
        table("create table x (a int comment 'shard by hash(a)')").rule,
        None
    );
    assert!(
        p("create table x (a int) comment='shard by magic'")
            .unwrap()
            .is_err()
    );
}

#[test]
fn other_creates() {
    assert!(table("create table a like b").like.is_some());
    assert!(table("create table a as select 1").query.is_some());
    assert!(table("create table a (b int) select 1").query.is_some());
    assert!(table("create temporary table a (b int)").temporary);
    for (text, query) in [
        ("(b int) with system versioning", None),
        (
            "(b int) partition by list (b) (partition p values in (1))",
            None,
        ),
        ("((select 1))", Some(3)),
        ("(with w as (select 1) select * from w)", Some(3)),
        ("with system as (select 1) select * from system", Some(3)),
        ("as (values (1), ((select 2)))", Some(4)),
        ("(b int) comment 'with' ignore (select 1 b)", Some(10)),
    ] {
        assert_eq!(
            table(&format!("create table a {text}")).query,
            query,
            "{text}"
        );
    }
    let Some(Ok(Ddl::CreateDatabase { shard, .. })) = p("create database d default shard s2")
    else {
        panic!()
    };
    assert_eq!(shard.unwrap().1, "s2");
    assert!(matches!(
        p("create definer=`a`@`%` sql security invoker view v (x) as select 1"),
        Some(Ok(Ddl::CreateView { .. }))
    ));
    assert!(matches!(p("create unique index i on t (a, b(10))"),
        Some(Ok(Ddl::CreateIndex { unique: true, columns, .. })) if columns == ["a"]));
    assert!(matches!(
        p("create or replace procedure p() select 1"),
        Some(Ok(Ddl::Routine(_)))
    ));
    assert_eq!(p("create user x"), None);
}

#[test]
fn trigger_head_is_parsed() {
    let of = |sql: &str| {
        let text = sql.as_bytes();
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        let head = trigger(Cursor::new(text, &lexed.tokens, mode))?;
        Some(format!(
            "{} {} | {}",
            head.event,
            head.table,
            &sql[head.body..]
        ))
    };
    let simple = "create trigger t before insert on d.x for each row set new.a = 1";
    assert_eq!(
        of(simple).as_deref(),
        Some("BEFORE INSERT d.x | set new.a = 1")
    );
    let all = "create or replace definer = `on`@`%` trigger if not exists `on` after update on `on` \
               for each row follows u set @a = 1";
    assert_eq!(of(all).as_deref(), Some("AFTER UPDATE on | set @a = 1"));
    assert_eq!(
        of("create procedure p() begin create trigger t before insert on x; end"),
        None
    );
    assert_eq!(of("drop trigger t"), None);
}

#[test]
fn alter_actions_are_extracted() {
    let actions = |sql: &str| match p(sql) {
        Some(Ok(Ddl::AlterTable { actions, .. })) => actions,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        actions("alter table t drop column a, modify b int, add c int"),
        [
            AlterAction::Column("a".into()),
            AlterAction::Redefined {
                column: "b".into(),
                tokens: crate::TokenRange::new(7, 10)
            },
            AlterAction::Column("b".into()),
            AlterAction::Other
        ]
    );
    assert_eq!(
        actions("alter table t add unique key u (a, b)"),
        [AlterAction::UniqueKey(vec!["a".into(), "b".into()])]
    );
    assert_eq!(
        actions("alter table t add column x int unique"),
        [AlterAction::UniqueKey(vec!["x".into()])]
    );
    assert_eq!(
        actions("alter table t add unique key u (a(3), b)"),
        [AlterAction::UniqueKey(vec!["b".into()])],
        "a prefix of a is not a"
    );
    for (added, keys) in [
        ("unique u ((id div 10))", &[&[][..]][..]),
        ("unique ((lower(a)), id desc)", &[&["id"]]),
        ("(a int unique, key (id))", &[&["a"]]),
        ("column (a int key, b int)", &[&["a"]]),
        ("(unique (id), unique (a))", &[&["id"], &["a"]]),
        ("(a int primary key check (id))", &[&["a"]]),
    ] {
        let key = |k: &&[&str]| AlterAction::UniqueKey(k.iter().map(|c| c.to_string()).collect());
        let found = actions(&format!("alter table t add {added}"));
        assert_eq!(found, Vec::from_iter(keys.iter().map(key)), "{added}");
    }
    assert!(matches!(
        actions("alter table t rename to d.u")[0],
        AlterAction::RenameTo(_)
    ));
    assert!(matches!(
        actions("alter table t add constraint f foreign key (a) references u (b)")[0],
        AlterAction::ForeignKey(_)
    ));
    assert_eq!(
        actions("alter table t comment='shard by hash(x)'"),
        [AlterAction::RuleComment]
    );
    assert_eq!(
        actions("alter table t drop primary key"),
        [AlterAction::Other]
    );
}

#[test]
fn drops_and_renames() {
    assert!(matches!(p("drop table if exists a, b.c"),
        Some(Ok(Ddl::DropTable { tables, if_exists: true, .. })) if tables.len() == 2));
    assert!(matches!(
        p("rename table a nowait to b, c wait 3 to d"),
        Some(Ok(Ddl::RenameTable { pairs, .. })) if pairs.len() == 2
    ));
    assert!(matches!(p("truncate t"), Some(Ok(Ddl::Truncate(_)))));
    assert!(matches!(
        p("drop index i on t"),
        Some(Ok(Ddl::DropIndex(_)))
    ));
    assert!(matches!(p("analyze table a, b"), Some(Ok(Ddl::Maintain(v))) if v.len() == 2));
    assert_eq!(p("select 1"), None);
}
