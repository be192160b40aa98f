//! What every step of a statement needs to know about the keys of its table.

use crate::exec::any_shard;
use crate::exec::backend::collation_weights;
use crate::session::{ExecError, Session};
use catalog::Catalog;
use router::Refusal;
use router::bind::args::collation_weights::TextKeyCache;
use router::bind::insert::global_keys::explicit_id_refusal;
use router::plan::global_keys::{GlobalKeys, KeyedRow, RowValues};

/// The maximum number of values in one statement. A server compares each pair of ORed conditions.
pub(in crate::exec::dml) const VALUES_MAX: usize = 500;

/// The keys of a table, with the catalog that the statement was planned against.
#[derive(Clone, Copy)]
pub(in crate::exec::dml) struct KeyContext<'a> {
    pub keys: &'a GlobalKeys,
    pub catalog: &'a Catalog,
}

impl KeyContext<'_> {
    /// Evaluates `place`, again after fetching the collation weights that it lacked.
    pub(super) async fn with_weights<T>(
        self,
        session: &Session,
        place: impl Fn(&TextKeyCache) -> T,
    ) -> T {
        let placed = place(&session.worker.text_keys);
        if session.worker.text_keys.has_misses()
            && collation_weights::fetch_missing(
                &session.worker,
                self.catalog,
                any_shard(session, self.catalog),
            )
            .await
        {
            return place(&session.worker.text_keys);
        }
        placed
    }

    /// Computes the placement of rows that a server returned.
    pub(in crate::exec::dml) async fn locate(
        self,
        session: &Session,
        rows: &[RowValues],
    ) -> Result<Vec<KeyedRow>, ExecError> {
        let each = |text_keys: &TextKeyCache| {
            Vec::from_iter(rows.iter().map(|row| self.keys.locate(row, text_keys)))
        };
        let located = self.with_weights(session, each).await;
        Ok(located.into_iter().collect::<Result<_, Refusal>>()?)
    }

    /// Refuses explicit ids that could not be rolled back if they turn out to be duplicates.
    pub(in crate::exec::dml) fn check_transactional(self) -> Result<(), ExecError> {
        let table = &self.keys.table;
        if table.definition.non_transactional {
            Err(explicit_id_refusal(table, "its storage engine cannot roll back").into())
        } else {
            Ok(())
        }
    }
}
