//! A user with grants on columns and database patterns gets a plain server's result or a refusal. The
//! statements are in `column_grants.sql`.

use super::passwords::login_beside;
use crate::harness::cluster::{connect, database, plain, shared, try_connect};
use crate::harness::wait::eventually;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

const DENIED: [u16; 5] = [1044, 1142, 1143, 1345, 1356];
const CONTENTS: &str = "SELECT * FROM cg.contents";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    Text,
    Prepared,
    Gather,
}

type Outcome = Result<Vec<String>, mysql_async::ServerError>;

/// A prepared statement gets the number in braces as a parameter.
async fn outcome(c: &mut Conn, sql: &str, mode: Mode) -> Outcome {
    let parts = Vec::from_iter(sql.split(['{', '}']));
    let rows: Result<Vec<Row>, _> = match (mode, &parts[..]) {
        (Mode::Prepared, [before, value, after]) => {
            c.exec(
                format!("{before}?{after}"),
                (value.parse::<i64>().unwrap(),),
            )
            .await
        }
        (Mode::Prepared, _) => c.exec(sql, ()).await,
        _ => c.query(parts.concat()).await,
    };
    let text = |row: Row| Vec::from_iter(row.unwrap().iter().map(|v| v.as_sql(true))).join(",");
    let mut rows = match rows {
        Ok(rows) => Vec::from_iter(rows.into_iter().map(text)),
        Err(mysql_async::Error::Server(error)) => return Err(error),
        Err(error) => panic!("{sql}: {error}"),
    };
    // MariaDB shows the password hash in this row.
    rows.retain(|row| !row.contains("GRANT USAGE ON *.*"));
    rows.sort();
    Ok(rows)
}

fn is_denied(outcome: &Outcome) -> bool {
    outcome.as_ref().is_err_and(|e| DENIED.contains(&e.code))
}

/// Runs a line on the proxy and on the server, and describes a difference.
async fn difference([proxy, server]: &mut [Conn; 2], line: &str, mode: Mode) -> Option<String> {
    let sql = line.trim_start_matches("may be refused: ");
    let got = outcome(proxy, sql, mode).await;
    let is_unsupported = got.as_ref().is_err_and(|e| e.code == 1235);
    if sql != line && (is_denied(&got) || is_unsupported) {
        return None;
    }
    let wanted = outcome(server, sql, mode).await;
    let is_same = got.as_ref().map_err(|e| e.code) == wanted.as_ref().map_err(|e| e.code);
    let is_fine = is_same || is_denied(&wanted) && (is_denied(&got) || is_unsupported);
    (!is_fine).then(|| format!("{sql} ({mode:?}): {got:?}, not {wanted:?}"))
}

/// Runs the file, given a superuser's sessions on a proxy and on a plain server.
pub async fn compare(mut roots: [Conn; 2]) {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/security/column_grants.sql"
    );
    let script = std::fs::read_to_string(path).unwrap();
    let mut users = Vec::new();
    let mut differences = Vec::new();
    for line in script
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("--"))
    {
        if let Some(sql) = line.strip_prefix("setup: ") {
            for root in &mut roots {
                root.query_drop(sql).await.expect(sql);
            }
        } else if let Some(sql) = line.strip_prefix("root: ") {
            differences.extend(difference(&mut roots, sql, Mode::Text).await);
        } else if let Some(user) = line.strip_prefix("login: ") {
            users.clear();
            for mode in [Mode::Text, Mode::Prepared, Mode::Gather] {
                let log_in =
                    |root: &Conn| Conn::new(login_beside(root, user, "p").db_name(Some("cg")));
                let mut proxy = log_in(&roots[0]).await.unwrap();
                if mode == Mode::Gather {
                    proxy
                        .query_drop("SET shardwright_query_plan = 'gather'")
                        .await
                        .unwrap();
                }
                users.push((mode, [proxy, log_in(&roots[1]).await.unwrap()]));
            }
        } else {
            let is_read = line.starts_with("SELECT");
            for (mode, sessions) in &mut users {
                if is_read {
                    // Fills the caches of plans and metadata, and makes readers share an account.
                    let _ = outcome(&mut roots[0], line, *mode).await;
                }
                differences.extend(difference(sessions, line, *mode).await);
            }
            if !is_read && difference(&mut roots, CONTENTS, Mode::Text).await.is_some() {
                differences.push(format!("{line}: the rows differ"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
async fn grants_on_columns_and_patterns_allow_what_a_server_allows() {
    compare([
        connect(shared().port).await,
        connect(plain().shard_port).await,
    ])
    .await;
}

#[tokio::test]
async fn a_locked_table_delays_only_the_accounts_with_grants_on_its_columns() {
    let (mut root, name) = database().await;
    let setup = "CREATE TABLE locked (id INT PRIMARY KEY); CREATE TABLE free (id INT PRIMARY KEY); \
        CREATE USER cg_waiting IDENTIFIED BY 'p', cg_passing IDENTIFIED BY 'p'; \
        GRANT SELECT (id) ON locked TO cg_waiting; GRANT SELECT ON free TO cg_passing";
    root.query_drop(setup).await.unwrap();
    root.query_drop("LOCK TABLES locked WRITE").await.unwrap();
    let can_read = async |user: &str, table: &str| {
        let Ok(mut c) = try_connect(shared().port, user, "p").await else {
            return false;
        };
        c.query_drop(format!("SELECT id FROM {name}.{table}"))
            .await
            .is_ok()
    };
    assert!(!can_read("cg_waiting", "free").await);
    assert!(can_read("cg_passing", "free").await);
    root.query_drop("UNLOCK TABLES").await.unwrap();
    eventually("the account is created", async || {
        can_read("cg_waiting", "locked").await
    })
    .await;
}
