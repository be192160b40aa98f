//! Random sequences of GRANT, REVOKE and statements are allowed and denied as on a plain server.

use crate::harness::cluster::{connect, connect_as, plain};
use crate::harness::tier::by_tier;
use crate::operation::shardctl::ctl_cluster;
use crate::query::random::Rng;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

const DENIED: [u16; 7] = [1044, 1045, 1142, 1143, 1227, 1356, 1370];
const TABLES: [&str; 4] = ["h", "u", "s", "r"];

/// Each statement, and the clause that distributes its table. Column `s` is named like a table.
const SCHEMA: [(&str, &str); 9] = [
    (
        "CREATE TABLE h (id INT PRIMARY KEY, v INT, s INT)",
        " SHARD BY HASH (id)",
    ),
    (
        "CREATE TABLE u (id INT PRIMARY KEY, v INT, s INT, UNIQUE (v))",
        " SHARD BY HASH (id)",
    ),
    ("CREATE TABLE s (id INT PRIMARY KEY, v INT, s INT)", ""),
    (
        "CREATE TABLE r (id INT PRIMARY KEY, v INT, s INT)",
        " SHARD BY REFERENCE",
    ),
    ("CREATE VIEW rows_of_h AS SELECT id, v FROM h", ""),
    (
        "CREATE VIEW totals AS SELECT COUNT(*) AS id, SUM(v) AS v FROM h",
        "",
    ),
    (
        "CREATE SQL SECURITY INVOKER VIEW own_totals AS SELECT COUNT(*) AS id, SUM(v) AS v FROM u",
        "",
    ),
    (
        "CREATE PROCEDURE as_definer() DELETE FROM s WHERE id = 1",
        "",
    ),
    (
        "CREATE PROCEDURE as_invoker() SQL SECURITY INVOKER DELETE FROM s WHERE id = 2",
        "",
    ),
];

/// `{t}` and `{o}` are tables, `{w}` a table or view, `{k}` a small key and `{n}` a new number.
const STATEMENTS: [&str; 27] = [
    "SELECT v FROM {w} WHERE id = {k}",
    "SELECT COUNT(*), SUM(v) FROM {w}",
    "SELECT id FROM {t} WHERE v = {k} ORDER BY id",
    "SELECT id, s FROM {t} ORDER BY id LIMIT 3",
    "SELECT COUNT(*) FROM {t} a JOIN {w} b ON a.v = b.id",
    "SELECT COUNT(*) FROM {t} WHERE id IN (SELECT v FROM {o})",
    "WITH c AS (SELECT id FROM {t}) SELECT COUNT(*) FROM c",
    "INSERT INTO {t} (id, v, s) VALUES ({n}, {n}, 0)",
    "INSERT INTO {t} (id, v) VALUES ({k}, {n}), ({n}, {k})",
    "INSERT IGNORE INTO {t} (id, v) VALUES ({k}, {k})",
    "INSERT INTO {t} (id, v) SELECT {n}, {n} + COUNT(*) * 0 FROM {o}",
    "INSERT INTO {t} (id, v) VALUES ({k}, {n}) ON DUPLICATE KEY UPDATE v = {n}",
    "INSERT INTO {t} (id, v) VALUES ({k}, {n}) ON DUPLICATE KEY UPDATE s = id",
    "REPLACE INTO {t} (id, v) VALUES ({k}, {n})",
    "UPDATE {t} SET s = {k} LIMIT 1000",
    "UPDATE {t} SET s = v WHERE id > 0",
    "UPDATE {t} SET v = {n} WHERE id = {k}",
    "UPDATE {t} SET id = {n} WHERE id = {k}",
    "UPDATE u a JOIN {o} b ON a.id = b.id SET a.s = 1 WHERE a.id > 0",
    "DELETE FROM {t} WHERE id = {k}",
    "DELETE FROM {t} WHERE v > 1000 ORDER BY id LIMIT 1",
    "DELETE FROM {t} LIMIT 1000",
    "CALL as_definer()",
    "CALL as_invoker()",
    "SELECT COUNT(*) FROM {t} a, {o} b WHERE a.s = b.id",
    "SET ROLE {role}",
    "SET ROLE NONE",
];
const DDL: [&str; 5] = [
    "TRUNCATE TABLE {t}",
    "ALTER TABLE s COMMENT 'x'",
    "CREATE TABLE IF NOT EXISTS extra (id INT PRIMARY KEY)",
    "DROP TABLE IF EXISTS extra",
    "CREATE INDEX i{n} ON r (s)",
];

