//! Settings that affect lexing and parsing: sql_mode, the character set, and the server flavor and version.

/// The sql_mode flags and character set that affect how a statement and its values are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub struct LexMode {
    /// ANSI_QUOTES: "x" is an identifier, not a string.
    pub ansi_quotes: bool,
    /// NO_BACKSLASH_ESCAPES: a backslash in a string is an ordinary character.
    pub no_backslash_escapes: bool,
    /// PIPES_AS_CONCAT: `||` is concatenation, not OR.
    pub pipes_as_concat: bool,
    /// IGNORE_SPACE: a space may follow the name of a built-in function.
    pub ignore_space: bool,
    /// sql_mode=ORACLE, which selects a different grammar. Statements on sharded tables are refused.
    pub oracle_grammar: bool,
    /// Strict mode is off: a value that does not fit its column is adjusted instead of rejected.
    pub non_strict: bool,
    /// TIME_ROUND_FRACTIONAL on MariaDB, which otherwise truncates fractional seconds, or
    /// TIME_TRUNCATE_FRACTIONAL on MySQL, which otherwise rounds them. Plans do not depend on it.
    pub inverts_time_rounding: bool,
    /// How the statement's character set affects identifiers and whitespace.
    pub non_ascii: NonAscii,
}

/// How non-ASCII bytes outside string literals are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum NonAscii {
    /// As parts of identifiers in UTF-8, the encoding that the catalog uses.
    #[default]
    Utf8,
    /// As parts of identifiers in another character set, which is not decoded.
    Other,
    /// Like `Other`, except that the given byte (a no-break space) is whitespace.
    OtherWithSpace(u8),
}

impl NonAscii {
    /// Classifies a character set by its lower-case name. The whitespace bytes match MariaDB 10.11.
    pub fn of(charset: &str) -> Self {
        match charset {
            "utf8" | "utf8mb3" | "utf8mb4" => Self::Utf8,
            "armscii8" | "cp1250" | "dec8" | "geostd8" | "greek" | "hebrew" | "latin1"
            | "latin2" | "latin5" | "latin7" => Self::OtherWithSpace(0xa0),
            "cp852" | "cp866" | "keybcs2" => Self::OtherWithSpace(0xff),
            _ => Self::Other,
        }
    }

    fn bits(self) -> u8 {
        match self {
            Self::Utf8 => 0,
            Self::Other => 1,
            Self::OtherWithSpace(0xa0) => 2,
            Self::OtherWithSpace(_) => 3,
        }
    }
}

impl LexMode {
    /// Parses a sql_mode value as the server prints it ("ANSI_QUOTES,STRICT_TRANS_TABLES").
    pub fn from_sql_mode(value: &str) -> Self {
        let mut mode = Self {
            non_strict: true,
            ..Self::default()
        };
        for part in value.split(',') {
            match part.trim().to_ascii_uppercase().as_str() {
                "ANSI_QUOTES" => mode.ansi_quotes = true,
                "NO_BACKSLASH_ESCAPES" => mode.no_backslash_escapes = true,
                "PIPES_AS_CONCAT" => mode.pipes_as_concat = true,
                "IGNORE_SPACE" => mode.ignore_space = true,
                "TIME_ROUND_FRACTIONAL" | "TIME_TRUNCATE_FRACTIONAL" => {
                    mode.inverts_time_rounding = true
                }
                "STRICT_TRANS_TABLES" | "STRICT_ALL_TABLES" | "TRADITIONAL" => {
                    mode.non_strict = false
                }
                "ANSI" | "MSSQL" | "DB2" | "POSTGRESQL" | "MAXDB" => {
                    mode.ansi_quotes = true;
                    mode.pipes_as_concat = true;
                    mode.ignore_space = true;
                }
                "ORACLE" => {
                    mode.ansi_quotes = true;
                    mode.pipes_as_concat = true;
                    mode.ignore_space = true;
                    mode.oracle_grammar = true;
                }
                _ => {}
            }
        }
        mode
    }

    /// True if `[x]` is a quoted identifier under this sql_mode. The lexer does not support that.
    pub fn has_bracket_quotes(sql_mode: &str) -> bool {
        let mut parts = sql_mode.split(',');
        parts.any(|p| p.trim().eq_ignore_ascii_case("MSSQL"))
    }

    /// Packs the settings that affect plans into one byte, for cache keys.
    pub fn bits(self) -> u8 {
        u8::from(self.ansi_quotes)
            | u8::from(self.no_backslash_escapes) << 1
            | u8::from(self.pipes_as_concat) << 2
            | u8::from(self.oracle_grammar) << 3
            | u8::from(self.non_strict) << 4
            | self.non_ascii.bits() << 5
            | u8::from(self.ignore_space) << 7
    }
}

/// The flavor and version of the servers, which determine version comments and available functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flavor {
    /// MariaDB rather than MySQL.
    pub mariadb: bool,
    /// The oldest server version, in version comment format: 10.11.6 is 101106, 8.0.36 is 80036.
    pub version: u32,
    /// The newest server version, in the same format.
    pub newest: u32,
    /// The servers use lower_case_table_names=1. This comes from the catalog, not from the version.
    pub lower_case_names: bool,
}

