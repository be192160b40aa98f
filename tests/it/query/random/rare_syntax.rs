//! Random statements with rarely used syntax.

use super::grammar::{From, Grammar, Kind, Sql};
use super::schema::{TABLES, Type};

impl Grammar {
    /// Returns a query with rarely used syntax.
    pub fn rare_query(&mut self) -> Sql {
        let from = self.from();
        let name = from.table.name;
        let key = from.table.key[0];
        let kind = from.table.column(key).kind;
        let sql = match self.rng.below(15) {
            0 => format!(
                "SELECT * FROM {name} PARTITION (a) t WHERE {}",
                self.on_key(from)
            ),
            1 => format!(
                "SELECT t.v INTO @v FROM {name} t WHERE {} LIMIT 0",
                self.on_key(from)
            ),
            2 => format!("SELECT @v, t.v FROM {name} t WHERE {}", self.on_key(from)),
            3 => format!(
                "SELECT * FROM {name} AS t USE INDEX () WHERE {}",
                self.on_key(from)
            ),
            4 => format!("(SELECT * FROM {name} t WHERE {})", self.on_key(from)),
            5 => format!(
                "SELECT SQL_CALC_FOUND_ROWS t.v FROM {name} t WHERE {}",
                self.on_key(from)
            ),
            6 => format!(
                "SELECT IF(t.{key} = {}, 1, t.v) FROM {name} t WHERE {}",
                self.value(kind, 0),
                self.on_key(from)
            ),
            7 => format!(
                "SELECT CASE WHEN {} THEN 1 END FROM {name} t",
                self.on_key(from)
            ),
            8 => format!(
                "SELECT t.v FROM {name} t HAVING t.v = {}",
                self.value(Type::Int, 20)
            ),
            9 => format!("TABLE {name}"),
            11 => format!(
                "WITH {name} AS (SELECT * FROM {name} t WHERE {}) SELECT * FROM {name}",
                self.on_key(from)
            ),
            12 => format!(
                "WITH q AS (SELECT * FROM {name}), {name} AS (SELECT 1 AS v) SELECT * FROM q"
            ),
            13 => format!("WITH {name} AS (SELECT 1 AS v) SELECT * FROM {name}"),
            10 => format!(
                "SELECT t.v FROM {name} t WHERE {} PROCEDURE ANALYSE()",
                self.on_key(from)
            ),
            _ => format!(
                "SELECT FOUND_ROWS() FROM {name} t WHERE {} LIMIT 0",
                self.on_key(from)
            ),
        };
        self.done(Kind::Select, false, sql)
    }

    /// Returns a staged write, which needs rows of several shards together. Where row order matters, it is
    /// deterministic.
    fn staged_write(&mut self, from: From, other: &str) -> Sql {
        let name = from.table.name;
        let key = from.key();
        let order = if from.table.unique {
            format!(" ORDER BY {key}")
        } else {
            String::new()
        };
        let limit = order.len().min(1) * (1 + self.rng.below(3));
        let limited = match limit {
            0 => String::new(),
            n => format!("{order} LIMIT {n}"),
        };
        let first = from.table.column(from.table.key[0]);
        let columns: Vec<_> = from.table.columns.iter().map(|c| c.name).collect();
        let columns = columns.join(", ");
        let verb = *self.rng.pick(&["INSERT", "INSERT IGNORE", "REPLACE"]);
        let sql = match self.rng.below(7) {
            0 => format!("UPDATE {name} SET v = v + 1 WHERE v > 0{limited}"),
            1 => format!(
                "DELETE FROM {name} WHERE {}{limited}",
                self.comparison(from)
            ),
            2 => format!("UPDATE {name} SET v = 7 WHERE v IN (SELECT v FROM {other})"),
            3 => {
                let value = self.value(first.kind, 5);
                let filter = self.on_key(from);
                format!("UPDATE {name} SET {} = {value} WHERE {filter}", first.name)
            }
            4 => format!("{verb} INTO {name} SELECT {columns} FROM {name}{order}"),
            5 => format!(
                "{verb} INTO sg SELECT v, COUNT(*), MIN(v) FROM {name} GROUP BY v ORDER BY v"
            ),
            _ => format!(
                "{verb} INTO h (id, v) SELECT v + 10, MAX(v) FROM {name} WHERE v IS NOT NULL \
                 GROUP BY v ORDER BY v"
            ),
        };
        self.done(Kind::Write, false, sql)
    }

