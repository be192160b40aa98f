//! Parses expressions and query blocks, which contain each other. Source: MySQL "Operator Precedence".

use super::parser::Parser;
use super::tree::{Expr, Item, Lock, Select, Source, TableFactor};
use crate::argument::{Constant, Prefix};
use crate::collation::Charset;
use sql::{Op, TokenKind};

/// Limit on a chain of arithmetic operators, which becomes a tree of that depth.
const CHAIN_MAX: usize = 32;
/// The keywords that end a clause of a query block.
const CLAUSES: &str = "FROM WHERE GROUP HAVING ORDER LIMIT FOR LOCK UNION EXCEPT INTERSECT INTO WINDOW \
    PROCEDURE OFFSET FETCH WITH RETURNING";
/// The units of INTERVAL that mean the same in PostgreSQL.
const UNITS: [&str; 7] = ["YEAR", "MONTH", "WEEK", "DAY", "HOUR", "MINUTE", "SECOND"];
const COMPARISONS: [(Op, &str); 7] = [
    (Op::Eq, "="),
    (Op::Ne, "<>"),
    (Op::Lt, "<"),
    (Op::Le, "<="),
    (Op::Gt, ">"),
    (Op::Ge, ">="),
    (Op::NullSafeEq, "IS NOT DISTINCT FROM"),
];