fn pick<'a>(rng: &mut Rng, list: &[&'a str]) -> &'a str {
    list[rng.below(list.len())]
}

fn account_statement(rng: &mut Rng, name: &str) -> String {
    let objects = [&TABLES[..], &["rows_of_h", "totals", "own_totals"]].concat();
    let (mut choices, on) = match rng.below(10) {
        0 => (
            vec!["EXECUTE"],
            format!(
                "PROCEDURE {name}.{}",
                pick(rng, &["as_definer", "as_invoker"])
            ),
        ),
        1 | 2 => (
            vec!["EXECUTE", "CREATE", "DROP", "ALTER", "INDEX"],
            format!("{name}.*"),
        ),
        3 => (vec!["CREATE", "DROP"], "*.*".to_string()),
        _ => (
            vec!["DROP", "ALTER"],
            format!("{name}.{}", pick(rng, &objects)),
        ),
    };
    if !on.starts_with("PROCEDURE") {
        choices.extend([
            "SELECT", "SELECT", "INSERT", "INSERT", "UPDATE", "UPDATE", "DELETE", "DELETE",
        ]);
    }
    let privileges = format!("{}, {}", pick(rng, &choices), pick(rng, &choices));
    let grantee = format!("{name}{}", pick(rng, &["", "", "role"]));
    match rng.below(12) {
        0 => format!("REVOKE ALL PRIVILEGES, GRANT OPTION FROM {grantee}"),
        1..=3 => format!("REVOKE {privileges} ON {on} FROM {grantee}"),
        _ => format!("GRANT {privileges} ON {on} TO {grantee}"),
    }
}

type Outcome = Result<Vec<String>, (u16, String)>;

async fn outcome(c: &mut Conn, sql: &str) -> Outcome {
    let text = |row: Row| Vec::from_iter(row.unwrap().iter().map(|v| v.as_sql(true))).join(",");
    match c.query_map(sql, text).await {
        Ok(rows) => Ok(rows),
        Err(mysql_async::Error::Server(e)) => Err((e.code, e.message)),
        Err(e) => panic!("{sql}: {e}"),
    }
}

/// MySQL overlooks SELECT on a table if UPDATE or DELETE comes from a higher level.
fn overlooks_select(server: &Conn, result: &Outcome, history: &[String]) -> bool {
    let Err((1143, text)) = result else {
        return false;
    };
    let table = format!(".`{}` ", text.rsplit('\'').nth(1).unwrap());
    let is_granted = |grant: &String| grant.contains("SELECT") && grant.contains(&table);
    server.server_version().0 < 10 && history.iter().any(is_granted)
}

/// Runs a statement on the proxy and on the server. Returns true if both denied it.
async fn on_both([proxy, server]: &mut [Conn; 2], sql: &str, history: &[String]) -> bool {
    let wanted = outcome(server, sql).await;
    // MySQL refuses to revoke a privilege that the user lacks at that level; the proxy follows MariaDB.
    if matches!(wanted, Err((1141 | 1147 | 1403, _))) && server.server_version().0 < 10 {
        return false;
    }
    if overlooks_select(server, &wanted, history) {
        return true;
    }
    let got = outcome(proxy, sql).await;
    let class = |result: &Outcome| {
        result
            .clone()
            .map_err(|(code, _)| if DENIED.contains(&code) { 0 } else { code })
    };
    assert_eq!(
        class(&got),
        class(&wanted),
        "{sql}: {got:?}, not {wanted:?}, with {history:#?}"
    );
    class(&got) == Err(0)
}

/// Like [`on_both`] for a session whose pinned connection predates SET ROLE. The proxy may then deny more
/// than a server, which is a known difference, but must not allow more.
async fn never_more(
    [proxy, server]: &mut [Conn; 2],
    root: &mut Conn,
    sql: &str,
    history: &[String],
) -> bool {
    let got = outcome(proxy, sql).await.map_err(|(code, _)| code);
    if got.as_ref().is_err_and(|code| DENIED.contains(code)) {
        return true;
    }
    let mut wanted = outcome(server, sql).await;
    if overlooks_select(server, &wanted, history) {
        wanted = outcome(root, sql).await;
    }
    assert_eq!(
        got,
        wanted.map_err(|(code, _)| code),
        "{sql}, with {history:#?}"
    );
    false
}

