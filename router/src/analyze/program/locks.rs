//! Refuses FOR UPDATE on reference tables inside a routine, trigger, event or view. Such code runs inside one
//! server and would lock the rows on that shard only.

use super::Program;
use crate::analyze::table_references::referenced_tables;
use crate::analyze::views::reads_reference_table;
use crate::parse::tokens::TablePositions;
use catalog::Catalog;
use errors::{DdlError, ReadError};
use sql::ident::name_of;
use sql::{Op, Token, TokenKind};

impl Program<'_> {
    /// Refuses a definition with a FOR UPDATE that may apply to a reference table, or to a view of one.
    pub fn check_locks(self, catalog: &Catalog, database: Option<&str>) -> Result<(), DdlError> {
        let table = self.locked_reference(catalog, database);
        table.map_or(Ok(()), |table| Err(DdlError::StoredReferenceLock { table }))
    }

    /// Makes the same check for CREATE TEMPORARY TABLE ... SELECT, whose locks are held until the transaction
    /// ends.
    pub fn check_temporary_locks(
        self,
        catalog: &Catalog,
        database: Option<&str>,
    ) -> Result<(), ReadError> {
        let Some(table) = self.locked_reference(catalog, database) else {
            return Ok(());
        };
        let block = "it creates a temporary table".to_string();
        Err(ReadError::ReferenceLock { table, block })
    }

    /// True if a FOR UPDATE may apply to a table or view named `table`, which need not exist.
    pub fn may_lock(self, table: &str) -> bool {
        let mut names = self.locked_names().flatten();
        names.any(|name| name_of(self.text, name).is_some_and(|n| n.eq_ignore_ascii_case(table)))
    }

    /// For each FOR UPDATE clause, the identifiers of the tables that it may lock.
    fn locked_names(self) -> impl Iterator<Item = Vec<Token>> {
        let is_clause = move |at: &usize| self.is(at + 1, "UPDATE");
        self.positions("FOR").filter(is_clause).map(move |at| {
            let query = Program::new(self.text, &self.tokens[..at]).locked_part();
            Program::new(self.text, &query).table_names()
        })
    }

    fn locked_reference(self, catalog: &Catalog, database: Option<&str>) -> Option<String> {
        self.locked_names().find_map(|locked| {
            let tables = referenced_tables(catalog, database, self.text, &locked).tables;
            let table = tables.iter().find(|t| reads_reference_table(catalog, t))?;
            Some(table.name.to_string())
        })
    }

    /// The identifiers in table positions. Columns and variables often share the names of reference tables.
    fn table_names(self) -> Vec<Token> {
        let positions = TablePositions::new(self.text, self.tokens);
        let mut names = Vec::new();
        let mut is_in_from = false;
        let mut around = Vec::new();
        for at in 1..self.tokens.len() {
            let before = at - 1;
            if self.is_op(before, Op::LParen) {
                around.push(std::mem::take(&mut is_in_from));
            } else if self.is_op(before, Op::RParen) {
                is_in_from = around.pop().unwrap_or(false);
            } else if self.is(before, "FROM") || self.is(before, "JOIN") {
                is_in_from = true;
            } else if self.is(before, "WHERE") || self.is(before, "SELECT") {
                is_in_from = false;
            }
            // A table list continues after any join condition or index hint.
            let may_be_table = is_in_from && self.is_op(before, Op::Comma)
                || self.is(before, "OJ")
                || positions.contains(at) && !self.is(before, "INTO");
            if may_be_table {
                let length = if self.is_op(at + 1, Op::Dot) { 3 } else { 1 };
                names.extend(self.tokens[at..].iter().take(length));
            }
        }
        names
    }

    /// The tokens of the last SELECT, without the subqueries in conditions and values, which its locking
    /// clause does not cover. After a UNION or a parenthesis, the tokens of the whole query.
    fn locked_part(self) -> Vec<Token> {
        // For each parenthesis still open when scanning from the right, the number of tokens taken before it.
        let mut part = Vec::new();
        let mut open = Vec::new();
        let mut is_union = false;
        for (at, token) in self.tokens.iter().enumerate().rev() {
            part.push(*token);
            let before = at.wrapping_sub(1);
            match token.kind {
                TokenKind::Op(Op::Semicolon) => break,
                TokenKind::Op(Op::RParen) => open.push(part.len()),
                TokenKind::Op(Op::LParen) => {
                    let Some(taken) = open.pop() else { break };
                    let lists = [Op::Comma, Op::LParen, Op::RParen, Op::Semicolon, Op::Colon];
                    let kind = self.tokens.get(before).map(|t| t.kind);
                    let compares = matches!(kind, Some(TokenKind::Op(op)) if !lists.contains(&op));
                    if self.is_any(at + 1, &["SELECT"])
                        && (compares || self.is_any(before, &["IN", "EXISTS"]))
                    {
                        part.truncate(taken - 1);
                    }
                }
                _ if open.is_empty() && self.is_any(at, &["SELECT"]) => {
                    is_union |=
                        self.is_any(before, &["UNION", "EXCEPT", "INTERSECT", "ALL", "DISTINCT"]);
                    // A SELECT after a parenthesis may read CTEs.
                    let has_with = self.is_op(before, Op::RParen);
                    if !is_union && !has_with {
                        break;
                    }
                }
                _ => {}
            }
        }
        part.reverse();
        part
    }
}
