//! Finds the calls of procedures and functions in a statement or a routine body.

use crate::analyze::routine::declaration::list_items;
use crate::analyze::unknown_call::stored_calls;
use catalog::Catalog;
use catalog::routine::{RoutineId, RoutineKind, StoredRoutine};
use sql::cursor::Cursor;
use sql::{Flavor, LexMode, Lexed, Op, Token};
use std::ops::Range;

/// An apparent call. Types such as `ENUM('a')` look like calls too, so the routine need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutineCall {
    /// The called routine.
    pub id: RoutineId,
    /// The token index of its name.
    pub at: usize,
    /// The token range of each argument.
    pub arguments: Vec<Range<usize>>,
}

/// The calls in a text whose unqualified names refer to `database`.
pub fn calls(
    text: &[u8],
    tokens: &[Token],
    database: Option<&str>,
    flavor: Flavor,
    mode: LexMode,
) -> Vec<RoutineCall> {
    let c = Cursor::new(text, tokens, mode);
    let start = |at: usize| match at.checked_sub(2) {
        Some(database) if c.at(at - 1).is_op(Op::Dot) => database,
        _ => at,
    };
    let follows = |at: usize, word| start(at) > 0 && c.is_word_at(start(at) - 1, word);
    let call = |kind: RoutineKind, at: usize| {
        let name = c.at(start(at)).object_name()?;
        let arguments = list_items(c.at(at + 1)).map(|(items, _)| items);
        Some(RoutineCall {
            id: RoutineId::new(kind, name.database.as_deref().or(database)?, &name.name),
            at,
            arguments: arguments.unwrap_or_default(),
        })
    };
    let names = (0..tokens.len()).filter(|at| !c.at(at + 1).is_op(Op::Dot));
    let is_declared = |at: usize| follows(at, "PROCEDURE") || follows(at, "FUNCTION");
    if mode.oracle_grammar {
        // A call needs neither CALL nor parentheses.
        let both = |at| [RoutineKind::Procedure, RoutineKind::Function].map(|kind| call(kind, at));
        let names = names.filter(|at| !is_declared(*at));
        return names.flat_map(both).flatten().collect();
    }
    let procedures = names.filter(|at| follows(*at, "CALL"));
    let functions =
        stored_calls(text, tokens, flavor).filter(|at| !follows(*at, "CALL") && !is_declared(*at));
    let procedures = procedures.filter_map(|at| call(RoutineKind::Procedure, at));
    let functions = functions.filter_map(|at| call(RoutineKind::Function, at));
    procedures.chain(functions).collect()
}

impl RoutineCall {
    /// The routine in the catalog that a server may run for this call. Servers ignore accents in routine
    /// names, so its id can differ from the call's.
    pub fn routine<'c>(&self, catalog: &'c Catalog) -> Option<&'c StoredRoutine> {
        let mut all = catalog.routines.values();
        let exact = catalog.routines.get(&self.id);
        Some(&**exact.or_else(|| all.find(|r| self.may_name(&r.id)))?)
    }

    /// True if a server may take the called name for that of `id`.
    pub fn may_name(&self, id: &RoutineId) -> bool {
        let is_accented = |c: char| matches!(c, '\u{C0}'..='\u{24F}' | '\u{1E00}'..='\u{212B}');
        let called = self.id.name.table.chars();
        let known = id.name.table.chars();
        self.id.kind == id.kind
            && self.id.name.database == id.name.database
            && called.clone().count() == known.clone().count()
            && called
                .zip(known)
                .all(|(a, b)| a == b || is_accented(a) || is_accented(b))
    }
}

/// True if a routine in the catalog calls the routine `id`.
pub fn is_called(catalog: &Catalog, flavor: Flavor, id: &RoutineId) -> bool {
    catalog.routines.values().any(|caller| {
        let definition = caller.definition.as_ref();
        let named = definition.filter(|d| d.create.to_lowercase().contains(&id.name.table));
        named.is_some_and(|d| {
            let text = d.create.as_bytes();
            let mode = LexMode::from_sql_mode(&d.sql_mode);
            let tokens = Lexed::new(text, mode, flavor).unwrap_or_default().tokens;
            let all = calls(text, &tokens, Some(&caller.id.name.database), flavor, mode);
            all.iter().any(|call| call.may_name(id))
        })
    })
}
