//! EXPLAIN: shows the translation of a statement, or why it has none.

use super::Session;
use crate::backend::Sql;
use crate::failure::{Outcome, unsupported};
use crate::request::Request;
use crate::responder::Reply;
use postgres_sql::translate::{PgQuery, PgTranslation};
use postgres_sql::{apply, gather, syntax};
use sql::Lexed;

/// The columns of a server's EXPLAIN, from which the proxy reads the number of rows.
const COLUMNS: [&str; 10] = [
    "id",
    "select_type",
    "table",
    "type",
    "possible_keys",
    "key",
    "key_len",
    "ref",
    "rows",
    "Extra",
];

impl Session {
    /// Explains the statement that starts at byte `start` of the request, without running it.
    pub(super) async fn explain(&mut self, request: &Request<'_>, start: usize) -> Outcome<Reply> {
        let was_open = self.backend.is_in_transaction();
        match self.explain_once(request, start).await {
            // Another thread or proxy has altered the table since its definition was cached.
            Err(failure) if failure.is_outdated() => {
                self.forget_definitions(failure, was_open).await?;
                self.explain_once(request, start).await
            }
            done => done,
        }
    }

    async fn explain_once(&mut self, request: &Request<'_>, start: usize) -> Outcome<Reply> {
        let text = &request.text[start..];
        let variables = self.variables.clone();
        let lexed =
            Lexed::new(text, variables.settings.mode, self.dialect.flavor).map_err(unsupported)?;
        let arguments = request.arguments(&lexed.tokens, variables.settings.charset)?;
        let execution = self.execution(text, &lexed, &arguments, &variables);
        let Some(plan) = self.plan(&execution).await? else {
            return self.pass(request).await;
        };
        let direct = plan
            .translation
            .clone()
            .and_then(|(translation, _)| match translation {
                PgTranslation::Insert(insert) => {
                    let rows = syntax::simple_rows(&execution).ok_or("these rows")?;
                    insert
                        .rows(&execution, &rows)
                        .map(|_| Err(apply::insert(&insert.table)))
                }
                PgTranslation::Select(query, _)
                | PgTranslation::Update(query)
                | PgTranslation::Delete(query) => query.parameters(&execution).map(|_| Ok(query)),
            });
        let (kind, query, extra) = match direct {
            Ok(Ok(query)) => ("TRANSLATED", Some(query.clone()), query.sql),
            Ok(Err(insert)) => ("TRANSLATED", None, insert),
            Err(why) => {
                let statement = syntax::parse(&execution);
                let all = gather::Pushdown::All;
                let gather =
                    gather::plan(&execution, &statement, &plan.tables, all).map_err(unsupported)?;
                (
                    "GATHERED",
                    Some(gather.query),
                    format!("evaluated on the dialect shard because of {why}"),
                )
            }
        };
        let mut steps = Vec::new();
        if let Some(query) = query {
            let query = PgQuery {
                sql: format!("EXPLAIN {}", query.sql),
                ..query
            };
            let (rows, _) = self
                .backend
                .query(
                    Sql::Translated(&query),
                    &query.parameters(&execution).map_err(unsupported)?,
                )
                .await?;
            steps = rows
                .iter()
                .map(|row| row.try_get::<_, String>(0))
                .collect::<Result<_, _>>()?;
        }
        let rows = steps
            .first()
            .and_then(|step| step.split_once(" rows=")?.1.split(' ').next())
            .unwrap_or("1");
        let access = if steps.iter().any(|step| step.contains("Seq Scan")) {
            "ALL"
        } else {
            "range"
        };
        let tables =
            Vec::from_iter(plan.tables.iter().map(|table| table.name.table.as_str())).join(",");
        let row = ["1", kind, &tables, access, "", "", "", "", rows, &extra];
        Ok(Reply::table(&COLUMNS, vec![row.map(String::from).to_vec()]))
    }
}
