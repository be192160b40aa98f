//! Random writes to tables with global keys. Few distinct values make most statements meet duplicates.

use crate::query::compare::{Seen, see};
use crate::query::random::{Rng, Tally};
use crate::schema_change::stored_objects::run;
use mysql_async::{Conn, Params, Value};

/// The tables, whose emails start with their names. The last one indexes only a prefix of them.
pub const TABLES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Sharded by the primary key; a global primary key; explicit ids; generated ids, which are not compared; a
/// generated column; and a prefix.
const DEFINITIONS: [&str; 6] = [
    "(id INT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9) UNIQUE, v INT, UNIQUE (k, v)) \
     COMMENT 'shard by hash(id)'",
    "(id INT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9) UNIQUE, v INT) \
     COMMENT 'shard by hash(k)'",
    "(id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9) UNIQUE, v INT) \
     COMMENT 'shard by hash(k)'",
    "(id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9) UNIQUE, v INT) \
     COMMENT 'shard by hash(id)'",
    "(id INT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9) UNIQUE, v INT, \
     live INT AS (IF(v > 6, 1, NULL)) VIRTUAL, UNIQUE (k, live)) COMMENT 'shard by hash(id)'",
    "(id INT PRIMARY KEY, k INT NOT NULL, email VARCHAR(9), v INT, UNIQUE (email(3))) \
     COMMENT 'shard by hash(id)'",
];

struct Generator {
    rng: Rng,
    table: &'static str,
    /// The values for the `?` of the current statement.
    params: Vec<Value>,
}

impl Generator {
    fn param(&mut self, value: impl Into<Value>) -> String {
        self.params.push(value.into());
        "?".to_string()
    }

    fn number(&mut self, below: usize) -> String {
        let n = 1 + self.rng.below(below);
        self.param(n as i64)
    }

    fn email(&mut self) -> String {
        if self.rng.chance(8) {
            return self.param(Value::NULL);
        }
        let spelling = *self.rng.pick(&["e", "e", "e", "E", "é"]);
        let email = format!(
            "{}{spelling}{}{}",
            self.table,
            self.rng.below(30),
            self.rng.pick(&["", "", "", " ", "\t"])
        );
        let param = self.param(email);
        if self.rng.chance(8) {
            format!("CONCAT({param}, '')")
        } else {
            param
        }
    }

    fn columns(&self) -> &'static str {
        if self.table == "d" {
            "k, email, v"
        } else {
            "id, k, email, v"
        }
    }

    fn row(&mut self) -> String {
        let id = if self.table == "d" {
            String::new()
        } else {
            self.number(40) + ", "
        };
        format!(
            "{id}{}, {}, {}",
            self.number(8),
            self.email(),
            self.number(12)
        )
    }

    fn insert(&mut self) -> String {
        let verb = *self
            .rng
            .pick(&["INSERT", "INSERT", "INSERT", "INSERT IGNORE", "REPLACE"]);
        let count = *self.rng.pick(&[1, 1, 1, 2, 4]);
        let rows = Vec::from_iter((0..count).map(|_| self.row()));
        let source = if self.rng.chance(15) {
            format!("SELECT {}", rows.join(" UNION ALL SELECT "))
        } else {
            format!("VALUES ({})", rows.join("), ("))
        };
        let update = match self.rng.below(if verb == "INSERT" { 10 } else { 1 }) {
            1 | 2 => "v = VALUES(v)".to_string(),
            3 => "email = VALUES(email), v = VALUES(v)".to_string(),
            4 => format!("email = {}", self.email()),
            5 => "k = VALUES(k), email = VALUES(email)".to_string(),
            _ => return format!("{verb} INTO {} ({}) {source}", self.table, self.columns()),
        };
        format!(
            "INSERT INTO {} ({}) {source} ON DUPLICATE KEY UPDATE {update}",
            self.table,
            self.columns()
        )
    }

    /// A condition for at most one row.
    fn one_row(&mut self) -> String {
        match self.rng.below(3) {
            0 if self.table != "d" => format!("id = {}", self.number(40)),
            1 if self.table != "d" => {
                format!("id = {} AND k = {}", self.number(40), self.number(8))
            }
            _ => format!("email = {}", self.email()),
        }
    }

    fn order(&self) -> &'static str {
        if self.table == "d" {
            "ORDER BY email, k, v"
        } else {
            "ORDER BY id"
        }
    }

    fn update(&mut self) -> String {
        let table = self.table;
        let assignments = match self.rng.below(7) {
            0 => format!("v = {}", self.number(12)),
            1 => format!("k = {}", self.number(8)),
            2 if table != "d" => format!("id = {}", self.number(40)),
            3 => "email = UPPER(email)".to_string(),
            4 => format!(
                "k = {}, email = {}, v = {}",
                self.number(8),
                self.email(),
                self.number(12)
            ),
            _ => format!("email = {}", self.email()),
        };
        match self.rng.below(8) {
            0 => format!(
                "UPDATE {table} SET {assignments} WHERE k = {} {} LIMIT 2",
                self.number(8),
                self.order()
            ),
            1 => format!(
                "UPDATE IGNORE {table} SET {assignments} WHERE {}",
                self.one_row()
            ),
            2 => format!(
                "UPDATE {table} SET {assignments} WHERE {} LIMIT 1",
                self.one_row()
            ),
            _ => format!("UPDATE {table} SET {assignments} WHERE {}", self.one_row()),
        }
    }

    fn statement(&mut self) -> String {
        self.params.clear();
        self.table = *self.rng.pick(&TABLES);
        let table = self.table;
        let columns = self.columns();
        match self.rng.below(100) {
            0..45 => self.insert(),
            45..68 => self.update(),
            68..76 => format!("DELETE FROM {table} WHERE {}", self.one_row()),
            76..79 => format!("DELETE FROM {table} WHERE v = {}", self.number(12)),
            79..81 => format!(
                "DELETE FROM {table} WHERE k = {} {} LIMIT 1",
                self.number(8),
                self.order()
            ),
            81..88 => format!("SELECT {columns} FROM {table} WHERE {}", self.one_row()),
            88..91 => format!(
                "SELECT {columns} FROM {table} WHERE {} FOR UPDATE",
                self.one_row()
            ),
            _ => self
                .rng
                .pick(&["BEGIN", "BEGIN", "COMMIT", "COMMIT", "ROLLBACK"])
                .to_string(),
        }
    }

    fn with_literals(&self, sql: &str) -> String {
        let mut values = self.params.iter().map(|value| value.as_sql(false));
        sql.split('?')
            .map(|part| part.to_string() + &values.next().unwrap_or_default())
            .collect()
    }
}

