//! Dumps the rows of a table as statements that restore every value exactly.

use crate::sink::{SnapshotError, StatementSink};
use catalog::definition::Column;
use instance::InstanceConn;
use mysql_async::prelude::Queryable;
use mysql_async::{Row, Value};
use sql::ident::{quote_name, quote_names};
use sql::json_document::{self, Document, DocumentForm};
use sql::literal::push_quoted;

/// The size at which a statement is complete, unless `max_allowed_packet` demands less.
const STATEMENT_BYTES: usize = 1 << 20;

/// How a value is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LiteralKind {
    Integer,
    /// Text that the column parses: numbers, dates, UUID, INET6.
    Text,
    /// MySQL's JSON, whose text lacks the types of decimals, dates and binary values.
    Json,
    /// The stored bytes, without a conversion.
    Binary,
}

/// A column that is not generated.
pub(crate) struct DumpedColumn {
    /// Its name, type and collation.
    pub definition: Column,
    /// The expression that reads the column.
    pub expression: String,
    kind: LiteralKind,
}

impl DumpedColumn {
    pub(crate) fn new(definition: Column) -> Self {
        let quoted = quote_name(&definition.name);
        let (expression, kind) = match definition.base_type() {
            // The text of a FLOAT has only six digits.
            "float" | "double" => (format!("CAST({quoted} AS DOUBLE)"), LiteralKind::Text),
            "bit" | "enum" | "set" => (format!("CAST({quoted} AS UNSIGNED)"), LiteralKind::Integer),
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => {
                (quoted, LiteralKind::Integer)
            }
            "decimal" | "date" | "time" | "datetime" | "timestamp" | "year" | "uuid" | "inet4"
            | "inet6" => (quoted, LiteralKind::Text),
            "json" => (json_document::select_item(&quoted), LiteralKind::Json),
            _ => (quoted, LiteralKind::Binary),
        };
        Self {
            definition,
            expression,
            kind,
        }
    }
}

/// How dumped rows are written.
#[derive(Clone, Copy)]
pub(crate) enum RowWrite {
    Insert,
    /// Over the rows that a new server has of its own.
    Replace,
}

/// The rows to dump from one table.
pub(crate) struct RowSource {
    /// The table's qualified and quoted name.
    pub name: String,
    /// The same of the table that gets the rows, if it is another.
    pub destination: Option<String>,
    /// The columns.
    pub columns: Vec<DumpedColumn>,
    pub write: RowWrite,
}

fn push_literal(out: &mut Vec<u8>, kind: LiteralKind, value: &[u8]) {
    match kind {
        LiteralKind::Integer => return out.extend_from_slice(value),
        LiteralKind::Text => {}
        LiteralKind::Json => out.extend_from_slice(b"_utf8mb4"),
        LiteralKind::Binary => out.extend_from_slice(b"_binary"),
    }
    push_quoted(out, value, sql::LexMode::default());
}

/// Writes a value of [`json_document::select_item`]. Returns its cost for the server, in statement bytes.
///
/// # Errors
/// The reason why no SQL expression restores the document.
fn push_document(out: &mut Vec<u8>, value: &[u8]) -> Result<usize, &'static str> {
    let document = Document::read(value);
    match document.form {
        DocumentForm::Text => {
            push_literal(out, LiteralKind::Json, document.text);
            Ok(0)
        }
        DocumentForm::Expression { sql, cost } => {
            let (before, after) = sql.split_once('?').unwrap_or_default();
            out.extend_from_slice(before.as_bytes());
            push_literal(out, LiteralKind::Json, document.text);
            out.extend_from_slice(after.as_bytes());
            Ok(cost)
        }
        DocumentForm::Inexact(why) => Err(why),
    }
}

fn cell(row: &Row, index: usize) -> Option<&[u8]> {
    match row.as_ref(index) {
        Some(Value::Bytes(bytes)) => Some(bytes),
        _ => None,
    }
}

/// Streams the rows that meet `filter` to `sink`, in statements that are shorter than `packet_max`.
pub(crate) async fn dump(
    reader: &mut InstanceConn,
    table: &RowSource,
    filter: &str,
    packet_max: usize,
    sink: &mut impl StatementSink,
) -> Result<(), SnapshotError> {
    let name = &table.name;
    let destination = table.destination.as_ref().unwrap_or(name);
    let columns = &table.columns;
    let verb = match table.write {
        RowWrite::Insert => "INSERT",
        RowWrite::Replace => "REPLACE",
    };
    let head = format!(
        "{verb} INTO {destination} ({}) VALUES ",
        quote_names(columns.iter().map(|c| &c.definition.name))
    );
    let list = Vec::from_iter(columns.iter().map(|c| c.expression.as_str())).join(", ");
    let mut rows = reader
        .conn
        .query_iter(format!("SELECT {list} FROM {name} WHERE {filter}"))
        .await?;
    let mut statement = Vec::new();
    let mut documents_cost = 0;
    while let Some(row) = rows.next().await? {
        let bytes: usize = (0..columns.len())
            .filter_map(|n| cell(&row, n))
            .map(<[u8]>::len)
            .sum();
        // Escaping may double the size.
        let is_large = bytes > packet_max / 8;
        statement.extend_from_slice(if statement.is_empty() {
            head.as_bytes()
        } else {
            b","
        });
        for (n, column) in columns.iter().enumerate() {
            statement.push(if n == 0 { b'(' } else { b',' });
            match cell(&row, n) {
                None => statement.extend_from_slice(b"NULL"),
                Some(value)
                    if is_large && column.kind == LiteralKind::Binary && !value.is_empty() =>
                {
                    let variable = format!("@v{n}");
                    assign(name, &variable, value, packet_max, sink).await?;
                    statement.extend_from_slice(variable.as_bytes());
                }
                Some(value) if column.kind == LiteralKind::Json => {
                    documents_cost += push_document(&mut statement, value).map_err(|why| {
                        SnapshotError::Unsupported(format!(
                            "a JSON document in column {} of {name} cannot be dumped exactly, because {why}",
                            column.definition.name
                        ))
                    })?;
                }
                Some(value) => push_literal(&mut statement, column.kind, value),
            }
        }
        statement.push(b')');
        if is_large || statement.len() + documents_cost >= STATEMENT_BYTES.min(packet_max / 4) {
            sink.write(name, &statement).await?;
            statement.clear();
            documents_cost = 0;
        }
    }
    if !statement.is_empty() {
        sink.write(name, &statement).await?;
    }
    Ok(())
}

/// Assigns a value to a user variable, in pieces that fit into a packet.
async fn assign(
    table: &str,
    variable: &str,
    value: &[u8],
    packet_max: usize,
    sink: &mut impl StatementSink,
) -> Result<(), SnapshotError> {
    // CONCAT would return NULL.
    if value.len() > packet_max {
        return Err(SnapshotError::Unsupported(format!(
            "{table} has a value of {} bytes; raise max_allowed_packet on the receiving server",
            value.len()
        )));
    }
    for (n, piece) in value.chunks((packet_max / 4).max(1)).enumerate() {
        let start = if n == 0 { "_binary''" } else { variable };
        let mut statement = format!("SET {variable} = CONCAT({start}, ").into_bytes();
        push_literal(&mut statement, LiteralKind::Binary, piece);
        statement.push(b')');
        sink.write_assignment(table, &statement).await?;
    }
    Ok(())
}
