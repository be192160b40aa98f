//! How a server weighs texts under a collation that folds: what two texts have in common that are equal as
//! keys.

use catalog::TextRule;
use catalog::text::weights::{PRINTABLE, Weights};
use shard::{ServerConn, ShardError};
use std::fmt::Write;

/// Texts that are best asked about at once.
pub const ASKED_MAX: usize = 500;
const NOT_THERE: &str = "its column's character set does not have all of its characters";

/// The canonical form of a text, or why it has none.
pub type WeighedText = Result<Box<[u8]>, &'static str>;

/// The character set of a collation; those of MariaDB's UCA 14 are for any, and columns have them with it.
pub fn charset_of(collation: &str) -> Option<&str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let charset = collation.split('_').next().unwrap_or_default();
    (!charset.is_empty() && collation.chars().all(plain)).then_some(match charset {
        "uca1400" => "utf8mb4",
        other => other,
    })
}

/// Asks a server for the canonical forms of texts, one for each. Under a collation that does not fold they
/// are empty, and say only that its character set has the letters.
pub async fn canonical(
    conn: &mut ServerConn,
    collation: &str,
    texts: &[Box<[u8]>],
) -> Result<Vec<WeighedText>, ShardError> {
    const ODD: &str = "the server's weights for it are not understood";
    let unknown = || vec![Err(ODD); texts.len()];
    let (Some(charset), Some(rule)) = (charset_of(collation), TextRule::of_collation(collation))
    else {
        return Ok(unknown());
    };
    let answer = conn.run(&question(charset, collation, texts)).await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
    let mut columns = rows.first().into_iter().flatten().map(|c| from_hex(c));
    let weights = columns.next().flatten().and_then(Weights::new);
    let canonical = columns.map(|weighed| {
        let weighed = weighed.ok_or(NOT_THERE)?;
        if !rule.fold_ascii {
            return Ok(Box::default());
        }
        let weights = weights.as_ref().ok_or(ODD)?;
        Ok(weights.canonical(&weighed, rule.pad_space)?.into())
    });
    let canonical: Vec<WeighedText> = canonical.collect();
    Ok(match canonical.len() == texts.len() {
        true => canonical,
        false => unknown(),
    })
}

/// A column for the weights of ASCII, and one for each text: its weights, or '-' if the character set does
/// not have it.
fn question(charset: &str, collation: &str, texts: &[Box<[u8]>]) -> String {
    let weights = |text: &str| {
        format!("HEX(WEIGHT_STRING(CONVERT({text} USING {charset}) COLLATE {collation}))")
    };
    let ascii: Vec<u8> = PRINTABLE.collect();
    let mut sql = format!("SELECT {}", weights(&literal(&ascii)));
    for text in texts {
        let text = literal(text);
        // Writing to memory cannot fail.
        let _ = write!(
            sql,
            ", IF(CAST(CONVERT(CONVERT({text} USING {charset}) USING utf8mb4) AS BINARY) \
             = CAST({text} AS BINARY), {}, '-')",
            weights(&text)
        );
    }
    sql
}

fn literal(text: &[u8]) -> String {
    let mut out = String::from("_utf8mb4 x'");
    for b in text {
        // Writing to memory cannot fail.
        let _ = write!(out, "{b:02X}");
    }
    out.push('\'');
    out
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let pairs = digits.as_bytes().chunks(2);
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    pairs.map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_sent_as_digits() {
        let sql = question("latin1", "latin1_swedish_ci", &["é'".as_bytes().into()]);
        assert!(sql.contains("CONVERT(_utf8mb4 x'C3A927' USING latin1) COLLATE latin1_swedish_ci"));
        assert_eq!(charset_of("utf8mb4_general_ci"), Some("utf8mb4"));
        assert_eq!(charset_of("x y"), None);
        assert_eq!(from_hex("00FF"), Some(vec![0, 255]));
        assert_eq!(from_hex("-"), None);
    }
}
