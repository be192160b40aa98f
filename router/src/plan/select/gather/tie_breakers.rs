//! Stable paging: completes the ORDER BY of a gathered join with primary keys. Each page gathers other rows,
//! so ties would otherwise be broken differently, and pages would repeat or lose rows.

use super::Gather;
use crate::analyze::Analysis;
use crate::analyze::limit_pushdown::tie_breakers;
use sql::Token;
use sql::ident::quote_qualified;

/// Sort columns to append to a statement's ORDER BY.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TieBreakers {
    /// The last token of the ORDER BY clause.
    after_token: usize,
    /// The columns, each preceded by a comma.
    columns: String,
}

impl TieBreakers {
    /// The statement with the additional sort columns.
    pub fn add_to(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        let (head, tail) = text.split_at_checked(tokens.get(self.after_token)?.end as usize)?;
        Some([head, self.columns.as_bytes(), tail].concat())
    }
}

impl Gather {
    /// Breaks the ties of a join with LIMIT that is sorted by one table, in the statement and on the shards.
    pub(super) fn break_ties(&mut self, analysis: &Analysis<'_>) -> Option<()> {
        let block = analysis
            .block_of(0)
            .filter(|b| b.instances.len() > 1 && self.searches.is_empty())?;
        let after_token = analysis.queries[0]
            .clauses
            .order_by?
            .content
            .end
            .checked_sub(1)? as usize;
        let mut instances = block.instances.iter();
        let (sorted, first) = instances.find_map(|i| Some((*i, analysis.limit_of(block, *i)?)))?;
        let table = analysis.instances[sorted].table()?;
        if first.is_total
            || tie_breakers(&table.definition).is_empty()
            || !analysis.instances[sorted].label.is_ascii()
        {
            return None;
        }
        let mut total = first.clone();
        total.break_ties(&table.definition);
        let added = total.order[first.order.len()..].iter();
        let mut columns =
            Vec::from_iter(added.map(|(column, is_descending)| (sorted, column, *is_descending)));
        for &i in block
            .instances
            .iter()
            .filter(|i| **i != sorted && analysis.instances[**i].label.is_ascii())
        {
            let key = analysis.instances[i]
                .table()
                .map_or(&[][..], |t| tie_breakers(&t.definition));
            columns.extend(key.iter().map(|column| (i, column, false)));
        }
        let item = |(i, column, is_descending): (usize, &String, bool)| {
            let direction = if is_descending { " DESC" } else { "" };
            format!(
                ", {}{direction}",
                quote_qualified(&analysis.instances[i].label, column)
            )
        };
        let columns = columns.into_iter().map(item).collect();
        self.tie_breakers = Some(TieBreakers {
            after_token,
            columns,
        });
        let uses = self.tables.iter_mut().filter_map(|t| t.uses.as_mut());
        let limits = uses.filter_map(|uses| uses.limit_of(sorted));
        let leading = self.leading.as_mut().map(|l| &mut l.of.first);
        limits
            .chain(leading)
            .for_each(|limit| *limit = total.clone());
        Some(())
    }
}