/// The parts of a result that do not depend on generated ids, or on which duplicate is found first.
fn essence(seen: &Seen) -> Result<(&[Vec<Value>], u64), u16> {
    match seen {
        Seen::Error(code, ..) => Err(*code),
        Seen::Success { rows, affected, .. } => Ok((rows, *affected)),
    }
}

/// Runs `count` statements on both servers, and compares the results and the tables.
pub async fn compare(seed: u64, count: usize, database: &str, mut ours: Conn, mut theirs: Conn) {
    for c in [&mut ours, &mut theirs] {
        let create = format!("CREATE DATABASE {database} COLLATE utf8mb4_general_ci");
        run(c, &[&create, &format!("USE {database}")]).await;
        for (table, definition) in TABLES.iter().zip(DEFINITIONS) {
            run(c, &[&format!("CREATE TABLE {table} {definition}")]).await;
        }
    }
    let mut generator = Generator {
        rng: Rng::new(seed),
        table: "a",
        params: Vec::new(),
    };
    let mut refused = 0;
    for n in 0..count {
        let template = generator.statement();
        let text = generator.with_literals(&template);
        let prepared = !generator.params.is_empty() && generator.rng.chance(40);
        let sql = if prepared { &template } else { &text };
        let params = || {
            if prepared {
                Params::Positional(generator.params.clone())
            } else {
                Params::Empty
            }
        };
        let got = see(&mut ours, sql, prepared, params(), true).await;
        if matches!(&got, Seen::Error(1235, _, why) if why.contains("Cannot handle duplicates")) {
            refused += 1;
        } else {
            let expected = see(&mut theirs, sql, prepared, params(), true).await;
            // With triggers, such as those of the undo log, REPLACE counts an identical row as deleted.
            let is_alike = essence(&got) == essence(&expected)
                || sql.starts_with("REPLACE")
                    && database.contains("compensating")
                    && essence(&got).is_ok();
            assert!(
                is_alike,
                "seed {seed}, {n}: {text} (prepared: {prepared})\n{got:?}\n{expected:?}"
            );
        }
        let all = format!("SELECT {} FROM {}", generator.columns(), generator.table);
        let got = see(&mut ours, &all, false, Params::Empty, true).await;
        let expected = see(&mut theirs, &all, false, Params::Empty, true).await;
        assert_eq!(
            essence(&got),
            essence(&expected),
            "seed {seed}, {n}: rows after {text} (prepared: {prepared})"
        );
    }
    run(&mut ours, &["COMMIT"]).await;
    run(&mut theirs, &["COMMIT"]).await;
    let compared = count - refused;
    Tally { compared, refused }.check_refusals(10);
}
