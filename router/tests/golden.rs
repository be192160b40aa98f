//! Golden plan tests. Each case in `tests/golden/*.txt` is a comment, a statement and the expected plan.
//!
//! `UPDATE_GOLDEN=1 cargo test -p shardwright-router` regenerates the expected plans.
#![allow(clippy::unwrap_used, clippy::panic)]

mod outline_text;
mod sql_page;

use catalog::definition::Column;
use catalog::function::{BoundLiteral, ListPartition, RangePartition};
use catalog::*;
use outline_text::outline_text;
use router::analyze::Analysis;
use router::analyze::block::BlockKind;
use router::bind::args::ParamRef;
use router::bind::explain::explain;
use router::{Args, PlanContext, PlannedStatement, RouteContext, SessionFacts};
use sql::{Flavor, LexMode, Lexed};
use std::fmt::Write;

fn int(name: &str) -> KeyColumn {
    KeyColumn {
        name: name.into(),
        kind: KeyType::Integer {
            min: i64::MIN.into(),
            max: i64::MAX.into(),
        },
    }
}

fn text(name: &str) -> KeyColumn {
    let collation = "utf8mb4_general_ci";
    let rule = TextRule::of_collation(collation).unwrap();
    let kind = KeyType::Text {
        rule,
        collation: collation.into(),
        chars: 20,
    };
    KeyColumn {
        name: name.into(),
        kind,
    }
}

struct Build(Catalog);

impl Build {
    fn table(&mut self, name: &str, columns: &[&str], auto: Option<&str>, placement: Placement) {
        let id = TableId(self.0.tables.len() as u64 + 1);
        let name = TableName::new("shop", name);
        let auto_increment = auto.map(|c| AutoIncrement {
            column: c.into(),
            max: i32::MAX as u64,
        });
        let definition = TableDefinition::of_names(columns.iter().copied()).into();
        let table = Table {
            id,
            name: name.clone(),
            placement,
            definition,
            auto_increment,
            options: Default::default(),
        };
        self.0.insert_table(table);
    }

    fn sharded(
        &mut self,
        name: &str,
        columns: &[&str],
        key: Vec<KeyColumn>,
        f: Function,
        group: u64,
    ) {
        let s = Sharding::new(key, f, GroupId(group)).unwrap();
        self.table(name, columns, None, Placement::Sharded(Box::new(s)));
    }
}

impl Build {
    /// Adds a table that is sharded like `users` and has column types.
    fn typed(&mut self, name: &str, columns: &[(&str, &str)]) {
        self.with_id(name, columns, "id");
    }

    /// Adds a table with the primary key `id`, which is AUTO_INCREMENT if it is not the sharding key.
    fn with_id(&mut self, name: &str, columns: &[(&str, &str)], key: &str) {
        let hash = Function::even_hash(&[ShardId(1), ShardId(2)]);
        let sharding = Sharding::new(vec![int(key)], hash, GroupId(1)).unwrap();
        let auto = (key != "id").then_some("id");
        self.table(name, &[], auto, Placement::Sharded(Box::new(sharding)));
        let mut table = (*self.0.tables[&TableName::new("shop", name)]).clone();
        let columns = columns.iter().map(|(name, data_type)| Column {
            name: (*name).into(),
            data_type: (*data_type).into(),
            collation: if data_type.starts_with("varchar") {
                "utf8mb4_general_ci".into()
            } else {
                String::new()
            },
            ..Column::default()
        });
        table.definition = TableDefinition {
            columns: columns.collect(),
            unique_keys: vec![catalog::definition::UniqueKey {
                name: "PRIMARY".into(),
                columns: vec!["id".into()],
                partial: Vec::new(),
            }],
            ..TableDefinition::default()
        }
        .into();
        self.0.insert_table(table);
    }
}

/// Adds tables with time and binary keys. February 2026 and earlier is on s1.
fn add_everyday_keys(b: &mut Build) {
    let key = |name: &str, kind| {
        let name = name.into();
        vec![KeyColumn { name, kind }]
    };
    let range = |name: &str, upper, shard| RangePartition {
        name: name.into(),
        upper: vec![upper],
        shard: ShardId(shard),
    };
    let months = Function::Range(vec![
        range("old", BoundLiteral::Text("2026-03-01".into()), 1),
        range("new", BoundLiteral::MaxValue, 2),
    ]);
    let datetime = key("at", KeyType::DateTime { fsp: 0 });
    b.sharded("visits", &["at", "v"], datetime, months.clone(), 21);
    let timestamp = key("at", KeyType::Timestamp { fsp: 3 });
    b.sharded("clicks", &["at", "v"], timestamp, months, 22);
    let hash = Function::even_hash(&[ShardId(1), ShardId(2)]);
    let binary = key("id", KeyType::Binary { len: 16 });
    b.sharded("devices", &["id", "v"], binary, hash, 23);
}

