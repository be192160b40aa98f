//! Batches rows into one statement: a multi-row INSERT or an IN list. The next batch is read while the server
//! executes the previous one.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::quote_names;
use sql::insert::InsertVerb;
use sql::json_document::{self, Document, DocumentForm};
use wire::cells::RowShape;
use wire::column::{ResultColumn, column_type};
use wire::command::execute::{ParamList, has_length, param_kind};
use wire::reply::OkPacket;
use wire::resultset::RowFormat;

/// Maximum parameters per INSERT; the protocol limit is 65,535.
const PARAMS_MAX: usize = 16_384;
/// Maximum rows per INSERT into a temporary table. Preparing a longer statement costs more than the round
/// trips that it saves, and the server idles until the first batch is full.
const COPIED_ROWS_MAX: usize = 2_048;
/// Maximum ORed conditions per statement; the server's optimizer compares every pair.
const CONDITIONS_MAX: usize = 256;
/// Maximum bytes per INSERT, well below the 16 MiB default of max_allowed_packet.
const INSERT_BYTES_MAX: usize = 1 << 20;
/// A batch is full at max_allowed_packet divided by this, which leaves room for its last row.
const PACKET_PARTS: usize = 4;
/// Packet size that a server accepts under any max_allowed_packet: the default net_buffer_length.
const PACKET_BYTES_MIN: usize = 16 << 10;
/// Protocol overhead per parameter: type, length and NULL bit.
const PARAM_BYTES: usize = 6;

/// Builds multi-row statements from binary-protocol rows received from another server.
pub struct Batch {
    /// SQL text before the rows.
    head: Vec<u8>,
    /// SQL text after the rows.
    tail: Vec<u8>,
    width: usize,
    /// Condition to emit per row instead of a value list; the conditions are joined with OR.
    row: Option<String>,
    /// See [`Self::with_one_row_as`].
    for_one_row: Option<String>,
    rows: usize,
    rows_max: usize,
    params: ParamList,
    bytes: usize,
    /// Number of values added so far, over all rows.
    values: usize,
    /// Expressions that replace `?` for some values, by value index.
    expressions: Vec<(usize, String)>,
    /// See [`Self::inexact`].
    inexact: Option<&'static str>,
    /// The server's max_allowed_packet; not queried for small batches.
    packet_bytes_max: Option<usize>,
    /// Id of the statement for a full batch, which is prepared once.
    full: Option<u32>,
    /// True while a statement is in flight.
    is_sent: bool,
}

impl Batch {
    /// Creates a batch that inserts `columns` into table `name`.
    pub fn new(name: &TableName, columns: &[String]) -> Self {
        let head = InsertVerb::Insert.text(&name.quoted(), &quote_names(columns), "VALUES ");
        let mut batch = Self::from_parts(head.into_bytes(), Vec::new(), columns.len());
        batch.rows_max = batch.rows_max.min(COPIED_ROWS_MAX);
        batch
    }

    /// Creates a batch with `width` values per row between the SQL texts `head` and `tail`.
    pub fn from_parts(head: Vec<u8>, tail: Vec<u8>, width: usize) -> Self {
        Self {
            head,
            tail,
            width,
            row: None,
            for_one_row: None,
            rows: 0,
            rows_max: (PARAMS_MAX / width.max(1)).max(1),
            params: ParamList::default(),
            bytes: 0,
            values: 0,
            expressions: Vec::new(),
            inexact: None,
            packet_bytes_max: None,
            full: None,
            is_sent: false,
        }
    }

    /// Emits each row as `condition`, joined with OR, instead of as a value list.
    pub fn of_conditions(mut self, condition: &str) -> Self {
        self.row = Some(condition.to_string());
        self.rows_max = self.rows_max.min(CONDITIONS_MAX);
        self
    }

    /// Uses `statement`, with the same parameters, when the batch has exactly one row.
    pub fn with_one_row_as(mut self, statement: Option<String>) -> Self {
        self.for_one_row = statement;
        self
    }

    /// Sends each row on its own, with the statement of [`Self::with_one_row_as`].
    pub fn row_by_row(mut self) -> Self {
        self.rows_max = 1;
        self
    }

    /// Returns true if [`Batch::is_full_for`] must be called before adding another row.
    pub fn may_be_full(&self) -> bool {
        // Upper bound for both the statement text and the execute request.
        let of_row = self.width * PARAM_BYTES + self.row.as_ref().map_or(0, String::len);
        let request = self.head.len() + self.tail.len() + self.rows * of_row + self.bytes;
        let room = self.packet_bytes_max.unwrap_or(PACKET_BYTES_MIN) / PACKET_PARTS;
        self.rows >= self.rows_max || self.bytes >= INSERT_BYTES_MAX || request >= room
    }

