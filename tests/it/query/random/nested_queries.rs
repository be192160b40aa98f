//! Random queries with freely nested parts: joins of every kind, derived tables, GROUP BY, ROLLUP, window
//! functions, set operations, CTEs, recursion, `JSON_TABLE` and VALUES. The columns of every query are named
//! c1, c2, ...

use super::Rng;
use super::grammar::{Kind, MARK, Sql};
use super::literals::{Literal, literal};
use super::schema::{TABLES, Type};

/// A class of values that can be compared with each other without conversion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Number,
    Text,
    Date,
}

/// The columns in scope; never empty.
pub type Scope = Vec<(String, Class)>;

/// The first placeholder character for literals. Each literal has its own, because literals are not generated
/// in text order.
const FIRST_LITERAL: u32 = 0xe000;

/// The contents of a FROM clause.
struct Source {
    text: String,
    scope: Scope,
    /// The columns that identify a row, if any.
    key: Option<String>,
}

/// The random query generator.
pub struct Reads {
    pub rng: Rng,
    literals: Vec<Literal>,
    aliases: usize,
    /// The CTEs defined so far.
    named: Vec<(String, Vec<Class>)>,
}

fn numbered(alias: &str, classes: &[Class]) -> Scope {
    let column = |(n, class): (usize, &Class)| (format!("{alias}.c{}", n + 1), *class);
    classes.iter().enumerate().map(column).collect()
}

impl Reads {
    pub fn new(rng: Rng) -> Reads {
        Reads {
            rng,
            literals: Vec::new(),
            aliases: 0,
            named: Vec::new(),
        }
    }

    pub fn statement(&mut self) -> Sql {
        self.literals = Vec::new();
        self.aliases = 0;
        self.named = Vec::new();
        let with = self.with();
        let classes = self.classes();
        let depth = self.rng.below(3);
        let mut text = with + &self.query(&classes, depth);
        // MariaDB does not allow ORDER BY with ROLLUP.
        let is_ordered = !text.ends_with("ROLLUP") && self.rng.chance(50);
        if is_ordered {
            text += &self.order(classes.len());
        }
        let mut literals = Vec::new();
        let mark = |c: char| match u32::from(c).checked_sub(FIRST_LITERAL) {
            Some(n) => {
                literals.push(self.literals[n as usize].clone());
                MARK
            }
            None => c,
        };
        let skeleton = text.chars().map(mark).collect();
        Sql::new(Kind::Select, is_ordered, skeleton, literals)
    }

    pub fn value(&mut self, class: Class) -> char {
        let kind = match class {
            Class::Number => Type::Int,
            Class::Text => Type::Word,
            Class::Date => Type::Date,
        };
        self.literals.push(literal(&mut self.rng, kind, 0));
        char::from_u32(FIRST_LITERAL + self.literals.len() as u32 - 1).unwrap()
    }

    /// Returns random column classes. The first is numeric, so that any two queries can be joined.
    fn classes(&mut self) -> Vec<Class> {
        let mut out = vec![Class::Number];
        for _ in 0..self.rng.below(4) {
            out.push(
                *self
                    .rng
                    .pick(&[Class::Number, Class::Number, Class::Text, Class::Date]),
            );
        }
        out
    }

    /// Returns an ORDER BY over all columns, so that rows that tie are identical.
    fn order(&mut self, columns: usize) -> String {
        let first = self.rng.below(columns);
        let one = |n| {
            let prefix = self.rng.pick(&["", "c"]);
            let direction = self.rng.pick(&["", " DESC"]);
            format!("{prefix}{}{direction}", (first + n) % columns + 1)
        };
        let list: Vec<String> = (0..columns).map(one).collect();
        let limits = [
            "",
            "",
            " LIMIT 3",
            " LIMIT 2, 4",
            " LIMIT 5 OFFSET 1",
            " FETCH FIRST 2 ROWS WITH TIES",
        ];
        format!(" ORDER BY {}{}", list.join(", "), self.rng.pick(&limits))
    }

