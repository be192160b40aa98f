//! Tests which statements each privilege allows.

use super::*;
use crate::plan::{Plan, PlannedStatement};
use catalog::{Catalog, Grants, TableDefinition, TableName};
use sql::{Flavor, LexMode, Lexed};

fn catalog() -> Catalog {
    let mut c = Catalog::default();
    let shard = catalog::ShardId(1);
    for (id, name) in ["shop", "bank"].into_iter().enumerate() {
        let database = catalog::Database {
            default_shard: shard,
        };
        c.databases.insert(name.to_string(), database);
        let table = catalog::Table {
            id: catalog::TableId(id as u64 + 1),
            name: catalog::TableName::new(name, format!("{name}_t")),
            placement: catalog::Placement::Single(shard),
            definition: TableDefinition::of_names(["id", "a", "b", "v"]).into(),
            auto_increment: None,
            options: Default::default(),
        };
        c.insert_table(table);
    }
    c
}

fn may(grants: &[(&str, &str)], sql: &str) -> bool {
    let grant = |(on, privileges): &(&str, &str)| {
        let level = match on.split_once('.') {
            _ if *on == "*" => GrantLevel::Global,
            Some((database, table)) => GrantLevel::Table(TableName::new(database, table)),
            None => GrantLevel::Database(on.to_string()),
        };
        (level, privileges.parse().unwrap())
    };
    let user = Grants::from_iter(grants.iter().map(grant));
    let text = sql.as_bytes();
    let mode = LexMode::default();
    let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
    let catalog = catalog();
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog: &catalog,
        database: Some("shop"),
        mode,
        flavor: Flavor::default(),
    };
    let planned = PlannedStatement::of(ctx, text, &lexed);
    planned.privileges.possibly_missing(&user).is_none()
}

#[test]
fn read_privilege_allows_only_reads() {
    let read = [("shop", "read")];
    for sql in [
        "select * from shop_t",
        "select 1",
        "select x.a from shop.shop_t x",
        "select * from unknown_to_the_catalog",
        "explain select * from shop_t",
        "set @a = (select 1 from shop_t)",
        "show tables",
        "describe shop_t",
        "select table_name from information_schema.tables",
        "begin",
        "select a.x, b.y from shop_t a join shop_t b on a.i = b.i where a.x in (1, b.y) order by a.x",
        "select extract(year from a.d), trim(leading 'x' from a.s), least(a.x, b.y) from shop_t a",
        "select q.a from (select 1) as q (a), (select 2) r (b)",
        "select _ä from information_schema.tables",
        "select sql_no_cache (1), high_priority (a) from shop_t",
        "select distinct high_priority sql_no_cache (1)",
        "select * from shop_t a, lateral (values row(a.x)) b",
        "select 1 from dual",
        "select if (a, 1, 2), abs (a) from shop_t where a like 'x' escape ('|')",
        "select * from shop_t a, lateral (select a.x) b",
        "select * from json_table('[1]', '$[*]' columns (a tinyint(1) path '$')) j",
        "select 1 from shop_t a, shop_t b where (a.x, b.y) in ((1, 2))",
        "select a.x from shop_t a group by a.x, b.y having a.x limit 1, 2",
    ] {
        assert!(may(&read, sql), "{sql}");
    }
    for sql in [
        "select * from bank.bank_t",
        "select * from `bank` . bank_t",
        "select * from BANK.bank_t",
        "select * from shop_t where a in (select b from bank.bank_t)",
        "select * from stray.t",
        "insert into shop_t values (1)",
        "insert into unknown values (1)",
        "update shop_t set a = 1",
        "delete from shop_t",
        "analyze update shop_t set a = 1",
        "explain delete from shop_t",
        "call p()",
        "drop table shop_t",
        "create table n (a int)",
        "use bank",
        "show tables from bank",
        "show events from bank",
        "show create table bank.bank_t",
        "select * from mysql.user",
        "use mysql",
        "do (select count(*) from information_schema.processlist)",
        "do (select count(*) from information_schema.innodb_trx)",
        // A server folds these letters to I and K.
        "select * from information_schema.processl\u{130}st",
        "select * from information_schema.metadata_loc\u{212a}_info",
        "select f(1)",
        "select shop.update(1)",
        // With a space before the parenthesis, these are stored functions.
        "select max (1)",
        "select 1 in (now (1), 2)",
        "select columns(1), escape(2)",
        "select lateral(values(a)) from shop_t",
        "select max(distinct sql_cache(1))",
        "select sum(all sql_no_cache(1))",
        "select straight_join json_table(1)",
        "select trim('x' from json_table(1))",
        "select trim('x' from json_table((select 1 from json_table('1', '$' columns (a int path '$')) j)))",
        "do shop.f()",
        "lock tables shop_t read",
        "set global max_connections = 1",
        "show shards",
        "show instances",
        "select * from shop_t into outfile '/x'",
        "select load_file('/etc/passwd')",
        "select `load_file` ('/etc/passwd')",
        "begin not atomic execute immediate 'x'; end",
        "select b.* from shop_t a, secret.b b",
        "select b.* from (shop_t a, secret.b b)",
        "select * from shop_t a join shop_t b on a.x = 1, secret.c",
        "select * from shop_t straight_join secret.b",
        "delete shop_t, secret.b from shop_t",
    ] {
        assert!(!may(&read, sql), "{sql}");
    }
}

