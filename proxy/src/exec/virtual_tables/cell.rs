//! Rows of what the proxies know, and their values.

/// Digests, slow statements and changes of one query: all of them become text for a server.
pub(super) const ROWS_MAX: usize = 1_000;

/// A value.
#[derive(Debug, Clone)]
pub(super) enum Cell {
    Text(String),
    Number(u64),
    /// Milliseconds since 1970.
    Moment(u64),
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

/// Values in the order of the table's columns.
pub(super) type Rows = Vec<Vec<Cell>>;
