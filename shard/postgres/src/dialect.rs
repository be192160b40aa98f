//! A session's connection to the dialect shard. It has the client's privileges and variables, evaluates what
//! is not translated, and never has a transaction.

use crate::failure::{Failure, Outcome, unsupported};
use crate::request::Request;
use crate::responder::{Reply, Responder};
use crate::variables::{Variables, copy_settings};
use catalog::TableName;
use postgres_sql::column::PgColumn;
use postgres_sql::table::ROW_NUMBER;
use postgres_sql::{PgRow, PgTable};
use shard::{COPIED_ROW_BYTES_MAX, RowStream, ServerConn, ShardError, StreamEnd};
use sql::Flavor;
use sql::ident::quote_names;
use std::rc::Rc;
use wire::column::decode_text_row;
use wire::command::prepare::Prepared;

/// The size of an INSERT into a temporary table, well below the default max_allowed_packet.
const INSERT_BYTES: usize = 1 << 20;

/// When relayed rows are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowDelivery {
    /// Whenever the buffer is full.
    Streamed,
    /// After the statement, so that they can still be taken back.
    Buffered,
}

/// The connection, and what has been changed on it temporarily.
pub(crate) struct Dialect {
    conn: ServerConn,
    pub flavor: Flavor,
    /// The session's setting. Without it, the connection commits after every statement itself.
    pub is_autocommit: bool,
    /// The statement that restores the session's variables, while rows are being copied.
    restore: Option<String>,
    /// The role that the session has activated.
    role: Option<Rc<str>>,
    /// The temporary tables of the running statement.
    tables: Vec<TableName>,
    /// An id that PostgreSQL has generated, and that LAST_INSERT_ID() does not know yet.
    pub insert_id: Option<u64>,
}

impl Dialect {
    pub(crate) fn new(conn: ServerConn, lower_case_names: bool) -> Self {
        let flavor = Flavor::from_version(&conn.version).with_lower_case_names(lower_case_names);
        Self {
            conn,
            flavor,
            is_autocommit: true,
            restore: None,
            role: None,
            tables: Vec::new(),
            insert_id: None,
        }
    }

    /// Records the session state that relayed SET and USE statements have changed.
    pub(crate) fn note_variables(&mut self, variables: &Variables) {
        self.is_autocommit = variables.is_autocommit;
        self.role = variables.internal_role().map(Rc::from);
        let database = variables.settings.database.as_deref();
        self.conn.note_relayed_session(self.role.clone(), database);
    }

    /// Returns the connection with the session's own variables.
    pub(crate) fn session(&mut self) -> &mut ServerConn {
        if let Some(restore) = self.restore.take() {
            self.conn.plan_statement(&restore);
        }
        if let Some(id) = self.insert_id.take() {
            self.conn.plan_last_insert_id(id);
        }
        &mut self.conn
    }

    /// Returns the connection with the variables for copying rows. `restore` undoes them.
    pub(crate) fn copying(&mut self, restore: &str) -> &mut ServerConn {
        if self.restore.is_none() {
            self.conn.plan_statement(&copy_settings(self.flavor));
            self.restore = Some(restore.to_string());
        }
        &mut self.conn
    }

    /// Returns an error if the dialect shard has closed the connection or changed its primary.
    pub(crate) fn check(&self) -> Outcome {
        if self.conn.is_closed() || self.conn.term.has_ended() {
            return Err(Failure::Lost(
                "the connection to the dialect shard is lost".to_string(),
            ));
        }
        Ok(())
    }

    /// Plans the creation of a temporary table, which [`Self::clean_up`] drops.
    pub(crate) fn create(&mut self, restore: &str, name: &TableName, create: &str) {
        let exists = self.tables.contains(name);
        let conn = self.copying(restore);
        if exists {
            conn.plan_statement(&format!("DROP TEMPORARY TABLE {}", name.quoted()));
        }
        conn.plan_internal_table(create);
        self.tables.extend((!exists).then(|| name.clone()));
    }

