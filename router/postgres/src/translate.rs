//! Translates the statements of the allow-list. Literals become parameters, so that one translation serves
//! all statements with the same digest.

mod block;
mod expression;
mod function;
mod scope;
mod types;
mod write;

pub use scope::{PgBinding, PgQuery};
pub(crate) use scope::{Scope, Translator};

use crate::argument::Invocation;
use crate::insert::PgInsert;
use crate::rows::Output;
use crate::syntax::SyntaxTree;
use crate::{Obstacle, PgTable};
use std::ops::Range;
use std::rc::Rc;

/// What PostgreSQL runs for a statement.
#[derive(Debug, Clone)]
pub enum PgTranslation {
    /// A query whose columns are stored text.
    Select(PgQuery, Vec<Output>),
    /// A query that updates rows, and returns the numbers of matched and of changed rows as text.
    Update(PgQuery),
    /// A DELETE.
    Delete(PgQuery),
    /// An INSERT of constants.
    Insert(PgInsert),
}

/// The parts of a statement's text on which a translation or its result columns depend.
#[derive(Debug, Clone, Default)]
pub struct Pins(Vec<(Range<usize>, Vec<u8>)>);

fn text_of<'a>(execution: &Invocation<'a>, tokens: &Range<usize>) -> &'a [u8] {
    let tokens = execution.tokens.get(tokens.clone()).unwrap_or_default();
    let ends = tokens.first().zip(tokens.last());
    ends.map_or(&[], |(first, last)| {
        &execution.text[first.range().start..last.range().end]
    })
}

impl Pins {
    /// Returns true if the translation is also valid for this execution, which has the same digest.
    pub fn hold_for(&self, execution: &Invocation<'_>) -> bool {
        self.0
            .iter()
            .all(|(tokens, text)| text_of(execution, tokens) == text)
    }
}

/// Translates a statement that names only `tables`.
///
/// # Errors
/// The statement is not in the allow-list for these types.
pub fn translate(
    execution: &Invocation<'_>,
    statement: &SyntaxTree,
    tables: &[Rc<PgTable>],
) -> Result<(PgTranslation, Pins), Obstacle> {
    let mut t = Translator::new(execution, tables);
    let translation = match statement {
        _ if execution.settings.is_unusual => return Err("this sql_mode or session setting".into()),
        // After a lock wait, PostgreSQL would still evaluate it in the statement's old snapshot.
        SyntaxTree::Update(..) | SyntaxTree::Delete(..)
            if statement
                .parts()
                .iter()
                .filter(|part| matches!(part, crate::syntax::Part::Block(_)))
                .count()
                > 1 =>
        {
            return Err("a subquery in a write".into());
        }
        SyntaxTree::Select(block) => {
            let (sql, outputs) = t.result(block)?;
            PgTranslation::Select(t.query(sql), outputs)
        }
        SyntaxTree::Update(block, columns) => {
            let sql = t.update(block, columns)?;
            PgTranslation::Update(t.query(sql))
        }
        SyntaxTree::Delete(block, false) => {
            let sql = t.delete(block)?;
            PgTranslation::Delete(t.query(sql))
        }
        SyntaxTree::Insert(insert) => {
            PgTranslation::Insert(PgInsert::of(execution, insert, t.table(&insert.table)?)?)
        }
        SyntaxTree::Delete(_, true) | SyntaxTree::Unknown { .. } => {
            return Err("this syntax".into());
        }
    };
    let pins = t
        .pinned
        .iter()
        .map(|tokens| (tokens.clone(), text_of(execution, tokens).to_vec()));
    Ok((translation, Pins(pins.collect())))
}