#[test]
fn cross_database_dml() {
    let grants = [("shop", "write"), ("bank", "read")];
    assert!(may(&grants, "insert into shop_t select * from bank.bank_t"));
    assert!(!may(&grants, "insert into bank.bank_t select 1"));
    assert!(!may(&grants, "update shop_t, bank.bank_t set bank_t.a = 1"));
}

/// Write does not imply read: returning data, or copying it to where the user can read it, requires both.
#[test]
fn write_does_not_imply_read() {
    let write = [("shop", "write"), ("bank", "read,write,ddl")];
    for sql in [
        "update shop.shop_t x set x.a = 1, x.b = 'b'",
        "delete from shop_t",
        "insert into shop_t values (1)",
        "select f(1)",
    ] {
        assert!(may(&write, sql), "{sql}");
    }
    let with =
        "with c as (select * from bank.bank_t) update shop_t join c using (a) set shop_t.b = 1";
    assert!(may(&[("shop", "read,write"), ("bank", "read")], with));
    assert!(!may(&[("shop", "read"), ("bank", "read,write")], with));
    assert!(!may(&[("shop", "read,write")], with));
    for sql in [
        "select * from shop_t for update",
        // As on a server: affected rows and errors about values reveal data.
        "update shop_t set a = 1 where b = 2",
        "update shop_t set a = b",
        "delete from shop_t where a = 1",
        "delete from shop_t order by a limit 1",
        "delete from shop_t returning *",
        "update shop_t set v = last_insert_id(v) where id = 1",
        "update shop_t set v = (@x := v)",
        "insert into shop_t select 77, @x := v from shop_t",
        "insert into bank.bank_t select * from shop_t",
        "update bank.bank_t b join shop_t s on s.a = b.a set b.a = s.b",
        "update bank.bank_t set a = (select a from shop_t)",
        "create temporary table bank.x as select * from shop_t",
    ] {
        assert!(!may(&write, sql), "{sql}");
    }
    // Tables that are only read require only the read privilege.
    assert!(may(
        &[("shop.shop_t", "insert")],
        "insert into shop_t (a) values (1)"
    ));
    assert!(!may(
        &[("shop.shop_t", "insert")],
        "insert into shop_t select * from shop_t"
    ));
    assert!(!may(
        &[("shop.shop_t", "insert, update")],
        "replace into shop_t values (1)"
    ));
    let both = [("shop", "read,write"), ("bank", "read")];
    for sql in [
        "update shop_t s join bank.bank_t b on b.a = s.a set s.a = b.b, s.c = 1",
        "delete s from shop_t as s, bank.bank_t where bank_t.a = s.a",
        "delete from s using shop_t s join bank.bank_t using (a)",
        "delete from shop_t where a in (select a from bank.bank_t)",
        "create temporary table x select * from bank.bank_t",
    ] {
        assert!(may(&both, sql), "{sql}");
    }
    for sql in [
        "update shop_t s join bank.bank_t b on b.a = s.a set s.a = 1, b.b = 2",
        "update shop_t s join (bank.bank_t) on bank_t.a = s.a set bank_t.b = 2",
        "create temporary table shop.x as select bank.f(1)",
        "delete s, bank.bank_t from shop_t s, bank.bank_t",
        "delete from bank.bank_t where a in (select a from shop_t)",
    ] {
        assert!(!may(&both, sql), "{sql}");
    }
}