    fn with(&mut self) -> String {
        let mut parts = Vec::new();
        let mut recursive = "";
        while parts.len() < 2 && self.rng.chance(25) {
            let name = format!("w{}", parts.len());
            let (classes, query) = if self.rng.chance(50) {
                recursive = "RECURSIVE ";
                (vec![Class::Number; 2], self.recursion(&name))
            } else {
                let classes = self.classes();
                let query = self.query(&classes, 1);
                (classes, query)
            };
            parts.push(format!("{name} AS ({query})"));
            self.named.push((name, classes));
        }
        if parts.is_empty() {
            String::new()
        } else {
            format!("WITH {recursive}{} ", parts.join(", "))
        }
    }

    /// Returns a recursive CTE body that follows `v` from row to row for a few steps.
    fn recursion(&mut self, name: &str) -> String {
        let first = self.table();
        let next = self.table();
        let value = |s: &Source| {
            s.scope
                .iter()
                .find(|c| c.0.ends_with(".v"))
                .unwrap()
                .0
                .clone()
        };
        let start = self.condition(&first.scope, 0);
        let link = self.expression(&next.scope, Class::Number, 0);
        let all = self.rng.pick(&["", " ALL"]);
        format!(
            "SELECT {} AS c1, 0 AS c2 FROM {} WHERE {start} UNION{all} SELECT {}, r.c2 + 1 FROM {name} r \
             JOIN {} ON {link} = r.c1 WHERE r.c2 < 2",
            value(&first),
            first.text,
            value(&next),
            next.text
        )
    }

    /// Returns one query block, or a set operation on several.
    pub fn query(&mut self, classes: &[Class], depth: usize) -> String {
        let mut text = self.block(classes, &Vec::new(), depth);
        while self.rng.chance(15) {
            let how = ["UNION", "UNION ALL", "UNION ALL", "EXCEPT", "INTERSECT"];
            let how = *self.rng.pick(&how);
            let next = self.block(classes, &Vec::new(), 0);
            text += &if !next.ends_with("ROLLUP") && self.rng.chance(25) {
                format!(" {how} ({next}{})", self.order(classes.len()))
            } else {
                format!(" {how} {next}")
            };
        }
        text
    }

    fn alias(&mut self) -> String {
        self.aliases += 1;
        format!("t{}", self.aliases)
    }

    fn table(&mut self) -> Source {
        // The first two tables are sharded alike, so that joins and subqueries can be shard-local.
        let tables = if self.rng.chance(40) {
            &TABLES[..2]
        } else {
            &TABLES
        };
        let table = self.rng.pick(tables);
        let alias = self.alias();
        let scope = table.columns.iter().map(|c| {
            let class = match c.kind {
                Type::Int | Type::Big | Type::Decimal => Class::Number,
                Type::Word | Type::Exact => Class::Text,
                Type::Date | Type::Time => Class::Date,
            };
            (format!("{alias}.{}", c.name), class)
        });
        let key: Vec<_> = table.key.iter().map(|k| format!("{alias}.{k}")).collect();
        Source {
            text: format!("{} {alias}", table.name),
            scope: scope.collect(),
            key: table.unique.then(|| key.join(", ")),
        }
    }

    fn factor(&mut self, depth: usize) -> Source {
        let (text, classes) = match self.rng.below(20) {
            0..12 if !self.named.is_empty() => self.rng.pick(&self.named).clone(),
            0..5 if depth > 0 => {
                let classes = self.classes();
                let mut query = self.query(&classes, depth - 1);
                if !query.ends_with("ROLLUP") && self.rng.chance(30) {
                    query += &self.order(classes.len());
                }
                (format!("({query})"), classes)
            }
            19 => {
                let lists = [
                    "JSON_TABLE('[1, 5, 5, 12]', '$[*]' COLUMNS (c1 INT PATH '$'))",
                    "(SELECT 3 AS c1 UNION VALUES (7), (8))",
                ];
                (self.rng.pick(&lists).to_string(), vec![Class::Number])
            }
            _ => return self.table(),
        };
        let alias = self.alias();
        Source {
            text: format!("{text} {alias}"),
            scope: numbered(&alias, &classes),
            key: None,
        }
    }

