//! Expressions and conditions for nested queries. Each is deterministic, whatever the order in which rows are
//! read.

use super::nested_queries::{Class, Reads, Scope};

impl Reads {
    fn column(&mut self, scope: &Scope, class: Class) -> Option<String> {
        let fitting: Vec<_> = scope.iter().filter(|c| c.1 == class).collect();
        (!fitting.is_empty()).then(|| self.rng.pick(&fitting).0.clone())
    }

    /// Picks one of `forms` and fills in its placeholders: `#` (number), `$` (string), `&` (date) and `?`
    /// (condition).
    pub fn fill(&mut self, forms: &[&str], scope: &Scope, depth: usize) -> String {
        let form = *self.rng.pick(forms);
        let parts = form.chars().map(|c| match c {
            '#' => self.expression(scope, Class::Number, depth),
            '$' => self.expression(scope, Class::Text, depth),
            '&' => self.expression(scope, Class::Date, depth),
            '?' => self.condition(scope, depth),
            c => c.to_string(),
        });
        parts.collect()
    }

    pub fn expression(&mut self, scope: &Scope, class: Class, depth: usize) -> String {
        if depth == 0 || self.rng.chance(60) {
            return self.column(scope, class).unwrap_or_else(|| match class {
                Class::Number => format!("({} + 1)", self.rng.below(9)),
                Class::Text => "'bob'".to_string(),
                Class::Date => "DATE'2026-01-07'".to_string(),
            });
        }
        if class == Class::Number && self.rng.chance(12) {
            return self.scalar_subquery(scope, depth - 1);
        }
        let forms: &[&str] = match class {
            Class::Number => &[
                "(# + #)",
                "(# * 2)",
                "(# / 4)",
                "(# DIV 3)",
                "(# % 3)",
                "(# MOD 4)",
                "MOD(#, 5)",
                "(-#)",
                "ABS(#)",
                "ROUND(#, 1)",
                "COALESCE(#, #)",
                "NULLIF(#, #)",
                "GREATEST(#, #)",
                "IF(?, #, #)",
                "CASE WHEN ? THEN # END",
                "CASE # WHEN 1 THEN 5 ELSE # END",
                "CHAR_LENGTH($)",
                "FIELD($, 'bob', 'x')",
                "DAY(&)",
                "DATEDIFF(&, &)",
                "CAST(# AS SIGNED)",
                "CAST(# AS DECIMAL(9,1))",
                "(# IS NULL)",
            ],
            Class::Text => &[
                "CONCAT($, #)",
                "LEFT($, 1)",
                "REVERSE($)",
                "COALESCE($, 'none')",
                "IF(?, $, 'x')",
                "DATE_FORMAT(&, '%m-%d')",
                "REPLACE($, 'a', 'o')",
            ],
            Class::Date => &[
                "(& + INTERVAL 2 DAY)",
                "DATE(&)",
                "LAST_DAY(&)",
                "COALESCE(&, &)",
            ],
        };
        self.fill(forms, scope, depth - 1)
    }

    pub fn aggregate(&mut self, scope: &Scope, class: Class) -> String {
        if class == Class::Text && self.rng.chance(40) {
            let of = self.expression(scope, class, 0);
            let distinct = self.rng.pick(&["", "DISTINCT "]);
            return format!("GROUP_CONCAT({distinct}{of} ORDER BY {of} SEPARATOR '/')");
        }
        let forms: &[&str] = match class {
            Class::Number => &[
                "COUNT(*)",
                "COUNT(#)",
                "SUM(#)",
                "AVG(#)",
                "MIN(#)",
                "MAX(#)",
                "COUNT(DISTINCT #)",
                "COUNT(DISTINCT $, #)",
                "SUM(DISTINCT #)",
                "AVG(DISTINCT #)",
                "BIT_OR(#)",
                "BIT_XOR(#)",
                "SUM(#) / COUNT(*)",
                "COALESCE(MAX(#), 0) + 1",
                "SUM(?)",
                // Round, because the last digits depend on the order of the rows.
                "CAST(STDDEV_POP(#) + 1e-7 AS DECIMAL(30,2))",
                "CAST(VAR_SAMP(#) + 1e-7 AS DECIMAL(30,2))",
            ],
            Class::Text => &["MIN($)", "MAX($)"],
            Class::Date => &["MIN(&)", "MAX(&)"],
        };
        self.fill(forms, scope, 1)
    }

