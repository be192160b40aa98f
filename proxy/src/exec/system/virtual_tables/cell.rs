//! Row and value types of the virtual tables.

/// Maximum number of rows per table in one query, since all of them are sent to a server as SQL text.
pub(super) const ROWS_MAX: usize = 1_000;

/// A value in a virtual table.
#[derive(Debug, Clone)]
pub(crate) enum Cell {
    Text(String),
    Number(u64),
    /// Milliseconds since the Unix epoch.
    Timestamp(u64),
    Null,
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::Text(text.to_string())
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Cell {
        Cell::Text(text)
    }
}

impl From<u64> for Cell {
    fn from(n: u64) -> Cell {
        Cell::Number(n)
    }
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Cell {
        value.map_or(Cell::Null, Into::into)
    }
}

/// Rows, each with its values in column order.
pub(crate) type Rows = Vec<Vec<Cell>>;