    /// Returns an UPDATE or DELETE with LIMIT, a join or a subquery, whose values come from its own rows.
    pub fn write_with_input(&mut self) -> Sql {
        let mut from = self.from();
        let name = from.table.name;
        from.alias = name;
        let other = self.rng.pick(&TABLES).name;
        let bound = self.rng.below(30);
        let not = *self.rng.pick(&["", "", "NOT"]);
        let mut tables = name.to_string();
        let mut condition = match self.rng.below(5) {
            0 => format!("v > {bound}"),
            1 => format!("v {not} IN (SELECT u.v FROM {other} u WHERE u.v < {bound})"),
            2 => format!(
                "v < {bound} AND {not} EXISTS (SELECT 1 FROM {other} u WHERE u.v = {name}.v)"
            ),
            _ => {
                let join = self.rng.pick(&["JOIN", "LEFT JOIN"]);
                tables = format!("{other} u {join} {name} ON u.v = {name}.v");
                format!("u.v > {bound}")
            }
        };
        if tables == name && from.table.unique && self.rng.chance(50) {
            condition += &format!(
                " ORDER BY v DESC, {} LIMIT {}",
                from.key(),
                1 + self.rng.below(5)
            );
        }
        let head = match self.rng.below(2) {
            0 => format!("UPDATE {tables} SET {name}.v = {name}.v + 1000"),
            _ if tables == name => format!("DELETE FROM {name}"),
            _ => format!("DELETE {name} FROM {tables}"),
        };
        self.done(Kind::Write, false, format!("{head} WHERE {condition}"))
    }

    /// Returns a write with rarely used syntax.
    pub fn rare_write(&mut self) -> Sql {
        let mut from = self.from();
        from.alias = from.table.name;
        let other = From {
            table: self.rng.pick(&TABLES),
            alias: "u",
        };
        let name = from.table.name;
        let key = from.table.key[0];
        let second = other.table.name;
        let order = if from.table.unique {
            format!(" ORDER BY {} LIMIT 1", from.key())
        } else {
            String::new()
        };
        let aliased = From {
            table: from.table,
            alias: "t",
        };
        if self.rng.chance(40) {
            return self.staged_write(from, second);
        }
        let sql = match self.rng.below(10) {
            0 => format!("UPDATE {name} SET v = 1 WHERE {}{order}", self.on_key(from)),
            1 => format!("DELETE FROM {name} WHERE {}{order}", self.on_key(from)),
            2 => format!("UPDATE {name} t, {second} u SET t.v = 3 WHERE {}", {
                let a = self.on_key(aliased);
                let b = self.on_key(other);
                format!("{a} AND {b}")
            }),
            3 => format!(
                "DELETE t FROM {name} t JOIN {second} u ON t.v = u.v WHERE {}",
                self.on_key(aliased)
            ),
            4 => format!(
                "INSERT INTO sg SELECT t.{key}, t.v, 'x' FROM {name} t WHERE {}",
                self.on_key(aliased)
            ),
            5 => format!(
                "INSERT INTO {name} SELECT * FROM {name} t WHERE {}",
                self.on_key(aliased)
            ),
            6 => format!(
                "UPDATE {name} SET v = (SELECT MAX(u.v) FROM {second} u WHERE {})",
                self.on_key(other)
            ),
            7 => {
                let row = self.row(from.table, 0);
                format!(
                    "INSERT INTO {name} VALUES {row} ON DUPLICATE KEY UPDATE {key} = {}",
                    {
                        let kind = from.table.column(key).kind;
                        self.value(kind, 0)
                    }
                )
            }
            8 if from.table.columns.len() == 2 => {
                let kind = from.table.column(key).kind;
                let value = self.value(kind, 0);
                let max = format!("(SELECT MAX(v) FROM {name})");
                if self.rng.chance(50) {
                    format!("INSERT INTO {name} VALUES ({value}, {max})")
                } else {
                    format!(
                        "INSERT INTO {name} VALUES ({value}, 1) ON DUPLICATE KEY UPDATE v = {max}"
                    )
                }
            }
            8 => format!(
                "UPDATE IGNORE {name} SET v = v + 1 WHERE {}",
                self.filter(from)
            ),
            _ => format!("UPDATE {name} SET v = @v WHERE {}", self.filter(from)),
        };
        self.done(Kind::Write, false, sql)
    }
}
