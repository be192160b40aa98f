//! `quickstart --load`: a light, endless workload on the demo database, with problems for the dashboard to
//! diagnose. It has its own tables, so the results in the tutorial stay the same.

use super::demo;
use anyhow::Result;
use shard::ServerConn;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::sleep;

/// Pause after each statement or transaction of the steady workload.
const THINK_TIME: Duration = Duration::from_millis(100);
/// Pause between problems. A cycle then costs about 4 s of CPU time in two minutes.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(25);
/// How long the idle transaction holds its row lock.
const IDLE_TIME: Duration = Duration::from_millis(1_500);
/// Pause after an error.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Rows per `INSERT` of the initial data.
const BATCH_ROWS: u64 = 500;

/// Wallets of the steady workload. The problems lock three more, so they never block it.
const WALLETS: u64 = 100;
const MESSAGES: u64 = 32_000;

const TABLES: [&str; 5] = [
    "wallets (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT NOT NULL, points BIGINT NOT NULL, \
     credit_limit BIGINT NOT NULL) SHARD BY HASH (id)",
    "page_views (id BIGINT NOT NULL AUTO_INCREMENT, user_id BIGINT NOT NULL, path VARCHAR(60) NOT NULL, \
     viewed TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, PRIMARY KEY (id, user_id), \
     KEY (user_id, viewed)) SHARD BY HASH (user_id)",
    "products (id INT NOT NULL PRIMARY KEY, sku VARCHAR(20) NOT NULL, category INT NOT NULL, \
     KEY (category))",
    "reviews (id INT NOT NULL PRIMARY KEY, sku VARCHAR(20) NOT NULL, stars INT NOT NULL)",
    "messages (sender_id BIGINT NOT NULL, id BIGINT NOT NULL, topic INT NOT NULL, score INT NOT NULL, \
     body VARCHAR(400) NOT NULL, PRIMARY KEY (sender_id, id), KEY (id), KEY (topic, score)) \
     SHARD BY HASH (sender_id)",
];

/// Compares 500 products with 20,000 reviews on one shard, because `reviews.sku` has no index.
const MISSING_INDEX: &str = "SELECT COUNT(*), AVG(r.stars) AS average_stars FROM products p \
    JOIN reviews r ON r.sku = p.sku WHERE p.category = 7";
/// Uses indexes, but on every shard, because no condition restricts `sender_id`.
const MISSING_SHARDING_KEY: &str = "SELECT COUNT(*) AS higher_scores FROM messages m \
    JOIN messages other ON other.sender_id = m.sender_id AND other.score > m.score WHERE m.topic = 3";
/// Gathers all messages, about 12 MiB, to return ten.
const LARGE_TRANSFER: &str = "SELECT id, body, RANK() OVER (ORDER BY score DESC) AS ranking \
    FROM messages ORDER BY ranking LIMIT 10";