impl Parser<'_> {
    /// Parses all remaining tokens. Where it is certain that AND is the outermost operator, unknown syntax
    /// affects only one of its operands.
    pub(super) fn expression(self) -> Expr {
        let mut whole = self;
        if let Some(expr) = whole.logical("OR").filter(|_| whole.is_done()) {
            return expr;
        }
        let mut rest = self;
        rest.until(|p| p.is_any("OR XOR BETWEEN CASE") || p.is_op(Op::OrOr) || p.is_op(Op::Assign));
        let mut conjuncts = Vec::new();
        let mut parts = self;
        while rest.is_done() && !parts.is_done() {
            conjuncts.push(parts.until(|p| p.is_any("AND")));
            parts.at += 1;
        }
        if conjuncts.len() < 2 {
            return Expr::Unknown(self.at..self.end);
        }
        Expr::Logical(
            "AND",
            conjuncts
                .into_iter()
                .map(|range| self.within(range).expression())
                .collect(),
        )
    }

    fn logical(&mut self, operator: &'static str) -> Option<Expr> {
        let mut all = Vec::new();
        loop {
            all.push(if operator == "OR" {
                self.logical("AND")?
            } else {
                self.negation()?
            });
            if !self.eat(operator) {
                return if all.len() == 1 {
                    all.pop()
                } else {
                    Some(Expr::Logical(operator, all))
                };
            }
        }
    }

    fn negation(&mut self) -> Option<Expr> {
        let is_negated = self.eat("NOT");
        Some(negated(self.comparison()?, is_negated))
    }

    fn comparison(&mut self) -> Option<Expr> {
        let mut left = self.predicate()?;
        if let Some((_, operator)) = COMPARISONS.iter().find(|(op, _)| self.is_op(*op)) {
            self.at += 1;
            left = Expr::Comparison(operator, Box::new([left, self.predicate()?]));
        } else if self.eat("IS") {
            let is_negated = self.eat("NOT");
            self.expect("NULL")?;
            left = negated(Expr::IsNull(Box::new(left)), is_negated);
        }
        Some(left)
    }

    fn predicate(&mut self) -> Option<Expr> {
        let left = self.sum()?;
        let is_negated = self.eat("NOT");
        let predicate = if self.eat("IN") {
            let group = self.group()?;
            if group.is_any("SELECT") {
                Expr::InQuery(Box::new(left), Box::new(group.query()?))
            } else {
                Expr::In(Box::new(left), group.expressions()?)
            }
        } else if self.eat("BETWEEN") {
            let low = self.sum()?;
            self.expect("AND")?;
            Expr::Between(Box::new([left, low, self.sum()?]))
        } else if self.eat("LIKE") {
            Expr::Like(Box::new([left, self.operand()?]))
        } else {
            return (!is_negated).then_some(left);
        };
        Some(negated(predicate, is_negated))
    }

    fn sum(&mut self) -> Option<Expr> {
        self.chain(&[(Op::Plus, "+"), (Op::Minus, "-")], |p| {
            p.chain(
                &[(Op::Star, "*"), (Op::Slash, "/"), (Op::Percent, "%")],
                Self::operand,
            )
        })
    }

    fn chain(
        &mut self,
        ops: &[(Op, &'static str)],
        operand: fn(&mut Self) -> Option<Expr>,
    ) -> Option<Expr> {
        let mut left = operand(self)?;
        for _ in 0..CHAIN_MAX {
            let Some((_, operator)) = ops.iter().find(|(op, _)| self.is_op(*op)) else {
                return Some(left);
            };
            self.at += 1;
            left = Expr::Arithmetic(operator, Box::new([left, operand(self)?]));
        }
        None
    }

    fn operand(&mut self) -> Option<Expr> {
        let expr = match self.value() {
            Some(value) => Expr::Value(value),
            None if self.eat("INTERVAL") => return self.interval(),
            None if self.eat_op(Op::Minus) => Expr::Negative(Box::new(self.primary()?)),
            None => self.primary()?,
        };
        if self.eat("COLLATE") {
            return Some(Expr::Collate(Box::new(expr), self.column_name()?));
        }
        Some(expr)
    }

    fn interval(&mut self) -> Option<Expr> {
        let amount = self.value().map(Expr::Value).or_else(|| self.column())?;
        let unit = UNITS.into_iter().find(|unit| self.eat(unit))?;
        Some(Expr::Interval(Box::new(amount), unit))
    }

    /// Consumes a literal or parameter.
    pub(super) fn value(&mut self) -> Option<Constant> {
        use TokenKind::{Decimal, Float, Hex, Int, Param, Str, Word};
        let prefix = match (self.kind(0)?, self.kind(1)) {
            (Int | Decimal | Float | Str | Hex | Param, _) => Prefix::None,
            (TokenKind::Op(Op::Minus), Some(Int | Decimal | Float)) => Prefix::Minus,
            (Word, Some(Str | Hex)) => match self.word()?.to_ascii_lowercase().strip_prefix('_')? {
                "binary" => Prefix::Binary,
                name => Prefix::Charset(Charset::of(name).filter(|_| !name.contains('_'))?),
            },
            _ => return None,
        };
        self.at += if prefix == Prefix::None { 1 } else { 2 };
        Some(Constant {
            token: self.at - 1,
            prefix,
        })
    }

    pub(super) fn primary(&mut self) -> Option<Expr> {
        if self.is_op(Op::LParen) {
            let group = self.group()?;
            if group.is_any("SELECT") {
                return Some(Expr::Subquery(Box::new(group.query()?)));
            }
            let mut all = group.expressions()?;
            return if all.len() == 1 {
                all.pop()
            } else {
                Some(Expr::Row(all))
            };
        }
        for (word, expr) in [
            ("NULL", Expr::Null),
            ("TRUE", Expr::Bool(true)),
            ("FALSE", Expr::Bool(false)),
        ] {
            if self.eat(word) {
                return Some(expr);
            }
        }
        if self.eat("EXISTS") {
            return Some(Expr::Exists(Box::new(self.group()?.query()?)));
        }
        if self.eat("CASE") {
            let mut inner = self.nested(self.at..self.end)?;
            let case = inner.case();
            self.at = inner.at;
            return case;
        }
        if self.is_call() && self.word().is_some() && !self.is_any("NOT ALL ANY SOME") {
            return self.call();
        }
        if self.eat("CURRENT_TIMESTAMP") {
            return Some(Expr::Call {
                name: "NOW".to_string(),
                is_distinct: false,
                arguments: Vec::new(),
            });
        }
        self.column()
    }

    fn column(&mut self) -> Option<Expr> {
        let is_dot = |ahead| self.kind(ahead) == Some(TokenKind::Op(Op::Dot));
        let length = if is_dot(1) {
            1 + 2 * usize::from(is_dot(3))
        } else {
            0
        };
        let mut table = None;
        if length > 0 {
            table = Some(self.within(self.at..self.at + length).object_name()?);
            self.at += length + 1;
        }
        Some(Expr::Column(table, self.column_name()?))
    }

    fn call(&mut self) -> Option<Expr> {
        let name = self.word()?.to_ascii_uppercase();
        self.at += 1;
        let mut group = self.group()?;
        let is_distinct = group.eat("DISTINCT");
        if name == "COUNT" {
            group.eat_op(Op::Star);
        }
        Some(Expr::Call {
            name,
            is_distinct,
            arguments: group.expressions()?,
        })
    }

    fn case(&mut self) -> Option<Expr> {
        let subject = if self.is_any("WHEN") {
            None
        } else {
            Some(self.logical("OR")?)
        };
        let mut conditions = Vec::new();
        let mut results = Vec::new();
        while self.eat("WHEN") {
            let when = self.logical("OR")?;
            conditions.push(match &subject {
                // A server compares all values as one type, and evaluates the subject once.
                Some(column @ Expr::Column(..)) => {
                    Expr::Comparison("=", Box::new([column.clone(), when]))
                }
                Some(_) => return None,
                None => when,
            });
            self.expect("THEN")?;
            results.push(self.logical("OR")?);
        }
        results.push(if self.eat("ELSE") {
            self.logical("OR")?
        } else {
            Expr::Null
        });
        self.expect("END")?;
        Some(Expr::Case(conditions, results))
    }

    /// Parses a list of expressions. A subquery of unknown syntax has commas of its own.
    fn expressions(self) -> Option<Vec<Expr>> {
        let mut rest = self;
        rest.until(|p| p.is_any("SELECT WITH TABLE VALUES"));
        rest.is_done()
            .then(|| self.list().into_iter().map(Parser::expression).collect())
    }

    /// Parses all remaining tokens as a query.
    pub(super) fn query(mut self) -> Option<Select> {
        let mut first = self.select()?;
        while self.eat("UNION") || self.eat("EXCEPT") || self.eat("INTERSECT") {
            let _ = self.eat("ALL") || self.eat("DISTINCT");
            first.operands.push(Select {
                is_operand: true,
                ..self.select()?
            });
            first.is_operand = true;
        }
        self.is_done().then_some(first)
    }

    fn select(&mut self) -> Option<Select> {
        self.expect("SELECT")?;
        let mut block = Select::default();
        while self.is_any("ALL DISTINCT DISTINCTROW STRAIGHT_JOIN SQL_NO_CACHE SQL_CALC_FOUND_ROWS")
            || self.kind(0) == Some(TokenKind::Hint)
        {
            block.is_distinct |= self.is_any("DISTINCT DISTINCTROW");
            block.counts_rows |= self.is_any("SQL_CALC_FOUND_ROWS");
            self.at += 1;
        }
        if self
            .word()
            .is_some_and(|word| word.to_ascii_uppercase().starts_with("SQL_"))
        {
            return None;
        }
        let items = self.clause();
        block.item_tokens = items.at..items.end;
        block.items = items.list().into_iter().map(Parser::item).collect();
        self.skip_into(&mut block);
        if self.eat("FROM") && !self.eat("DUAL") {
            block.sources = self.sources()?;
        }
        self.trailing_clauses(&mut block)?;
        self.skip_into(&mut block);
        Some(block)
    }

    fn skip_into(&mut self, block: &mut Select) {
        if self.eat("INTO") {
            self.clause();
            block.is_operand = true;
        }
    }

    /// Consumes the tokens up to the next clause.
    pub(super) fn clause(&mut self) -> Self {
        let range = self.until(|p| p.is_any(CLAUSES));
        self.within(range)
    }

    fn item(self) -> Item {
        let mut star = self;
        let table = if star.is_op(Op::Star) {
            None
        } else {
            star.object_name()
        };
        if (table.is_none() || star.eat_op(Op::Dot)) && star.eat_op(Op::Star) && star.is_done() {
            return Item::Star(table);
        }
        let mut rest = self;
        let expr = rest.logical("OR");
        rest.eat("AS");
        let alias = rest.column_name();
        match expr.filter(|_| rest.is_done()) {
            Some(expr) => Item::Expr(expr, alias),
            None => {
                let mut last = self.within(self.end.saturating_sub(1).max(self.at)..self.end);
                let alias = last.column_name().or_else(|| last.string_alias());
                Item::Expr(Expr::Unknown(self.at..self.end), alias)
            }
        }
    }

    /// Parses the tables of a FROM clause.
    pub(super) fn sources(&mut self) -> Option<Vec<Source>> {
        let mut all = Vec::new();
        let mut is_left_join = false;
        loop {
            let relation = if self.is_op(Op::LParen) {
                TableFactor::Derived(Box::new(self.group()?.query()?))
            } else {
                TableFactor::Table(self.object_name()?)
            };
            self.eat("AS");
            let alias = self.name();
            while self.eat("FORCE INDEX") || self.eat("USE INDEX") || self.eat("IGNORE INDEX") {
                self.group()?;
            }
            let is_end = |p: &Self| {
                let is_join =
                    p.is_any("JOIN INNER CROSS STRAIGHT_JOIN NATURAL LEFT RIGHT SET ON USING");
                is_join && !p.is_call() || p.is_any(CLAUSES) || p.is_op(Op::Comma)
            };
            let on = self
                .eat("ON")
                .then(|| self.until(is_end))
                .map(|range| self.within(range).expression());
            // Without ON, an outer join has a nested join as its operand.
            (on.is_some() || !is_left_join).then_some(())?;
            all.push(Source {
                relation,
                alias,
                is_left_join,
                on,
            });
            is_left_join = self.eat("LEFT JOIN") || self.eat("LEFT OUTER JOIN");
            let joins = ["JOIN", "INNER JOIN", "CROSS JOIN", "STRAIGHT_JOIN"];
            if !is_left_join
                && !self.eat_op(Op::Comma)
                && !joins.into_iter().any(|join| self.eat(join))
            {
                return Some(all);
            }
        }
    }

    /// Parses the clauses from WHERE to the locking clause.
    pub(super) fn trailing_clauses(&mut self, block: &mut Select) -> Option<()> {
        block.filter = self.eat("WHERE").then(|| self.clause().expression());
        if self.eat("GROUP BY") {
            block.group = self.clause().expressions()?;
        }
        block.having = self.eat("HAVING").then(|| self.clause().expression());
        let order = self.eat("ORDER BY").then(|| self.clause());
        for item in order.into_iter().flat_map(Self::list) {
            let last = item.within(item.end.checked_sub(1)?..item.end);
            let end = item.end - usize::from(last.is_any("ASC DESC"));
            block
                .order
                .push((item.within(item.at..end).expression(), last.is_any("DESC")));
        }
        if self.eat("LIMIT") {
            block.limit = Some(self.value()?);
            if self.eat_op(Op::Comma) {
                block.offset = block.limit.replace(self.value()?);
            } else if self.eat("OFFSET") {
                block.offset = Some(self.value()?);
            }
        }
        let is_shared = self.eat("FOR SHARE") || self.eat("LOCK IN SHARE MODE");
        if is_shared || self.eat("FOR UPDATE") {
            let wait = [" NOWAIT", " SKIP LOCKED"]
                .into_iter()
                .find(|words| self.eat(words.trim_start()));
            let mode = if is_shared { "FOR SHARE" } else { "FOR UPDATE" };
            block.lock = Some(Lock {
                mode,
                wait: wait.unwrap_or_default(),
            });
        }
        Some(())
    }
}

fn negated(expr: Expr, is_negated: bool) -> Expr {
    if is_negated {
        Expr::Not(Box::new(expr))
    } else {
        expr
    }
}