/// The version number in `/*!999990 SHARD BY ... */`. No server has this version, so only proxies parse the
/// contents. The higher 999999 is taken by the first line of mariadb-dump output.
pub const CLAUSE_VERSION: u32 = 999_990;

impl Flavor {
    /// Parses a version string such as "10.11.6-MariaDB-1", "5.5.5-10.4.2-MariaDB" or "8.0.36".
    pub fn from_version(text: &str) -> Self {
        let mariadb = text.to_ascii_lowercase().contains("mariadb");
        let text = if mariadb {
            text.strip_prefix("5.5.5-").unwrap_or(text)
        } else {
            text
        };
        let mut parts = text
            .split(|c: char| !c.is_ascii_digit())
            .take(3)
            .map(|p| p.parse::<u32>().unwrap_or(0));
        let mut next = || parts.next().unwrap_or(0);
        let version = next() * 10_000 + next() * 100 + next();
        let newest = version;
        Self {
            mariadb,
            version,
            newest,
            lower_case_names: false,
        }
    }

    /// Returns this flavor with the given `lower_case_names` setting.
    #[must_use]
    pub fn with_lower_case_names(self, lower_case_names: bool) -> Self {
        Self {
            lower_case_names,
            ..self
        }
    }

    /// Widens the version range to include another server of the same flavor.
    pub fn and(self, other: Flavor) -> Self {
        Self {
            version: self.version.min(other.version),
            newest: self.newest.max(other.newest),
            ..self
        }
    }

    /// The name of the isolation level system variable.
    pub fn isolation_variable(&self) -> &'static str {
        if self.mariadb {
            "tx_isolation"
        } else {
            "transaction_isolation"
        }
    }

    /// The name of the variable that makes transactions read-only.
    pub fn read_only_variable(&self) -> &'static str {
        if self.mariadb {
            "tx_read_only"
        } else {
            "transaction_read_only"
        }
    }

    /// True if `SELECT /*+ ... */` is an optimizer hint: MySQL since 5.7.7, MariaDB since 12.0.
    pub(crate) fn has_hints(&self) -> bool {
        let since = if self.mariadb { 120_000 } else { 50_707 };
        self.newest >= since
    }

    /// True if the default collation of utf8mb4 is utf8mb4_general_ci: before MySQL 8.0.1 (then
    /// utf8mb4_0900_ai_ci) and MariaDB 11.5 (then utf8mb4_uca1400_ai_ci).
    pub fn utf8mb4_is_general_ci(&self) -> bool {
        let until = if self.mariadb { 110_500 } else { 80_001 };
        self.version < until
    }

    /// Whether the servers execute the contents of `/*!version ...`, or of `/*M!` if `mariadb_only`. Returns
    /// `None` if only some do. MariaDB skips versions 50700..=99999 (MySQL 5.7 to 9.x), whose syntax it does
    /// not share.
    pub fn runs(self, version: u32, mariadb_only: bool) -> Option<bool> {
        if mariadb_only && !self.mariadb {
            return Some(false);
        }
        let foreign = self.mariadb && !mariadb_only && (50_700..=99_999).contains(&version);
        match version {
            _ if foreign => Some(false),
            v if v <= self.version => Some(true),
            v if v > self.newest => Some(false),
            _ => None,
        }
    }
}

impl Default for Flavor {
    fn default() -> Self {
        Self {
            mariadb: true,
            version: 101_100,
            newest: 101_100,
            lower_case_names: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_comments() {
        let m = Flavor::from_version("10.11.14-MariaDB-0+deb12u2");
        assert_eq!(
            m,
            Flavor {
                mariadb: true,
                version: 101_114,
                newest: 101_114,
                lower_case_names: false,
            }
        );
        assert_eq!(
            Flavor::from_version("5.5.5-10.4.2-MariaDB").version,
            100_402
        );
        assert_eq!(
            Flavor::from_version("8.0.36"),
            Flavor {
                mariadb: false,
                version: 80_036,
                newest: 80_036,
                lower_case_names: false,
            }
        );
        for (version, mariadb_only) in [(0, false), (40_101, false), (100_100, true)] {
            assert_eq!(m.runs(version, mariadb_only), Some(true), "{version}");
        }
        for version in [80_000, 999_999] {
            assert_eq!(m.runs(version, false), Some(false), "{version}");
        }
        assert_eq!(Flavor::from_version("8.0.36").runs(0, true), Some(false));
    }

    #[test]
    fn mixed_versions_agree_only_outside_their_range() {
        let old = "10.11.4-MariaDB";
        let new = "11.4.2-MariaDB";
        let both = Flavor::from_version(new).and(Flavor::from_version(old));
        let run = [101_104, 101_105, 110_402, 110_403].map(|v| both.runs(v, true));
        assert_eq!(run, [Some(true), None, None, Some(false)]);
        assert_eq!(both.runs(80_000, false), Some(false));
    }
}