fn shop() -> Catalog {
    let mut c = Catalog::default();
    for n in ["s1", "s2"] {
        let put = Command::PutShard {
            name: n.into(),
            host: "127.0.0.1".into(),
            port: 3306,
        };
        c = c.apply(&put).unwrap();
    }
    c.databases.insert(
        "shop".into(),
        Database {
            default_shard: ShardId(1),
        },
    );
    let mut b = Build(c);
    let hash = || Function::even_hash(&[ShardId(1), ShardId(2)]);
    b.sharded("users", &["id", "name"], vec![int("id")], hash(), 1);
    b.sharded(
        "orders",
        &["id", "user_id", "total"],
        vec![int("user_id")],
        hash(),
        1,
    );
    b.sharded(
        "items",
        &["a", "b", "v"],
        vec![int("a"), int("b")],
        hash(),
        2,
    );
    let range = |n: &str, u: BoundLiteral, s| RangePartition {
        name: n.into(),
        upper: vec![u],
        shard: ShardId(s),
    };
    let days = Function::Range(vec![
        range("old", BoundLiteral::Number("100".into()), 1),
        range("new", BoundLiteral::MaxValue, 2),
    ]);
    b.sharded("events", &["day", "x"], vec![int("day")], days, 3);
    let list = |n: &str, v: &str, s| ListPartition {
        name: n.into(),
        values: Some(vec![vec![BoundLiteral::Text(v.into())]]),
        shard: ShardId(s),
    };
    let regions = Function::List(vec![list("n", "north", 1), list("s", "south", 2)]);
    b.sharded(
        "branch",
        &["region", "name"],
        vec![text("region")],
        regions,
        4,
    );
    let columns = [("id", "int(11)"), ("user_id", "int(11)"), ("v", "int(11)")];
    b.with_id("posts", &columns, "user_id");
    b.typed(
        "bills",
        &[
            ("id", "bigint(20)"),
            ("who", "varchar(20)"),
            ("total", "decimal(10,2)"),
            ("day", "date"),
            ("state", "enum('new','paid')"),
            ("rate", "float"),
            ("at", "timestamp"),
            ("pay", "double"),
        ],
    );
    b.typed(
        "payments",
        &[
            ("id", "bigint(20)"),
            ("bill", "bigint(20)"),
            ("at", "timestamp"),
        ],
    );
    b.table("city", &["id", "name"], None, Placement::Reference);
    b.table(
        "notes",
        &["id", "body", "day"],
        None,
        Placement::Single(ShardId(1)),
    );
    b.table("logs", &["id", "line"], None, Placement::Single(ShardId(2)));
    add_everyday_keys(&mut b);
    b.0
}

fn show(catalog: &Catalog, sql: &str) -> String {
    let mode = LexMode::default();
    let l = Lexed::new(sql.as_bytes(), mode, Flavor::default()).unwrap();
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog,
        database: Some("shop"),
        mode,
        flavor: Flavor::default(),
    };
    let planned = PlannedStatement::of(ctx, sql.as_bytes(), &l);
    let params = [
        ParamRef::Int(1),
        ParamRef::Int(2),
        ParamRef::Bytes(b"north"),
    ];
    let args = Args {
        text: sql.as_bytes(),
        tokens: &l.tokens,
        mode,
        strings: router::bind::args::StringEncoding::Utf8mb4,
        params: &params,
        text_keys: &Default::default(),
        // 2026-03-15 12:00:00 UTC on MySQL, in a session two hours east of UTC.
        context: router::bind::args::ValueContext {
            zone: router::bind::args::time_zone::SessionZone::parse("+02:00"),
            mariadb: Some(false),
            now_s: Some(1_773_576_000),
        },
    };
    let mut out = String::new();
    let session = SessionFacts::default();
    let cx = RouteContext {
        catalog,
        args,
        session,
    };
    for (k, v) in explain(&planned, &cx, Some(ctx)) {
        writeln!(out, "  {k}: {v}").unwrap();
    }
    out
}

/// Formats the query blocks of a statement, for files whose names start with "blocks".
fn show_blocks(catalog: &Catalog, sql: &str) -> String {
    let mode = LexMode::default();
    let flavor = Flavor::default();
    let l = Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
    let ctx = PlanContext {
        in_virtual_database: false,
        catalog,
        database: Some("shop"),
        mode,
        flavor,
    };
    match sql::parse::parse(sql.as_bytes(), &l.tokens, mode) {
        Ok(parsed) => {
            let a = Analysis::of(ctx, sql.as_bytes(), &l.tokens, &parsed);
            outline_text(&a, sql)
        }
        Err(e) => format!("  {e}\n"),
    }
}