#[derive(Debug, Clone, Copy)]
enum Problem {
    LockWait,
    Deadlock,
    SlowQuery(&'static str),
}

const PROBLEMS: [Problem; 5] = [
    Problem::LockWait,
    Problem::SlowQuery(MISSING_INDEX),
    Problem::SlowQuery(LARGE_TRANSFER),
    Problem::Deadlock,
    Problem::SlowQuery(MISSING_SHARDING_KEY),
];

/// Runs the workload through the proxy's client port until the future is dropped. Errors are logged, and the
/// workload continues on new connections.
pub(crate) async fn run(proxy: SocketAddr) {
    while let Err(error) = create_tables(proxy).await {
        back_off(error).await;
    }
    let steady = async {
        while let Err(error) = run_steady(proxy).await {
            back_off(error).await;
        }
    };
    tokio::join!(steady, run_problems(proxy));
}

async fn back_off(error: anyhow::Error) {
    // Waiting first keeps the errors of a shutdown out of the log.
    sleep(RETRY_DELAY).await;
    tracing::warn!(%error, "a statement of the demo workload failed; continuing");
}

async fn connect(proxy: SocketAddr) -> Result<ServerConn> {
    let mut conn = demo::connect(proxy).await?;
    conn.run("USE shop").await?;
    Ok(conn)
}

/// Creates the tables, with the few rows that the steady workload needs.
async fn create_tables(proxy: SocketAddr) -> Result<()> {
    let mut conn = connect(proxy).await?;
    for table in TABLES {
        let sql = format!("CREATE TABLE IF NOT EXISTS {table}");
        conn.run(&sql).await?;
    }
    let wallet = |id: u64| format!("({id}, 1000, 0, 0)");
    fill(&mut conn, "wallets", WALLETS + 3, wallet).await
}

/// Fills the tables of the slow queries.
async fn fill_large_tables(proxy: SocketAddr) -> Result<()> {
    let mut conn = connect(proxy).await?;
    let product = |id: u64| format!("({id}, 'SKU-{id:06}', {})", id % 10);
    fill(&mut conn, "products", 5_000, product).await?;
    let review = |id: u64| format!("({id}, 'SKU-{:06}', {})", id % 5_000 + 1, id % 3 + 3);
    fill(&mut conn, "reviews", 20_000, review).await?;
    let message = |id: u64| {
        let sender = id % 32 + 1;
        let topic = id / 32 % 8;
        let score = id * 7_919 % 10_007;
        format!("({sender}, {id}, {topic}, {score}, REPEAT('Hello you.', 40))")
    };
    fill(&mut conn, "messages", MESSAGES, message).await
}

/// Inserts the rows with the ids 1 to `count`, continuing where an earlier run stopped.
async fn fill(
    conn: &mut ServerConn,
    table: &str,
    count: u64,
    row: impl Fn(u64) -> String,
) -> Result<()> {
    let sql = format!("SELECT MAX(id) FROM {table}");
    let mut last = conn.run(&sql).await?.number().unwrap_or(0);
    while last < count {
        let end = count.min(last + BATCH_ROWS);
        let rows: Vec<String> = (last + 1..=end).map(&row).collect();
        let sql = format!("INSERT INTO {table} VALUES {}", rows.join(", "));
        conn.run(&sql).await?;
        last = end;
    }
    Ok(())
}

/// Runs fast reads, writes and transactions until one fails.
async fn run_steady(proxy: SocketAddr) -> Result<()> {
    let mut conn = connect(proxy).await?;
    for round in 0..u64::MAX {
        // 37 and WALLETS are coprime, so every wallet has its turn.
        let id = round % WALLETS * 37 % WALLETS + 1;
        let user = id % 8 + 1;
        let other = id % WALLETS + 1;
        let message = round % MESSAGES + 1;
        for sql in [
            format!("SELECT name, city_id FROM users WHERE id = {user}"),
            format!("SELECT id, total FROM orders WHERE user_id = {user}"),
            format!("SELECT balance FROM wallets WHERE id = {id}"),
            format!("SELECT balance FROM wallets WHERE id = {other}"),
            format!("SELECT sku, category FROM products WHERE id = {id}"),
            format!("SELECT sender_id, topic FROM messages WHERE id = {message}"),
            format!("INSERT INTO page_views (user_id, path) VALUES ({id}, '/products/{other}')"),
            format!(
                "DELETE FROM page_views WHERE user_id = {id} AND viewed < NOW() - INTERVAL 1 HOUR"
            ),
        ] {
            conn.run(&sql).await?;
            sleep(THINK_TIME).await;
        }
        let debit = format!("UPDATE wallets SET balance = balance - 1 WHERE id = {id}");
        let credit = format!("UPDATE wallets SET balance = balance + 1 WHERE id = {other}");
        for sql in ["BEGIN", debit.as_str(), credit.as_str(), "COMMIT"] {
            conn.run(sql).await?;
        }
        sleep(THINK_TIME).await;
    }
    Ok(())
}

/// Causes the problems one at a time, so that each slow statement has a single cause.
async fn run_problems(proxy: SocketAddr) {
    while let Err(error) = fill_large_tables(proxy).await {
        back_off(error).await;
    }
    while let Err(error) = cycle_problems(proxy).await {
        back_off(error).await;
    }
}

async fn cycle_problems(proxy: SocketAddr) -> Result<()> {
    let mut first = connect(proxy).await?;
    let mut second = connect(proxy).await?;
    // The first cycle has no pauses, so that the dashboard soon shows every problem.
    let mut pause = Duration::ZERO;
    loop {
        for problem in PROBLEMS {
            sleep(pause).await;
            match problem {
                Problem::LockWait => lock_wait(&mut first, &mut second).await?,
                Problem::Deadlock => deadlock(&mut first, &mut second).await?,
                Problem::SlowQuery(sql) => drop(first.run(sql).await?),
            }
        }
        pause = PROBLEM_INTERVAL;
    }
}

/// Updates a row by its primary key while an idle transaction has it locked.
async fn lock_wait(blocker: &mut ServerConn, waiter: &mut ServerConn) -> Result<()> {
    let id = WALLETS + 1;
    let lock = format!("SELECT balance FROM wallets WHERE id = {id} FOR UPDATE");
    let update = format!("UPDATE wallets SET credit_limit = 500 WHERE id = {id}");
    blocker.run("BEGIN").await?;
    blocker.run(&lock).await?;
    let commit = async {
        sleep(IDLE_TIME).await;
        blocker.run("COMMIT").await
    };
    tokio::try_join!(waiter.run(&update), commit)?;
    Ok(())
}

/// Updates two rows in opposite order in two transactions.
async fn deadlock(first: &mut ServerConn, second: &mut ServerConn) -> Result<()> {
    let update = |id: u64| format!("UPDATE wallets SET points = points + 1 WHERE id = {id}");
    let one = update(WALLETS + 2);
    let other = update(WALLETS + 3);
    first.run("BEGIN").await?;
    first.run(&one).await?;
    second.run("BEGIN").await?;
    second.run(&other).await?;
    // The victim's error is the purpose; a broken connection fails again below.
    let _ = tokio::join!(first.run(&other), second.run(&one));
    first.run("ROLLBACK").await?;
    second.run("ROLLBACK").await?;
    Ok(())
}
