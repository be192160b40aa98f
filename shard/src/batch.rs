//! Rows of one statement, of an INSERT or the list of an IN. While the server takes it, the next are read.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::quote_names;
use sql::insert::InsertVerb;
use sql::json_document::{self, Document, DocumentForm};
use wire::cells::RowShape;
use wire::column::{ResultColumn, column_type};
use wire::command::execute::{ParamList, has_length, param_kind};
use wire::framer::Expect;
use wire::reply::{ErrPacket, OkPacket};
use wire::resultset::RowFormat;

/// Parameters of one INSERT, of at most 65,535.
const PARAMS_MAX: usize = 16_384;
/// Conditions of one statement with OR between them: a server looks at each pair when it plans.
const CONDITIONS_MAX: usize = 256;
/// Bytes of one INSERT, well below max_allowed_packet's default of 16 MiB.
const INSERT_BYTES_MAX: usize = 1 << 20;
/// A batch is full at one such part of max_allowed_packet: the rest is room for its last row.
const PACKET_PARTS: usize = 4;
/// What a server takes whatever its max_allowed_packet is: the default of net_buffer_length.
const PACKET_BYTES_MIN: usize = 16 << 10;
/// What a request has for a value besides its bytes: type, length and the bit for NULL.
const PARAM_BYTES: usize = 6;

/// Rows of one statement, put together from those that another server sent by the binary protocol.
pub struct Batch {
    /// What stands in front of the rows.
    head: Vec<u8>,
    /// What stands behind them.
    tail: Vec<u8>,
    width: usize,
    /// How a row is written, if not as a list of its values; these stand with OR between them.
    row: Option<String>,
    /// See [`Self::assigning`].
    assigned: Vec<String>,
    /// See [`Self::with_one_row_as`].
    for_one_row: Option<String>,
    rows: usize,
    rows_max: usize,
    params: ParamList,
    bytes: usize,
    /// Values so far, of all rows.
    values: usize,
    /// What stands for some of them instead of `?`, by their numbers.
    expressions: Vec<(usize, String)>,
    /// See [`Self::inexact`].
    inexact: Option<&'static str>,
    /// The server's max_allowed_packet; small batches do not ask for it.
    packet_bytes_max: Option<usize>,
    /// The statement for a full batch, prepared once.
    full: Option<u32>,
    /// An INSERT is on its way.
    is_sent: bool,
}

impl Batch {
    /// An INSERT of these columns.
    pub fn new(name: &TableName, columns: &[String]) -> Self {
        let head = InsertVerb::Insert.text(&name.quoted(), &quote_names(columns), "VALUES ");
        Self::around(head.into_bytes(), Vec::new(), columns.len())
    }

