//! Default collations, and how a collation's weight strings compare when their lengths differ.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::ident::quote_name;
use sql::literal::quote_string;
use std::rc::Rc;

/// A collation's pad attribute: how a weight string continues after its last character.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pad {
    /// NO PAD: the shorter string sorts first.
    None,
    /// PAD SPACE: the shorter string is padded with this weight of a space.
    Spaces(Rc<[u8]>),
}

impl ServerConn {
    /// Returns a database's default collation, or `None` if the database does not exist.
    pub async fn database_collation(&mut self, name: &str) -> Result<Option<String>, ShardError> {
        let sql = format!(
            "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = {} LIMIT 1",
            quote_string(name)
        );
        self.own_cell(&sql).await
    }

    /// Sets a database's default collation, unless it already matches or the database does not exist.
    pub async fn put_database_collation(
        &mut self,
        name: &str,
        collation: &str,
    ) -> Result<(), ShardError> {
        if self
            .database_collation(name)
            .await?
            .is_none_or(|own| own == collation)
        {
            return Ok(());
        }
        let name = quote_name(name);
        let collation = quote_name(collation);
        self.run_internal_write(&format!("ALTER DATABASE {name} COLLATE {collation}"))
            .await
            .map(drop)
    }

    /// Returns a character set's default collation, or `None` if the character set is unknown.
    pub async fn collation_of(&mut self, charset: &str) -> Result<Option<String>, ShardError> {
        if !charset.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Ok(None);
        }
        // Unlike column definitions, CONVERT ignores MySQL's default_collation_for_utf8mb4.
        let sql = format!("SELECT CAST(COLLATION(_{charset}'') AS BINARY) LIMIT 1");
        match self.own_cell(&sql).await {
            Err(ShardError::Server { .. }) => Ok(None),
            result => result,
        }
    }

    async fn own_cell(&mut self, sql: &str) -> Result<Option<String>, ShardError> {
        let rows = self.internal_rows(sql).await?;
        Ok(rows.into_iter().flatten().next())
    }

    /// Probes a collation's pad attribute. Returns `None` if its weight strings do not determine its order.
    pub async fn pad_of(&mut self, collation: &str) -> Result<Option<Pad>, ShardError> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let charset = collation.split('_').next().unwrap_or_default();
        if charset.is_empty() || !collation.chars().all(plain) {
            return Ok(None);
        }
        let text = |t: &str| format!("CONVERT('{t}' USING {charset}) COLLATE {collation}");
        let weight = |t: &str| format!("HEX(WEIGHT_STRING({}))", text(t));
        let sql = format!(
            "SELECT {}, {}, {}, {} = {}",
            weight("a"),
            weight("a "),
            weight("a  "),
            text("a"),
            text("a ")
        );
        let rows = self.rows_of(&sql).await?;
        let Some([one, two, three, equal]) = rows.first().map(Vec::as_slice) else {
            return Ok(None);
        };
        Ok(pad(one, two, three, equal == "1"))
    }
}

/// Derives the pad attribute from the hex weights of 'a' with 0, 1 and 2 trailing spaces, and whether the
/// first two strings are equal.
fn pad(one: &str, two: &str, three: &str, are_equal: bool) -> Option<Pad> {
    if !are_equal {
        return (!one.is_empty() && two != one).then_some(Pad::None);
    }
    // Multi-level weights are concatenated, so appending characters changes the middle.
    let space = two.strip_prefix(one).filter(|s| !s.is_empty())?;
    (three.strip_prefix(two)? == space).then_some(())?;
    Some(Pad::Spaces(hex::decode(space).ok()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_of_one_level_only() {
        let spaces = |b: &[u8]| Some(Pad::Spaces(b.into()));
        assert_eq!(
            pad("0041", "00410020", "004100200020", true),
            spaces(&[0, 0x20])
        );
        assert_eq!(pad("41", "4120", "412020", true), spaces(&[0x20]));
        assert_eq!(pad("000061", "000061000020", "0", false), Some(Pad::None));
        let levels = ("207500200002", "2075020900200020", "20750209020900200020");
        assert_eq!(pad(levels.0, levels.1, levels.2, true), None);
        assert_eq!(pad("41", "41", "41", true), None);
    }
}
