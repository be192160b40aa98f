//! UPDATE and DELETE of a reference table by a search. Under READ COMMITTED each shard could find other rows,
//! so they run on a copy there.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::plan::forward::Together;
use crate::plan::{Forward, Read, Target};
use crate::reads::changes_one_row;
use catalog::Table;
use errors::WriteError;

impl Read<'_> {
    /// Adds that way to a change that every shard makes, unless it names its row.
    pub(super) fn with_one_search(self, f: Forward, analysis: Option<&Analysis<'_>>) -> Forward {
        let is_everywhere = matches!(f.target, Target::Everywhere);
        match self.names.tables.first() {
            Some(table) if is_everywhere && !changes_one_row(table, self.text, self.tokens) => {
                let why = "without locks on gaps each shard could find other rows";
                let staged = self.check_change(analysis, why);
                let staged =
                    staged.and_then(|s| self.staged(self, Vec::new(), analysis, why.into(), s));
                let together = staged.unwrap_or_else(|_| Together::refused(no_search(table)));
                let together = Some(Box::new(together));
                Forward { together, ..f }
            }
            _ => f,
        }
    }
}

/// For a change that cannot run on a copy.
pub(in crate::plan) fn no_search(table: &Table) -> Refusal {
    let table = table.name.to_string();
    WriteError::ReferenceSearched { table }.into()
}
