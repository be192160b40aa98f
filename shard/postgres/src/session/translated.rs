//! Runs translated statements.

use super::Session;
use super::gathered::Attempt;
use crate::backend::Sql;
use crate::failure::{Failure, Outcome};
use crate::request::Request;
use crate::responder::Reply;
use futures_util::TryStreamExt;
use postgres_sql::argument::Invocation;
use postgres_sql::column::Kind;
use postgres_sql::insert::PgInsert;
use postgres_sql::rows::RowEncoder;
use postgres_sql::syntax::SimpleRows;
use postgres_sql::translate::{PgQuery, PgTranslation};
use postgres_sql::{PgRow, PgTable, apply};
use wire::reply::OkPacket;
use wire::resultset::RowFormat;
use wire::rows::RowsEnd;

fn declined(why: &str) -> Failure {
    Failure::Declined(why.into())
}

/// Returns a count in the result of UPDATE or DELETE.
fn count(rows: &[tokio_postgres::Row], column: usize) -> u64 {
    let text = rows
        .first()
        .and_then(|row| row.try_get::<_, &str>(column).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Returns the value above the ids of these rows.
pub(super) fn next_id<'r>(table: &PgTable, rows: impl Iterator<Item = &'r PgRow>) -> u64 {
    let ids = rows.filter_map(|row| row[table.auto_increment()?].as_ref()?.parse::<u64>().ok());
    ids.max().map_or(0, |id| id.saturating_add(1))
}

impl Session {
    pub(super) async fn run_translated(
        &mut self,
        request: &Request<'_>,
        execution: &Invocation<'_>,
        translation: &PgTranslation,
        encoder: Option<&RowEncoder>,
        rows: Option<&SimpleRows>,
        attempt: &mut Attempt,
    ) -> Outcome<Reply> {
        let parameters = |query: &PgQuery| query.parameters(execution).map_err(Failure::Declined);
        match (translation, encoder, rows) {
            (PgTranslation::Select(query, _), Some(encoder), _) => {
                self.select(query, &parameters(query)?, encoder, request.format())
                    .await
            }
            (PgTranslation::Update(query), ..) => {
                let (rows, _) = self
                    .backend
                    .query(Sql::Translated(query), &parameters(query)?)
                    .await?;
                let matched = count(&rows, 0);
                let changed = count(&rows, 1);
                let info = format!("Rows matched: {matched}  Changed: {changed}  Warnings: 0")
                    .into_bytes();
                Ok(Reply::Ok(OkPacket {
                    affected_rows: if self.class.found_rows {
                        matched
                    } else {
                        changed
                    },
                    info,
                    ..OkPacket::default()
                }))
            }
            (PgTranslation::Delete(query), ..) => {
                let (rows, _) = self
                    .backend
                    .query(Sql::Translated(query), &parameters(query)?)
                    .await?;
                Ok(Reply::Ok(OkPacket {
                    affected_rows: count(&rows, 0),
                    ..OkPacket::default()
                }))
            }
            (PgTranslation::Insert(plan), _, Some(rows)) => {
                attempt.rows = plan.rows(execution, rows).map_err(Failure::Declined)?;
                self.insert(plan, attempt).await
            }
            _ => Err(declined("this syntax")),
        }
    }

    async fn select(
        &mut self,
        query: &PgQuery,
        parameters: &[Option<String>],
        encoder: &RowEncoder,
        format: RowFormat,
    ) -> Outcome<Reply> {
        let mut rows = std::pin::pin!(
            self.backend
                .stream(Sql::Translated(query), parameters)
                .await?
        );
        // Most errors precede the first row, and then need no result set around them.
        let mut next = rows.try_next().await?;
        let status = self.status();
        let mut writer = self.responder.begin_rows(&encoder.columns, status);
        let mut payload = Vec::new();
        while let Some(row) = next {
            let values = (0..row.len())
                .map(|n| row.try_get::<_, Option<&str>>(n))
                .collect::<Result<Vec<_>, _>>()?;
            payload.clear();
            encoder
                .put(&mut payload, format, values.into_iter())
                .ok_or_else(|| declined("the digits of a result"))?;
            writer.row(&mut self.responder.out, &mut self.responder.seq, &payload);
            self.responder.flush_if_full().await?;
            next = rows.try_next().await?;
        }
        Ok(Reply::Rows(
            writer,
            RowsEnd {
                warnings: 0,
                status: 0,
            },
        ))
    }

    /// Inserts the attempt's rows. It keeps them and their ids, for the dialect shard if a key is taken.
    async fn insert(&mut self, plan: &PgInsert, attempt: &mut Attempt) -> Outcome<Reply> {
        let table = &plan.table;
        let count = attempt.rows.len() as u64;
        let mut last_insert_id = 0;
        let mut generated = None;
        if let Some(id) = table.auto_increment() {
            if attempt.rows.iter().all(|row| row[id].is_none()) {
                let first = self.advance_ids(&table.name, None, count, 0).await?;
                attempt.ids = Some(first..first + count);
                let end = i128::from(first + count);
                if !matches!(table.columns[id].kind, Kind::Integer { max, .. } if end <= max) {
                    attempt.rows.clear();
                    return Err(declined("the end of the AUTO_INCREMENT range"));
                }
                attempt
                    .rows
                    .iter_mut()
                    .zip(first..)
                    .for_each(|(row, value)| row[id] = Some(value.to_string()));
                last_insert_id = first;
                generated = Some(first);
            } else {
                self.advance_ids(&table.name, None, 0, next_id(table, attempt.rows.iter()))
                    .await?;
                let last = attempt
                    .rows
                    .last()
                    .and_then(|row| row[id].as_ref()?.parse::<i128>().ok());
                last_insert_id = last.unwrap_or(0) as u64;
            }
        }
        let columns = apply::columns_of(table, &Vec::from_iter(&attempt.rows));
        self.backend
            .query(
                Sql::OnArrays(&apply::insert(table), columns.len()),
                &columns,
            )
            .await?;
        self.dialect.insert_id = generated.or(self.dialect.insert_id);
        let info = if count > 1 {
            format!("Records: {count}  Duplicates: 0  Warnings: 0")
        } else {
            String::new()
        };
        Ok(Reply::Ok(OkPacket {
            affected_rows: count,
            last_insert_id,
            info: info.into_bytes(),
            ..OkPacket::default()
        }))
    }
}