    /// Inserts rows into a temporary table of these columns. With `first_number`, it also has [`ROW_NUMBER`].
    pub(crate) async fn load<'r>(
        &mut self,
        restore: &str,
        name: &TableName,
        columns: &[PgColumn],
        rows: impl Iterator<Item = &'r PgRow>,
        first_number: Option<usize>,
    ) -> Outcome {
        let names = columns
            .iter()
            .map(|c| c.name.as_str())
            .chain(first_number.map(|_| ROW_NUMBER));
        let head = format!(
            "INSERT INTO {} ({}) VALUES ",
            name.quoted(),
            quote_names(names)
        );
        let mut sql = head.clone();
        let mut rows = rows.enumerate().peekable();
        while let Some((n, row)) = rows.next() {
            let values = columns
                .iter()
                .zip(row)
                .map(|(column, value)| column.mysql_literal(value.as_deref()));
            let values =
                Vec::from_iter(values.chain(first_number.map(|first| (first + n).to_string())));
            sql += &format!("({})", values.join(", "));
            if sql.len() < INSERT_BYTES && rows.peek().is_some() {
                sql.push(',');
            } else {
                self.copying(restore)
                    .run(&std::mem::replace(&mut sql, head.clone()))
                    .await?;
            }
        }
        Ok(())
    }

    /// Reads a temporary table that has [`ROW_NUMBER`], which is NULL for a new row.
    pub(crate) async fn read(
        &mut self,
        restore: &str,
        name: &TableName,
        columns: &[PgColumn],
    ) -> Outcome<Vec<(Option<usize>, PgRow)>> {
        let items = String::from_iter(
            columns
                .iter()
                .map(|column| format!(", {}", column.mysql_item())),
        );
        let conn = self.copying(restore);
        let select = format!("SELECT {ROW_NUMBER}{items} FROM {}", name.quoted());
        let mut stream = RowStream::query(conn, select.as_bytes()).await?;
        let mut rows = Vec::new();
        let mut unfit = None;
        while stream.next(conn).await? {
            let mut cells = decode_text_row(stream.row(), columns.len() + 1)?.into_iter();
            let number = cells
                .next()
                .flatten()
                .and_then(|n| String::from_utf8(n).ok()?.parse().ok());
            let values = columns
                .iter()
                .zip(cells)
                .map(|(c, cell)| cell.map(|v| c.stored_text(&v)).transpose());
            match values.collect() {
                Ok(row) => rows.push((number, row)),
                // The rest of the response must still be read.
                Err(why) => unfit = unfit.or(Some(why)),
            }
        }
        match (stream.end(), unfit) {
            (Some(StreamEnd::Err(err)), _) => Err(Failure::Client(err.clone())),
            (_, Some(why)) => Err(unsupported(why)),
            _ => Ok(rows),
        }
    }

    /// Reads the definition of a table, or of the temporary table that hides it.
    pub(crate) async fn definition(&mut self, restore: &str, name: &TableName) -> Outcome<PgTable> {
        let create = schema::exact_definition::definition(self.copying(restore), name).await?;
        PgTable::parse(name, &create).map_err(unsupported)
    }

    /// Drops the statement's temporary tables. A failure ends the session, because they would hide tables.
    pub(crate) async fn clean_up(&mut self, restore: &str) -> Outcome {
        let tables = Vec::from_iter(self.tables.drain(..).map(|name| name.quoted()));
        if tables.is_empty() && self.restore.is_none() && !self.conn.in_transaction {
            return Ok(());
        }
        // Whatever is still planned belongs to a statement that has failed.
        if let Err(lost @ ShardError::Unusable(_)) = self.conn.confirm().await {
            return Err(lost.into());
        }
        // A failed CREATE TEMPORARY TABLE leaves its role active.
        self.conn.plan_role(self.role.clone());
        if !tables.is_empty() {
            self.copying(restore).plan_statement(&format!(
                "DROP TEMPORARY TABLE IF EXISTS {}",
                tables.join(", ")
            ));
        }
        if !self.is_autocommit {
            self.conn.plan_statement("COMMIT AND NO CHAIN NO RELEASE");
        }
        self.session()
            .confirm()
            .await
            .map_err(|error| Failure::Lost(error.to_string()))
    }

    /// Validates a statement and its privileges, and returns its parameters and result columns.
    pub(crate) async fn describe(&mut self, text: &[u8]) -> Outcome<Prepared> {
        let conn = self.session();
        let prepared = conn.prepare(text).await?.map_err(Failure::Client)?;
        conn.queue_close(prepared.id);
        Ok(prepared)
    }

    /// Runs a client's statement and writes its rows.
    pub(crate) async fn relay(
        &mut self,
        request: &Request<'_>,
        to: &mut Responder,
        status: u16,
        delivery: RowDelivery,
    ) -> Outcome<Reply> {
        let conn = self.session();
        match request.parameters {
            None => conn.query(request.text).await?,
            Some(bound) => {
                let id = conn
                    .prepare(request.text)
                    .await?
                    .map_err(Failure::Client)?
                    .id;
                conn.execute(&bound.execution(id), bound.long).await?;
                conn.queue_close(id);
            }
        }
        conn.flush().await?;
        let mut stream = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
        stream.open(conn).await?;
        let mut writer = None;
        if !stream.columns().is_empty() {
            let rows = writer.insert(to.begin_rows(stream.columns(), status));
            while stream.next(conn).await? {
                rows.row(&mut to.out, &mut to.seq, stream.row());
                if delivery == RowDelivery::Streamed {
                    to.flush_if_full().await?;
                }
            }
        }
        match (stream.end().cloned(), writer) {
            (Some(StreamEnd::Err(err)), _) => Err(Failure::Client(err)),
            (Some(StreamEnd::Ok(ok)), None) if !conn.dirty => Ok(Reply::Ok(ok)),
            (Some(StreamEnd::Rows(end)), Some(writer)) if !conn.dirty => {
                Ok(Reply::Rows(writer, end))
            }
            _ => Err(Failure::Lost(
                "the dialect shard has sent an unexpected response".to_string(),
            )),
        }
    }
}
