//! UPDATE and DELETE with a leading WITH clause. The parser represents them as a query. Here the DML is the
//! first block, as without WITH, and an empty query holds the CTEs.

use super::block::{Body, Cte, QueryPosition};
use super::builder::Builder;
use sqlparser::ast::{Query, SetExpr, Statement};

impl<'a> Builder<'a> {
    /// Analyzes `WITH ... UPDATE` or `WITH ... DELETE`; returns false for any other query.
    pub(super) fn dml_with_cte(&mut self, query: &'a Query) -> bool {
        let (Some(with), SetExpr::Update(change) | SetExpr::Delete(change)) =
            (&query.with, &*query.body)
        else {
            return false;
        };
        let whole = self.outline.as_ref().map(|o| o.whole());
        let has_more =
            query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
        let Some(verb) = self.body_start(query, whole).filter(|_| !has_more) else {
            return false;
        };
        self.verb = verb;
        let holder = self.enter(query, QueryPosition::Expression(None), None);
        let names = with.cte_tables.iter().map(|c| Cte {
            alias: &c.alias,
            query: None,
            is_visible: true,
        });
        self.out.queries[holder].ctes = names.collect();
        self.out.queries[holder].body = Body::Rows(Vec::new());
        match change {
            Statement::Update(u) => self.update(u),
            Statement::Delete(d) => self.delete(d),
            _ => self.unsupported("this kind of statement"),
        }
        // The CTEs cannot reference the tables of the UPDATE or DELETE.
        self.block = None;
        self.with(holder, with, None);
        self.queries.pop();
        true
    }
}