    /// Returns a join condition between `a` and `b`; often an equality of their first columns, which are
    /// sharding keys.
    fn join_condition(&mut self, a: &Scope, b: &Scope) -> String {
        if a[0].1 == b[0].1 && self.rng.chance(50) {
            return format!("{} = {}", a[0].0, b[0].0);
        }
        let left = self.expression(a, Class::Number, 0);
        let right = self.expression(b, Class::Number, 0);
        format!(
            "{left} {} {right}",
            self.rng.pick(&["=", "=", "=", "=", "<=>", "<"])
        )
    }

    fn source(&mut self, depth: usize, joins_max: usize) -> Source {
        let mut left = self.factor(depth);
        for _ in 0..joins_max {
            if self.rng.chance(65) {
                break;
            }
            let mut right = self.source(depth, joins_max - 1);
            if self.rng.chance(30) {
                std::mem::swap(&mut left, &mut right);
            }
            let mut on = self.join_condition(&left.scope, &right.scope);
            left.scope.extend(right.scope);
            if self.rng.chance(30) {
                on += &format!(" AND {}", self.condition(&left.scope, 0));
            }
            if right.text.contains(" ON ") {
                right.text = format!("({})", right.text);
            }
            let how = [
                "JOIN",
                "JOIN",
                "LEFT JOIN",
                "LEFT JOIN",
                "RIGHT JOIN",
                "CROSS JOIN",
            ];
            left.text += &format!(" {} {} ON {on}", self.rng.pick(&how), right.text);
            left.key = left.key.zip(right.key).map(|(a, b)| format!("{a}, {b}"));
        }
        left
    }

    /// Returns FROM and WHERE clauses. Most subqueries are correlated with the outer query.
    fn rows(&mut self, outer: &Scope, depth: usize) -> Source {
        let mut source = self.source(depth, if outer.is_empty() { 2 } else { 1 });
        let mut conditions = Vec::new();
        if !outer.is_empty() && self.rng.chance(60) {
            conditions.push(self.join_condition(&source.scope, outer));
        }
        if self.rng.chance(55) {
            conditions.push(self.condition(&source.scope, depth));
        }
        if !conditions.is_empty() {
            source.text += &format!(" WHERE {}", conditions.join(" AND "));
        }
        source
    }

    pub fn scalar_subquery(&mut self, outer: &Scope, depth: usize) -> String {
        let source = self.rows(outer, depth);
        let what = self.fill(&["COUNT(*)", "MAX(#)", "SUM(#)"], &source.scope, 0);
        format!("(SELECT {what} FROM {})", source.text)
    }

    /// Returns one SELECT without ORDER BY.
    pub fn block(&mut self, classes: &[Class], outer: &Scope, depth: usize) -> String {
        let Source { text, scope, key } = self.rows(outer, depth);
        let is_grouped = self.rng.chance(40);
        let mut list = Vec::new();
        let mut groups = Vec::new();
        for (n, class) in classes.iter().enumerate() {
            let is_window = *class == Class::Number && outer.is_empty() && self.rng.chance(12);
            let what = if is_grouped && self.rng.chance(55) {
                self.aggregate(&scope, *class)
            } else if is_grouped {
                groups.push(format!("c{}", n + 1));
                self.expression(&scope, *class, depth.min(1))
            } else if is_window {
                self.window(&scope, key.as_deref())
            } else {
                self.expression(&scope, *class, depth.max(1))
            };
            list.push(format!("{what} AS c{}", n + 1));
        }
        // In GROUP BY, a column takes precedence over an alias of the same name, so use positions.
        if scope.iter().any(|c| c.0.ends_with(".c1")) {
            groups.iter_mut().for_each(|g| *g = g.replace('c', ""));
        }
        let distinct = if self.rng.chance(15) { "DISTINCT " } else { "" };
        let mut sql = format!("SELECT {distinct}{} FROM {text}", list.join(", "));
        if !groups.is_empty() {
            sql += &format!(" GROUP BY {}", groups.join(", "));
        }
        if !groups.is_empty() && distinct.is_empty() && self.rng.chance(25) {
            sql += " WITH ROLLUP";
        } else if is_grouped && self.rng.chance(30) {
            let what = self.aggregate(&scope, Class::Number);
            let sign = self.rng.pick(&[">", "<>", "<="]);
            sql += &format!(" HAVING {what} {sign} {}", self.rng.below(6));
        }
        sql
    }
}
