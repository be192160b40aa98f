//! What a server makes of the bytes of a string on their way from the client to a column.

/// The character set in which the strings of a statement come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strings {
    /// Any UTF-8 arrives as it is.
    Utf8mb4,
    /// Bytes arrive as they are, but a text gets `?` for each byte of a letter of four.
    Utf8mb3,
    /// Converted from utf8mb3, so bytes get these too.
    FromUtf8mb3,
    /// ASCII alone is known to arrive as it is.
    Other,
    /// No client's: UTF-8 that a column like the key's has stored already.
    Stored,
}

impl Strings {
    /// True if a text of these bytes is what they say as UTF-8.
    pub fn keeps_text(self, text: &[u8]) -> bool {
        match self {
            Strings::Utf8mb4 | Strings::Stored => true,
            Strings::Utf8mb3 | Strings::FromUtf8mb3 => !has_four_bytes(text),
            Strings::Other => text.is_ascii(),
        }
    }

    /// True if a column of bytes gets these.
    pub(super) fn keeps_bytes(self, bytes: &[u8]) -> bool {
        match self {
            Strings::Utf8mb4 | Strings::Utf8mb3 | Strings::Stored => true,
            Strings::FromUtf8mb3 => std::str::from_utf8(bytes).is_ok() && !has_four_bytes(bytes),
            Strings::Other => bytes.is_ascii(),
        }
    }
}

/// True for UTF-8 with a letter that utf8mb3 lacks.
pub(super) fn has_four_bytes(text: &[u8]) -> bool {
    text.iter().any(|byte| *byte >= 0xf0)
}
