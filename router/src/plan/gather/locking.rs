//! Locking reads on copies: the rows are locked on their shards while they are read, by the statement's own
//! clause. As on one server, that is for the tables of the outermost FROM and not for those of subqueries.

use super::Gather;
use crate::analyze::Analysis;
use crate::plan::Read;
use crate::plan::rows::locking_clause;
use crate::traits::{Traits, is_word};

impl Read<'_> {
    /// Gives the locking clause to the tables that it is for; an error says why copies cannot do that.
    pub(super) fn lock_copied(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<(), &'static str> {
        let a = analysis.filter(|a| a.is_understood && a.doubt.is_none());
        let a = a.ok_or("it locks rows, and it is not certain of which tables")?;
        let block = a.block_of(0);
        let block = block.filter(|_| !Traits::of(self.text, a.tokens).locking);
        let block = block.ok_or("it locks rows in a subquery or in a part of a UNION")?;
        let clause = locking_clause(self.text, self.tokens);
        let words = &self.tokens[clause.start as usize..clause.end as usize];
        let has = |word: &[u8]| words.iter().any(|t| is_word(self.text, *t, word));
        if has(b"SKIP") || has(b"OF") {
            return Err("copies would lock rows that SKIP LOCKED or OF leaves to others");
        }
        if self.names.tables.iter().any(|t| t.is_view()) {
            return Err("it locks rows and reads a view");
        }
        for i in &block.instances {
            let table = a.instances[*i].table();
            let table = table.ok_or("it locks rows of a derived table")?;
            let mut others = a
                .instances
                .iter()
                .filter(|o| o.block != a.instances[*i].block);
            if others.any(|o| o.table().is_some_and(|t| t.id == table.id)) {
                // The one reads the newest rows, the other the transaction's snapshot.
                return Err("it locks rows of a table that a subquery reads without locks");
            }
            let copied = gather.tables.iter_mut().filter(|t| t.name == table.name);
            copied.for_each(|t| t.lock = Some(clause));
        }
        Ok(())
    }
}