#[test]
fn ddl_privilege() {
    let ddl = [("shop", "ddl")];
    assert!(may(&ddl, "create table n (a int)"));
    assert!(may(&ddl, "truncate table shop_t"));
    assert!(!may(&ddl, "alter table shop_t rename to bank.x"));
    assert!(!may(&ddl, "rename table shop_t to bank.x"));
    assert!(!may(&ddl, "create table n like bank.bank_t"));
    assert!(!may(&ddl, "create view v as select * from bank.bank_t"));
    assert!(!may(&ddl, "create procedure p() execute immediate 'x'"));
    assert!(!may(&ddl, "create database other"));
    for outside in [
        "create table n (a int) engine=myisam data directory='/tmp'",
        "create table n (a int) index directory '/tmp'",
        "create table n (a int) partition by hash (a) (partition p data directory = '/tmp')",
        "create table n (a int) engine=connect table_type=csv",
        "create table n (a int) engine 'FEDERATED'",
        "create table n (a int) engine=InnoDB connection='mysql://x'",
        "alter table shop_t engine = `spider`",
        "create function f returns string soname 'x.so'",
        "create server s foreign data wrapper mysql options (host 'x')",
    ] {
        assert!(!may(&ddl, outside), "{outside}");
    }
    assert!(may(
        &ddl,
        "create table n (server int, connection int, data int) engine=aria"
    ));
    assert!(!may(&[("shop", "create, alter")], "drop database shop"));
    assert!(may(&[("shop", "admin")], "drop database shop"));
    assert!(may(&[("*", "admin")], "create database other"));
    assert!(may(&[("*", "admin")], "select * from mysql.user"));
}

#[test]
fn sql_cache_is_a_function_on_mysql() {
    let text = b"select sql_cache(1)";
    for mariadb in [true, false] {
        let flavor = Flavor {
            mariadb,
            ..Flavor::default()
        };
        let lexed = Lexed::new(text, LexMode::default(), flavor).unwrap();
        assert_eq!(
            crate::analyze::unknown_call::stored_call(text, &lexed.tokens, flavor).is_none(),
            mariadb
        );
    }
}

/// Its identifiers would not match the catalog, so the privileges on their databases would go unchecked.
#[test]
fn statement_lexed_with_stale_name_case_is_refused() {
    let mut catalog = catalog();
    catalog.lower_case_names = true;
    let text = b"SELECT * FROM BANK.BANK_T";
    let mode = LexMode::default();
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog: &catalog,
        database: None,
        mode,
        flavor: Flavor::default().with_lower_case_names(true),
    };
    let plan = |flavor| PlannedStatement::of(ctx, text, &Lexed::new(text, mode, flavor).unwrap());
    assert_eq!(
        plan(ctx.flavor).privileges.only_reading(),
        Some(vec![&TableName::new("bank", "bank_t")])
    );
    let stale = plan(Flavor::default());
    assert!(matches!(&stale.plan, Plan::Refuse(why) if why.code().number == 1615));
    assert!(!stale.is_cacheable);
}

#[test]
fn information_schema_tables_is_not_a_keyword() {
    for sql in [
        "select 1 from information_schema.tables where table_schema = 'shop'",
        "select t.table_name from information_schema.TABLES t",
    ] {
        assert!(may(&[("shop.shop_t", "insert")], sql), "{sql}");
    }
}

#[test]
fn function_named_like_a_built_in_one_needs_a_superuser() {
    let author = [("shop", "create routine")];
    assert!(may(&author, "create function total() returns int return 1"));
    assert!(!may(&author, "create function md5() returns int return 1"));
}
