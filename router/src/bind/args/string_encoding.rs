//! How a server converts the bytes of a string between the client and a column.

/// The character set in which a statement's strings arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StringEncoding {
    /// All UTF-8 arrives unchanged.
    Utf8mb4,
    /// Binary strings arrive unchanged, but in a character string each byte of a four-byte character becomes
    /// `?`.
    Utf8mb3,
    /// Strings are converted from utf8mb3, so binary strings get the `?` replacements too.
    FromUtf8mb3,
    /// Only ASCII is known to arrive unchanged.
    Other,
    /// Not sent by a client: UTF-8 read from a column of the same type as the key.
    Stored,
}

impl StringEncoding {
    /// True if a character string with these bytes arrives unchanged as UTF-8.
    pub fn preserves_text(self, text: &[u8]) -> bool {
        match self {
            StringEncoding::Utf8mb4 | StringEncoding::Stored => true,
            StringEncoding::Utf8mb3 | StringEncoding::FromUtf8mb3 => !has_four_bytes(text),
            StringEncoding::Other => text.is_ascii(),
        }
    }

    /// True if a binary column receives these bytes unchanged.
    pub(super) fn preserves_bytes(self, bytes: &[u8]) -> bool {
        match self {
            StringEncoding::Utf8mb4 | StringEncoding::Utf8mb3 | StringEncoding::Stored => true,
            StringEncoding::FromUtf8mb3 => {
                std::str::from_utf8(bytes).is_ok() && !has_four_bytes(bytes)
            }
            StringEncoding::Other => bytes.is_ascii(),
        }
    }
}

/// True if the UTF-8 string has a four-byte character, which utf8mb3 lacks.
pub(super) fn has_four_bytes(text: &[u8]) -> bool {
    text.iter().any(|byte| *byte >= 0xf0)
}