    /// Returns true if the batch must be sent on `conn` before another row is added. On the first call,
    /// `conn` must have no response pending.
    pub async fn is_full_for(&mut self, conn: &mut ServerConn) -> Result<bool, ShardError> {
        self.packet_bytes_max = Some(conn.packet_bytes_max().await?);
        Ok(self.may_be_full())
    }

    /// Adds a binary-protocol row received from another server.
    pub fn add(&mut self, columns: &[ResultColumn], row: &[u8]) -> Result<(), wire::Malformed> {
        let shape = RowShape {
            columns,
            format: RowFormat::Binary,
        };
        shape.each(row, |column, cell| self.push(column, cell))?;
        self.end_row(row.len());
        Ok(())
    }

    /// Adds a value to the row being built, or a trailing parameter after the last row.
    pub fn push(&mut self, column: &ResultColumn, cell: Option<&[u8]>) {
        let kind = param_kind(column);
        let cell = match cell {
            Some(value) if column.name == json_document::COLUMN => Some(self.document(value)),
            Some(_) if column.kind == column_type::JSON => {
                self.inexact = Some("the column is not of type JSON in the catalog");
                cell
            }
            _ => cell,
        };
        self.values += 1;
        match cell {
            Some(bytes) if has_length(kind[0]) => {
                let mut encoded = Vec::with_capacity(bytes.len() + 9);
                wire::read::put_lenenc_bytes(&mut encoded, bytes);
                self.params.push(kind, Some(&encoded));
            }
            cell => self.params.push(kind, cell),
        }
    }

    /// Returns the text of a typed JSON document, and records how it must be sent.
    fn document<'v>(&mut self, value: &'v [u8]) -> &'v [u8] {
        let Document { text, form } = Document::read(value);
        match form {
            DocumentForm::Text => {}
            DocumentForm::Expression { sql, cost } => {
                self.bytes += cost;
                self.expressions.push((self.values, sql));
            }
            DocumentForm::Inexact(why) => self.inexact = Some(why),
        }
        text
    }

    /// Returns the reason if an added JSON document may not be copied exactly.
    pub fn inexact(&self) -> Option<&'static str> {
        self.inexact
    }

    /// Renders the rows as SQL with placeholders.
    fn rows_text(&self) -> String {
        if let Some(condition) = &self.row {
            return vec![&**condition; self.rows].join(" OR ");
        }
        if self.width == 0 {
            return vec!["()"; self.rows].join(",");
        }
        let mut values = vec!["?"; self.values];
        for (n, sql) in &self.expressions {
            values[*n] = sql;
        }
        let rows = values.chunks(self.width);
        Vec::from_iter(rows.map(|row| format!("({})", row.join(",")))).join(",")
    }

    /// Completes the current row, whose values total `bytes`.
    pub fn end_row(&mut self, bytes: usize) {
        self.rows += 1;
        self.bytes += bytes;
    }

    /// Returns the parameter list, for appending parameters that follow the rows.
    pub fn params(&mut self) -> &mut ParamList {
        &mut self.params
    }

    /// Returns true if a statement was sent and its response is pending.
    pub fn is_in_flight(&self) -> bool {
        self.is_sent
    }

    /// Returns the number of unsent rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Waits for the previous statement to finish, then sends the buffered rows.
    pub async fn send(&mut self, conn: &mut ServerConn) -> Result<(), ShardError> {
        self.finish(conn).await?;
        if self.rows == 0 {
            return Ok(());
        }
        let full = self.rows == self.rows_max && self.expressions.is_empty();
        let known = self.full.filter(|_| full);
        let id = match known {
            Some(id) => id,
            None => {
                let sql = match &self.for_one_row {
                    Some(sql) if self.rows == 1 => sql.clone().into_bytes(),
                    _ => [&self.head, self.rows_text().as_bytes(), &self.tail].concat(),
                };
                conn.prepare_internal(&sql).await?
            }
        };
        let params = std::mem::take(&mut self.params);
        conn.execute(&params.execution(id, 0), &[]).await?;
        conn.flush().await?;
        self.is_sent = true;
        if full {
            self.full = Some(id)
        } else {
            conn.queue_close(id)
        }
        self.clear();
        Ok(())
    }

    /// Discards the unsent rows.
    pub fn clear(&mut self) {
        self.params = ParamList::default();
        self.rows = 0;
        self.bytes = 0;
        self.values = 0;
        self.expressions.clear();
    }

    /// Waits for the in-flight statement and returns its OK packet; `None` if there is none.
    pub async fn finish(&mut self, conn: &mut ServerConn) -> Result<Option<OkPacket>, ShardError> {
        if !std::mem::take(&mut self.is_sent) {
            return Ok(None);
        }
        Ok(conn.read_result().await?.ok)
    }

    /// Closes the batch's prepared statement, for a connection that will be reused.
    pub fn close(&mut self, conn: &mut ServerConn) {
        if let Some(id) = self.full.take() {
            conn.queue_close(id);
        }
    }
}
