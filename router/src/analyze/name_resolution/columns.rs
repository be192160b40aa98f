//! Determines the output columns of derived tables and CTEs.

use crate::analyze::Analysis;
use crate::analyze::block::*;
use crate::analyze::instance::{Relation, TableInstanceId};
use sql::budget;

/// Column names; `None` for a name that the server derives from the text of an expression.
pub(super) type Columns = Vec<Option<String>>;
/// The maximum number of columns in a table.
const COLUMNS_MAX: usize = 4096;

/// The memoized output columns of a statement's queries.
pub(super) struct ColumnCache<'s, 'a> {
    analysis: &'s Analysis<'a>,
    queries: Vec<State>,
}

#[derive(Clone)]
enum State {
    New,
    /// The query is being visited; reaching it again means that it is recursive.
    Visiting,
    /// `None` if not all columns are known.
    Done(Option<Columns>),
}

impl<'s, 'a> ColumnCache<'s, 'a> {
    pub(super) fn of(analysis: &'s Analysis<'a>) -> Self {
        let mut out = Self {
            analysis,
            queries: vec![State::New; analysis.queries.len()],
        };
        // A CTE references earlier ones; visiting them in order keeps the recursion shallow.
        for (id, q) in analysis.queries.iter().enumerate() {
            if let QueryPosition::With(_) = q.position {
                out.of_query(id);
            }
        }
        out
    }

    /// The columns of an instance; `None` if not all are known.
    pub(super) fn of_instance(&mut self, i: TableInstanceId) -> Option<Columns> {
        let columns = self.copy_columns(i)?;
        let bytes = |name: &Option<String>| 64 + name.as_ref().map_or(0, String::len);
        budget::allocate(columns.iter().map(bytes).sum());
        Some(columns)
    }

    fn copy_columns(&mut self, id: TableInstanceId) -> Option<Columns> {
        let analysis = self.analysis;
        let instance = &analysis.instances[id];
        let listed = analysis.column_list(id);
        if !listed.is_empty() {
            return Some(listed.into_iter().map(|name| Some(name.into())).collect());
        }
        match &instance.relation {
            Relation::Table(t) if !t.definition.columns.is_empty() => {
                Some(t.definition.visible_names().into_iter().map(Some).collect())
            }
            Relation::Dual => Some(Vec::new()),
            _ => self.of_query(analysis.query_of(id)?),
        }
    }

    fn of_query(&mut self, query_id: QueryId) -> Option<Columns> {
        match &self.queries[query_id] {
            State::Done(columns) => return columns.clone(),
            State::Visiting => return None,
            State::New => {}
        }
        self.queries[query_id] = State::Visiting;
        let mut body = &self.analysis.queries[query_id].body;
        let columns = loop {
            match body {
                Body::Block(b) => break self.of_block(*b),
                Body::Query(q) => break self.of_query(*q),
                Body::Set { left, .. } => body = left,
                Body::Rows(_) | Body::Unknown => break None,
            }
        };
        self.queries[query_id] = State::Done(columns.clone());
        columns
    }

    fn of_block(&mut self, block_id: BlockId) -> Option<Columns> {
        let analysis = self.analysis;
        let block = &analysis.blocks[block_id];
        let mut out = Vec::new();
        for item in &block.items {
            match &item.kind {
                ItemKind::Value(_) => out.push(item.name().map(String::from)),
                ItemKind::All => {
                    // `*` lists the common columns of USING and NATURAL joins only once.
                    if block.from.iter().any(FromItem::has_implicit_columns) {
                        return None;
                    }
                    for &i in &block.instances {
                        out.extend(self.of_instance(i)?);
                    }
                }
                ItemKind::AllOf(name) => {
                    let table = &name.last()?.value;
                    let mut all = block.instances.iter().copied();
                    let i = all.find(|i| analysis.instances[*i].alias == *table)?;
                    out.extend(self.of_instance(i)?);
                }
            }
            if out.len() > COLUMNS_MAX {
                return None;
            }
        }
        Some(out)
    }
}