/// Returns the grants without the password hash, which the proxy never shows.
async fn shown_grants(c: &mut Conn, grantee: &str) -> Vec<String> {
    let rows: Vec<String> = c.query(format!("SHOW GRANTS FOR {grantee}")).await.unwrap();
    let mut rows = Vec::from_iter(
        rows.iter()
            .map(|row| row.split(" IDENTIFIED").next().unwrap().to_string()),
    );
    rows.sort();
    rows
}

/// Compares `count` statements on a proxy and a plain server, given their ports and superusers' sessions.
pub async fn compare(ports: [u16; 2], mut roots: [Conn; 2], seed: u64, count: usize) {
    let name = format!("granted{seed}");
    let mut rng = Rng::new(seed);
    let role = format!("{name}role");
    for (n, root) in roots.iter_mut().enumerate() {
        root.query_drop(format!("CREATE DATABASE {name}; USE {name}"))
            .await
            .unwrap();
        for (sql, rule) in SCHEMA {
            root.query_drop([sql, if n == 0 { rule } else { "" }].concat())
                .await
                .expect(sql);
        }
        let accounts = format!(
            "CREATE USER {name} IDENTIFIED BY 'p'; CREATE ROLE {role}; GRANT {role} TO {name}"
        );
        root.query_drop(accounts).await.unwrap();
    }
    let mut done = 0;
    let mut denied = 0;
    while done < count {
        for _ in 0..2 {
            on_both(&mut roots, &account_statement(&mut rng, &name), &[]).await;
        }
        if rng.chance(30) {
            on_both(&mut roots, &format!("GRANT {role} TO {name}"), &[]).await;
        }
        let mut history = Vec::new();
        for grantee in [&name, &role] {
            let shown = shown_grants(&mut roots[1], grantee).await;
            assert_eq!(shown_grants(&mut roots[0], grantee).await, shown);
            history.extend(shown);
        }
        // A server applies some changes only to new sessions.
        let mut users = [
            connect_as(ports[0], &name, "p").await,
            connect_as(ports[1], &name, "p").await,
        ];
        if on_both(&mut users, &format!("USE {name}"), &history).await {
            continue;
        }
        let mut may_be_pinned = false;
        let mut has_earlier_account = false;
        for _ in 0..20 {
            done += 1;
            let is_ddl = rng.below(25) == 0;
            let sql = pick(&mut rng, if is_ddl { &DDL } else { &STATEMENTS })
                .replace("{t}", pick(&mut rng, &TABLES))
                .replace("{o}", pick(&mut rng, &TABLES))
                .replace(
                    "{w}",
                    pick(
                        &mut rng,
                        &["h", "u", "s", "rows_of_h", "totals", "own_totals"],
                    ),
                )
                .replace("{k}", &rng.below(6).to_string())
                .replace("{n}", &(1_000 + done).to_string())
                .replace("{role}", &role);
            let is_denied = if has_earlier_account {
                never_more(&mut users, &mut roots[1], &sql, &history).await
            } else {
                on_both(&mut users, &sql, &history).await
            };
            denied += usize::from(is_denied);
            if sql == "SET ROLE NONE" && users[1].server_version() < (8, 1, 0) {
                // MySQL 8.0 forgets the user's privileges on the current database until the next USE.
                let _ = outcome(&mut users[1], &format!("USE {name}")).await;
            }
            may_be_pinned |=
                sql.starts_with("CALL") && (is_denied || users[1].server_version().0 < 10);
            has_earlier_account |= may_be_pinned && sql.starts_with("SET ROLE");
            history.extend(sql.starts_with("SET").then_some(sql));
        }
        for table in TABLES {
            on_both(
                &mut roots,
                &format!("SELECT * FROM {table} ORDER BY id"),
                &history,
            )
            .await;
        }
    }
    assert!(
        denied > count / 8 && denied < count * 7 / 8,
        "{denied} of {count} were denied"
    );
}

#[tokio::test]
async fn random_grants_allow_and_deny_as_on_a_server() {
    let ports = [ctl_cluster().port, plain().shard_port];
    for seed in 1..=by_tier(1, 3) {
        let roots = [connect(ports[0]).await, connect(ports[1]).await];
        compare(ports, roots, seed, by_tier(400, 2_000)).await;
    }
}
