//! Finds the calls of procedures and functions in a statement or a routine body.

use super::Program;
use super::declaration::list_items;
use crate::analyze::unknown_call::stored_calls;
use catalog::Catalog;
use catalog::routine::{RoutineDefinition, RoutineId, RoutineKind, StoredRoutine};
use sql::name_case::is_accented;
use sql::{Flavor, LexMode, Lexed, ObjectName, Op};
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

impl Program<'_> {
    /// The calls, if unqualified names refer to `database`.
    pub fn calls(self, database: Option<&str>, flavor: Flavor, mode: LexMode) -> Vec<RoutineCall> {
        let call = |kind: RoutineKind, at: usize| {
            let name = self.name_ending_at(at)?;
            let arguments = list_items(self.at(at + 1)).map(|(items, _)| items);
            Some(RoutineCall {
                id: RoutineId::new(kind, name.database.as_deref().or(database)?, &name.name),
                at,
                arguments: arguments.unwrap_or_default(),
            })
        };
        let names = (0..self.tokens.len()).filter(|at| !self.is_op(at + 1, Op::Dot));
        if mode.oracle_grammar {
            // A call needs neither CALL nor parentheses.
            let both =
                |at| [RoutineKind::Procedure, RoutineKind::Function].map(|kind| call(kind, at));
            let names = names.filter(|at| !self.name_follows(*at, &["PROCEDURE", "FUNCTION"]));
            return names.flat_map(both).flatten().collect();
        }
        let procedures = names.filter(|at| self.name_follows(*at, &["CALL"]));
        let procedures = procedures.filter_map(|at| call(RoutineKind::Procedure, at));
        let functions = self.function_positions(flavor);
        let functions = functions.filter_map(|at| call(RoutineKind::Function, at));
        procedures.chain(functions).collect()
    }

    /// The names after CALL, as they are written.
    pub fn procedures(self) -> Vec<ObjectName> {
        let name = |at: usize| self.at(at + 1).object_name();
        self.positions("CALL").filter_map(name).collect()
    }

    /// The token indexes of the names in apparent calls of stored functions.
    pub(crate) fn function_positions(self, flavor: Flavor) -> impl Iterator<Item = usize> {
        stored_calls(self.text, self.tokens, flavor)
            .filter(move |at| !self.name_follows(*at, &["CALL", "PROCEDURE", "FUNCTION"]))
    }

    /// The name at `at`, with the database that precedes it.
    pub(crate) fn name_ending_at(self, at: usize) -> Option<ObjectName> {
        self.at(self.name_start(at)).object_name()
    }

    /// True if one of the keywords precedes the name that ends at `at`.
    pub(crate) fn name_follows(self, at: usize, words: &[&str]) -> bool {
        let before = self.name_start(at).checked_sub(1);
        before.is_some_and(|before| self.at(before).is_any(words))
    }

    fn name_start(self, at: usize) -> usize {
        let database = at.checked_sub(2).filter(|_| self.follows_dot(at));
        database.unwrap_or(at)
    }
}

/// The calls in the definition of the routine `id`.
pub fn calls_of(
    id: &RoutineId,
    definition: &RoutineDefinition,
    flavor: Flavor,
) -> Vec<RoutineCall> {
    let text = definition.create.as_bytes();
    let mode = LexMode::from_sql_mode(&definition.sql_mode);
    let tokens = Lexed::new(text, mode, flavor).unwrap_or_default().tokens;
    Program::new(text, &tokens).calls(Some(&id.name.database), flavor, mode)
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
            let all = calls_of(&caller.id, d, flavor);
            all.iter().any(|call| call.may_name(id))
        })
    })
}