    /// Of a statement with `width` values a row between `head` and `tail`.
    pub fn around(head: Vec<u8>, tail: Vec<u8>, width: usize) -> Self {
        Self {
            head,
            tail,
            width,
            row: None,
            assigned: Vec::new(),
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

    /// Each row is a condition with its values, and any of them may hold.
    pub fn of_conditions(mut self, condition: &str) -> Self {
        self.row = Some(condition.to_string());
        self.rows_max = self.rows_max.min(CONDITIONS_MAX);
        self
    }

    /// A single row has this statement instead, with the same parameters.
    pub fn with_one_row_as(mut self, statement: Option<String>) -> Self {
        self.for_one_row = statement;
        self
    }

    /// The first values are assigned to these quoted columns, in front of the condition. It is full with one
    /// row.
    pub fn assigning(mut self, columns: &[String]) -> Self {
        self.assigned = columns.to_vec();
        self.rows_max = 1;
        self
    }

    /// True if [`Batch::is_full_for`] is to be asked before another row comes.
    pub fn may_be_full(&self) -> bool {
        // Of the statement's text and of its execution, neither is longer than this.
        let of_row = self.width * PARAM_BYTES + self.row.as_ref().map_or(0, String::len);
        let request = self.head.len() + self.tail.len() + self.rows * of_row + self.bytes;
        let room = self.packet_bytes_max.unwrap_or(PACKET_BYTES_MIN) / PACKET_PARTS;
        self.rows >= self.rows_max || self.bytes >= INSERT_BYTES_MAX || request >= room
    }

    /// True if it should be sent over this connection before another row comes. The first time, no answer
    /// may be due there.
    pub async fn is_full_for(&mut self, conn: &mut ServerConn) -> Result<bool, ShardError> {
        self.packet_bytes_max = Some(conn.packet_bytes_max().await?);
        Ok(self.may_be_full())
    }

    /// Adds a row as the other server sent it.
    pub fn add(&mut self, columns: &[ResultColumn], row: &[u8]) -> Result<(), wire::Malformed> {
        let shape = RowShape {
            columns,
            format: RowFormat::Binary,
        };
        shape.each(row, |column, cell| self.push(column, cell))?;
        self.end_row(row.len());
        Ok(())
    }

    /// Adds a value to the row that comes next, or behind the last one.
    pub fn push(&mut self, column: &ResultColumn, cell: Option<&[u8]>) {
        let kind = param_kind(column);
        let cell = match cell {
            Some(value) if column.name == json_document::COLUMN => Some(self.document(value)),
            Some(_) if column.kind == column_type::JSON => {
                self.inexact = Some("the catalog does not have its column as JSON");
                cell
            }
            _ => cell,
        };
        self.values += 1;
        match cell {
            Some(bytes) if has_length(kind[0]) => {
                let mut encoded = Vec::with_capacity(bytes.len() + 9);
                wire::read::put_lenenc_bytes(&mut encoded, bytes);
                self.params.push(kind, Some(&encoded), false);
            }
            cell => self.params.push(kind, cell, false),
        }
    }

    /// The text of a JSON document that came with its types.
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

    /// Why a JSON document that was added may arrive otherwise than it was, if one may.
    pub fn inexact(&self) -> Option<&'static str> {
        self.inexact
    }

    /// The rows as a statement has them.
    fn rows_text(&self) -> String {
        if let Some(condition) = self.row.as_ref().filter(|_| self.assigned.is_empty()) {
            return vec![&**condition; self.rows].join(" OR ");
        }
        if self.width == 0 {
            return vec!["()"; self.rows].join(",");
        }
        let mut values = vec!["?"; self.values];
        for (n, sql) in &self.expressions {
            values[*n] = sql;
        }
        if let Some(condition) = &self.row {
            let pairs = self.assigned.iter().zip(values);
            let sets = Vec::from_iter(pairs.map(|(column, value)| format!("{column} = {value}")));
            return format!("{} WHERE {condition}", sets.join(", "));
        }
        let rows = values.chunks(self.width);
        Vec::from_iter(rows.map(|row| format!("({})", row.join(",")))).join(",")
    }

    /// The row has all its values, of so many bytes.
    pub fn end_row(&mut self, bytes: usize) {
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + bytes);
    }

    /// The parameters so far, for those behind the rows.
    pub fn params(&mut self) -> &mut ParamList {
        &mut self.params
    }

    /// A statement was sent whose answer is due.
    pub fn is_on_its_way(&self) -> bool {
        self.is_sent
    }

    /// Rows that are not sent yet.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Sends the rows, once the server has taken those before them.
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
                conn.prepare(&sql)
                    .await?
                    .map_err(|err| refused(conn, err))?
                    .id
            }
        };
        let params = std::mem::take(&mut self.params);
        conn.execute(&params.execution(id, 0), &[]).await?;
        conn.flush().await?;
        self.is_sent = true;
        match full {
            true => self.full = Some(id),
            false => conn.queue_close(id),
        }
        (self.rows, self.bytes, self.values) = (0, 0, 0);
        self.expressions.clear();
        Ok(())
    }

    /// Waits for the statement that is on its way; `None` if none is.
    pub async fn finish(&mut self, conn: &mut ServerConn) -> Result<Option<OkPacket>, ShardError> {
        if !std::mem::take(&mut self.is_sent) {
            return Ok(None);
        }
        let answer = conn.own_answer(Expect::Result).await?;
        match answer.err {
            Some(err) => Err(refused(conn, err)),
            None => Ok(answer.ok),
        }
    }

    /// Closes what was prepared, on a connection that others will use.
    pub fn close(&mut self, conn: &mut ServerConn) {
        if let Some(id) = self.full.take() {
            conn.queue_close(id);
        }
    }
}

fn refused(conn: &ServerConn, err: ErrPacket) -> ShardError {
    let shard = conn.shard.to_string();
    ShardError::Server { shard, err }
}