#[test]
fn plans_match_golden_files() {
    let catalog = shop();
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
    let mut cases = 0;
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let before = std::fs::read_to_string(&path).unwrap();
        let mut now = String::new();
        for line in before.lines().filter(|l| !l.starts_with("  ")) {
            writeln!(now, "{line}").unwrap();
            if !line.is_empty() && !line.starts_with('#') {
                let name = path.file_name().unwrap().to_string_lossy();
                let text = if name.starts_with("blocks") {
                    show_blocks(&catalog, line)
                } else {
                    show(&catalog, line)
                };
                now.push_str(&text);
                cases += 1;
            }
        }
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&path, &now).unwrap();
        } else if before != now {
            let diff = before.lines().zip(now.lines()).find(|(a, b)| a != b);
            panic!("{}: plans changed, first at {diff:?}", path.display());
        }
    }
    assert!(cases > 60, "only {cases} cases found");
}

#[test]
fn sql_examples_page_is_current() {
    let catalog = shop();
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/examples.txt");
    let examples = std::fs::read_to_string(examples).unwrap();
    let now = sql_page::markdown(&examples, |sql| show(&catalog, sql));
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/reference/sql-examples.md"
    );
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &now).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        committed == now,
        "docs/reference/sql-examples.md is stale: UPDATE_GOLDEN=1 cargo test -p shardwright-router"
    );
}

/// The statements of all golden files, plus those of `odd_texts.sql`.
fn statements() -> Vec<String> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
    let files = std::fs::read_dir(dir).unwrap();
    let texts = files.map(|f| std::fs::read_to_string(f.unwrap().path()).unwrap());
    let is_case = |l: &&str| !l.is_empty() && !l.starts_with([' ', '#']);
    let mut out: Vec<String> = texts
        .flat_map(|t| {
            t.lines()
                .filter(is_case)
                .map(String::from)
                .collect::<Vec<_>>()
        })
        .collect();
    let odd = include_str!("odd_texts.sql");
    out.extend(odd.split("\n;;\n").map(String::from));
    out
}

/// The token ranges of expressions and queries are exact: each excerpt parses to the same tree on its own.
#[test]
fn excerpts_parse_to_the_same_tree() {
    let catalog = shop();
    let mode = LexMode::default();
    let flavor = Flavor::default();
    let parse = |text: &str| {
        let l = Lexed::new(text.as_bytes(), mode, flavor).unwrap();
        match sql::parse::parse(text.as_bytes(), &l.tokens, mode).map(|p| *p.ast) {
            Ok(sqlparser::ast::Statement::Query(q)) => *q,
            other => panic!("{text}: {other:?}"),
        }
    };
    let mut places = 0;
    let mut lost = Vec::new();
    for sql in statements() {
        let l = Lexed::new(sql.as_bytes(), mode, flavor).unwrap();
        let Ok(parsed) = sql::parse::parse(sql.as_bytes(), &l.tokens, mode) else {
            continue;
        };
        let ctx = PlanContext {
            in_virtual_database: false,
            catalog: &catalog,
            database: Some("shop"),
            mode,
            flavor,
        };
        let a = Analysis::of(ctx, sql.as_bytes(), &l.tokens, &parsed);
        let text = |range| {
            let bytes = sql::splice::excerpt(sql.as_bytes(), &l.tokens, range);
            String::from_utf8(bytes.into_owned()).unwrap()
        };
        let pieces = a.blocks.iter().flat_map(|b| b.expressions());
        for piece in pieces.chain(a.queries.iter().flat_map(|q| q.expressions())) {
            let Some(range) = piece.tokens else {
                lost.push(format!("{} in {sql}", piece.expr));
                continue;
            };
            let q = parse(&format!("select {}", text(range)));
            let Some(sqlparser::ast::SelectItem::UnnamedExpr(e)) = q
                .body
                .as_select()
                .and_then(|s| s.projection.first().cloned())
            else {
                panic!("{} is not an expression in {sql}", text(range));
            };
            assert_eq!(e, *piece.expr, "{sql}");
            places += 1;
        }
        for (q, range) in a.queries.iter().filter_map(|q| Some((q, q.tokens?))) {
            assert_eq!(parse(&text(range)), *q.ast, "{sql}");
            places += 1;
        }
        for (range, b) in a.blocks.iter().filter_map(|b| Some((b.tokens()?, b))) {
            if let BlockKind::Select(select) = b.kind {
                assert_eq!(parse(&text(range)).body.as_select(), Some(select), "{sql}");
                places += 1;
            }
        }
        for call in a.calls.iter().filter_map(|c| c.tokens) {
            parse(&format!("select {}", text(call)));
            places += 1;
        }
    }
    assert!(places > 650, "only {places} token ranges checked");
    // Only named windows, and ON clauses that do not follow their tables, have no range.
    assert!(lost.len() < 5, "{lost:#?}");
}
