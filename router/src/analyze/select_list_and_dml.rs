//! Analyzes select lists and the blocks of UPDATE and DELETE.

use crate::analyze::block::*;
use crate::analyze::builder::Builder;
use crate::analyze::scope::parts;
use sql::outline::{Clause, ClauseGrammar, SelectClauses, TailClauses};
use sql::parse::token_at;
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{
    self, AssignmentTarget, FromTable, SelectItem, SelectItemQualifiedWildcardKind,
};

/// The syntax of the clauses that UPDATE and DELETE have in common.
struct DmlTail<'a> {
    selection: Option<&'a ast::Expr>,
    order_by: &'a [ast::OrderByExpr],
    limit: Option<&'a ast::Expr>,
    returning: Option<&'a Vec<SelectItem>>,
}

impl<'a> Builder<'a> {
    /// Analyzes the select list of a block.
    pub(super) fn items(
        &mut self,
        block: BlockId,
        list: &'a [SelectItem],
        content: Option<TokenRange>,
    ) {
        let ranges = self.ranges(content, list.len());
        for (item, tokens) in list.iter().zip(ranges) {
            let item = self.item(item, tokens);
            self.out.blocks[block].items.push(item);
        }
    }

    fn item(&mut self, item: &'a SelectItem, tokens: Option<TokenRange>) -> SelectedItem<'a> {
        let (kind, alias) = match item {
            SelectItem::UnnamedExpr(e) => (ItemKind::Value(self.expression(e, tokens)), None),
            SelectItem::ExprWithAlias { expr, alias } => {
                let value = tokens.and_then(|t| self.before_alias(t, alias));
                (ItemKind::Value(self.expression(expr, value)), Some(alias))
            }
            SelectItem::Wildcard(options) if is_plain(options) => (ItemKind::All, None),
            SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(name),
                options,
            ) if is_plain(options) => (ItemKind::AllOf(parts(name).unwrap_or_default()), None),
            _ => {
                self.unsupported("this kind of select item");
                (ItemKind::All, None)
            }
        };
        SelectedItem {
            kind,
            alias,
            tokens,
        }
    }

    /// The token range of an item without its `[AS] alias`.
    fn before_alias(&self, item: TokenRange, alias: &ast::Ident) -> Option<TokenRange> {
        let outline = self.outline.as_ref()?;
        let last = item.end.checked_sub(1)?;
        // The parser reports no position for an alias in string quotes.
        let is_string = outline.token(last)?.kind == TokenKind::Str;
        let at = match alias.span.start.column {
            0 if is_string => last,
            _ => token_at(self.tokens, alias.span).filter(|at| *at == last)?,
        };
        let end = if at > item.start && outline.is_word(at - 1, &["AS"]) {
            at - 1
        } else {
            at
        };
        Some(TokenRange::new(item.start, end))
    }

    /// Locates the clauses of a top-level UPDATE or DELETE.
    fn dml_clauses(&self) -> (Option<SelectClauses>, TailClauses) {
        let Some(outline) = &self.outline else {
            return Default::default();
        };
        let whole = outline.whole();
        let clauses = outline.select(self.verb, whole.end);
        let tail = outline.tail(TokenRange::new(clauses.end, whole.end), ClauseGrammar::Dml);
        (Some(clauses), tail)
    }

    pub(super) fn update(&mut self, update: &'a ast::Update) {
        let id = self.open(BlockKind::Update(update), None);
        self.depth += 1;
        let (clauses, tail) = self.dml_clauses();
        let c = clauses.unwrap_or_default();
        // The tables of an UPDATE occupy the position of a select list.
        let derived = self.from(id, std::slice::from_ref(&update.table), content(c.items));
        self.analyze_from_queries(id, &derived);
        let ranges = self.ranges(content(c.set), update.assignments.len());
        for (a, tokens) in update.assignments.iter().zip(ranges) {
            let AssignmentTarget::ColumnName(name) = &a.target else {
                self.unsupported("multi-column assignments");
                continue;
            };
            let column = parts(name).unwrap_or_default();
            let value = tokens.and_then(|t| {
                let last = token_at(self.tokens, column.last()?.span)?;
                Some(TokenRange::new(last + 2, t.end))
            });
            let value = self.expression(&a.value, value);
            self.out.blocks[id].assignments.push(ColumnAssignment {
                column,
                value,
                tokens,
            });
        }
        if update.from.is_some() || update.output.is_some() || update.or.is_some() {
            self.unsupported("a clause of this UPDATE");
        }
        let syntax = DmlTail {
            selection: update.selection.as_ref(),
            order_by: &update.order_by,
            limit: update.limit.as_ref(),
            returning: update.returning.as_ref(),
        };
        self.dml_tail(id, &syntax, clauses, &tail);
    }

    pub(super) fn delete(&mut self, delete: &'a ast::Delete) {
        let id = self.open(BlockKind::Delete(delete), None);
        self.depth += 1;
        let (clauses, tail) = self.dml_clauses();
        let c = clauses.unwrap_or_default();
        let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
        let derived = match &delete.using {
            Some(using) => {
                // With USING, FROM lists only names of tables that USING declares.
                let is_name = |t: &&ast::TableWithJoins| {
                    t.joins.is_empty() && matches!(t.relation, ast::TableFactor::Table { .. })
                };
                self.relations_seen += from.iter().filter(is_name).count();
                self.from(id, using, content(c.using))
            }
            None => self.from(id, from, content(c.from)),
        };
        self.analyze_from_queries(id, &derived);
        if delete.output.is_some() {
            self.unsupported("a clause of this DELETE");
        }
        let syntax = DmlTail {
            selection: delete.selection.as_ref(),
            order_by: &delete.order_by,
            limit: delete.limit.as_ref(),
            returning: delete.returning.as_ref(),
        };
        self.dml_tail(id, &syntax, clauses, &tail);
    }

    /// Analyzes the clauses common to UPDATE and DELETE: WHERE, ORDER BY, LIMIT and RETURNING.
    fn dml_tail(
        &mut self,
        id: BlockId,
        syntax: &DmlTail<'a>,
        clauses: Option<SelectClauses>,
        tail: &TailClauses,
    ) {
        let conditions = self.condition(
            syntax.selection,
            content(clauses.and_then(|c| c.conditions)),
        );
        let order_by = self.order(syntax.order_by, content(tail.order_by));
        let limit = syntax.limit.map(|e| self.literal(e));
        if let Some(returning) = syntax.returning {
            self.items(id, returning, content(tail.returning));
        }
        let block = &mut self.out.blocks[id];
        block.clauses = clauses;
        block.conditions = conditions;
        block.order_by = order_by;
        block.limit = limit;
        self.depth -= 1;
    }
}

fn content(clause: Option<Clause>) -> Option<TokenRange> {
    clause.map(|c| c.content)
}

/// True if a wildcard has none of the options of other SQL dialects.
fn is_plain(options: &ast::WildcardAdditionalOptions) -> bool {
    options.opt_ilike.is_none()
        && options.opt_exclude.is_none()
        && options.opt_except.is_none()
        && options.opt_replace.is_none()
        && options.opt_rename.is_none()
        && options.opt_alias.is_none()
}