    /// Returns a numeric window function call. `key`, if present, gives the rows a total order.
    pub fn window(&mut self, scope: &Scope, key: Option<&str>) -> String {
        let partition = self.fill(
            &[
                "",
                "PARTITION BY # ",
                "PARTITION BY $ ",
                "PARTITION BY #, & ",
            ],
            scope,
            0,
        );
        if let Some(key) = key.filter(|_| self.rng.chance(50)) {
            let counting = ["ROW_NUMBER()", "NTILE(3)", "LAG(#)", "LEAD(#, 2)"];
            let framed = [
                "SUM(#)",
                "FIRST_VALUE(#)",
                "LAST_VALUE(#)",
                "NTH_VALUE(#, 2)",
            ];
            let (function, frame) = if self.rng.chance(50) {
                (self.fill(&counting, scope, 0), "")
            } else {
                (
                    self.fill(&framed, scope, 0),
                    " ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
                )
            };
            return format!("{function} OVER ({partition}ORDER BY {key}{frame})");
        }
        let functions = [
            "RANK()",
            "DENSE_RANK()",
            "SUM(#)",
            "COUNT(*)",
            "AVG(#)",
            "MAX(#)",
        ];
        let function = self.fill(&functions, scope, 0);
        let order = self.fill(&["#", "# DESC", "$, #", "& DESC"], scope, 0);
        format!("{function} OVER ({partition}ORDER BY {order})")
    }

    pub fn condition(&mut self, scope: &Scope, depth: usize) -> String {
        let (column, class) = self.rng.pick(scope).clone();
        match self.rng.below(if depth == 0 { 6 } else { 11 }) {
            0..3 => {
                let sign = *self.rng.pick(&["=", "<", "<=", ">", ">=", "<>", "<>"]);
                format!("{column} {sign} {}", self.value(class))
            }
            3 => {
                let not = *self.rng.pick(&["", "NOT "]);
                let a = self.value(class);
                let b = self.value(class);
                if self.rng.chance(50) {
                    format!("{column} {not}IN ({a}, {b})")
                } else {
                    format!("{column} {not}BETWEEN {a} AND {b}")
                }
            }
            4 | 5 => {
                let forms = [
                    "# < #",
                    "# <=> #",
                    "# >= #",
                    "$ <= $",
                    "& <= &",
                    "# IS NULL",
                    "$ IS NOT NULL",
                    "$ LIKE '%a%'",
                    "$ REGEXP '^[a-c]'",
                    "(#, #) > (3, 4)",
                ];
                self.fill(&forms, scope, depth.saturating_sub(1))
            }
            6 | 7 => {
                let forms = [
                    "(? AND ?)",
                    "(? OR ?)",
                    "(NOT (?))",
                    "((?) XOR (?))",
                    "((?) IS NOT TRUE)",
                ];
                self.fill(&forms, scope, depth - 1)
            }
            8 => {
                let not = *self.rng.pick(&["", "NOT "]);
                format!(
                    "{not}EXISTS ({})",
                    self.block(&[Class::Number], scope, depth - 1)
                )
            }
            9 => {
                let how = *self
                    .rng
                    .pick(&["IN", "IN", "NOT IN", "= ANY", "> ALL", "<= SOME", "<> ALL"]);
                format!(
                    "{column} {how} ({})",
                    self.block(&[class], scope, depth - 1)
                )
            }
            _ => {
                let (other, its_class) = self.rng.pick(scope).clone();
                let rows = self.query(&[class, its_class], depth - 1);
                format!("({column}, {other}) IN ({rows})")
            }
        }
    }
}
