//! Rewrites SHOW CREATE TABLE output from MySQL for MariaDB, or the reverse. Changes are minimal, and
//! versioned comments are expanded so that the destination rejects the features it does not support.

use super::CollationMap;
use crate::collation_weights::charset_of;
use crate::foreign_key::without_foreign_keys;
use catalog::definition::{Column, TableDefinition};
use sql::lexer::{Op, TokenKind};
use sql::literal::{hex_bytes, unescape};
use sql::shown_table::{ShownTable, TableItem};
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed};

/// A translated column, key or check constraint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TranslatedItem {
    /// The definition as it appears in CREATE TABLE.
    pub text: String,
    /// The definition without AUTO_INCREMENT, which would require a key.
    standalone: String,
    level: DependencyLevel,
}

/// Dependency order: an item may reference items of an earlier kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DependencyLevel {
    Column,
    GeneratedColumn,
    KeyOrCheck,
}

impl TranslatedItem {
    /// Returns false for a key or a check constraint.
    pub fn is_column(&self) -> bool {
        self.level != DependencyLevel::KeyOrCheck
    }
}

/// A table definition translated for the other server flavor, without foreign keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TranslatedTable {
    items: Vec<TranslatedItem>,
    /// The table options.
    options: String,
}

impl TranslatedTable {
    /// Translates `create` between the flavors `from` and `to`; `None` if it cannot be parsed. `default` is
    /// the table's default collation.
    pub fn of(
        create: &str,
        table: &TableDefinition,
        default: &str,
        [from, to]: [Flavor; 2],
        chosen: &CollationMap,
    ) -> Option<TranslatedTable> {
        let text = &if to.mariadb {
            without_introducers(&without_foreign_keys(create)?, from)?
        } else {
            without_foreign_keys(create)?
        };
        let rewriter = Rewriter(ShownTable::parse(text, from)?);
        let mut items = Vec::new();
        for item in &rewriter.0.items {
            // A column that is not yet in the catalog is detected when the definitions are compared.
            items.push(
                match table.column(&item.name).filter(|_| item.is_column()) {
                    Some(column) => rewriter.column(item, column, chosen.of(&column.collation), to),
                    None => rewriter.key_or_check(item, to),
                },
            );
        }
        let rest = rewriter.options();
        let options = format!("DEFAULT {} {rest}", collated(chosen.of(default)));
        Some(TranslatedTable { items, options })
    }

    /// Returns the text that follows `CREATE TABLE name`.
    pub fn create(&self) -> String {
        let items: Vec<_> = self.items.iter().map(|i| i.text.as_str()).collect();
        format!("({}) {}", items.join(", "), self.options)
    }

    /// Like `create`, for a trial table with only these items. It has an extra column in case none of them is
    /// visible.
    pub fn trial_table<'d>(items: impl Iterator<Item = &'d TranslatedItem>) -> String {
        let items: Vec<_> = items.map(|i| i.standalone.as_str()).collect();
        format!(
            "(shardwright_trial BIT, {}) ENGINE=InnoDB",
            items.join(", ")
        )
    }

    /// Returns the items, each after those that it may reference.
    pub fn in_dependency_order(&self) -> Vec<&TranslatedItem> {
        let mut items: Vec<_> = self.items.iter().collect();
        items.sort_by_key(|i| i.level);
        items
    }
}

/// Removes the character set introducers that MySQL shows before each string in an expression. MariaDB would
/// silently store `_utf8mb4'é'` as `'xC3xA9'`.
fn without_introducers(create: &str, flavor: Flavor) -> Option<String> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
    let mut splices = Splices::default();
    for pair in lexed.tokens.windows(2) {
        let word = create.get(pair[0].range())?;
        let literal = create.get(pair[1].range())?;
        let Some(charset) = word.strip_prefix('_') else {
            continue;
        };
        let digits = match pair[1].kind {
            TokenKind::Str if charset.starts_with("utf8") => {
                splices.replace(pair[0].range(), "");
                continue;
            }
            TokenKind::Str if !literal.is_ascii() => {
                let bytes = unescape(literal.as_bytes(), LexMode::default())?;
                hex_bytes(bytes)
            }
            TokenKind::Hex => literal.to_string(),
            _ => continue,
        };
        let both = pair[0].range().start..pair[1].range().end;
        splices.replace(both, format!("CONVERT({digits} USING {charset})"));
    }
    String::from_utf8(splices.apply(create.as_bytes())).ok()
}

/// Spells out the collation, because MySQL and MariaDB have different defaults for a character set.
fn collated(collation: &str) -> String {
    let charset = charset_of(collation).unwrap_or_default();
    format!("CHARACTER SET {charset} COLLATE {collation}")
}

struct Rewriter<'a>(ShownTable<'a>);

impl Rewriter<'_> {
    fn is(&self, at: usize, kind: TokenKind) -> bool {
        self.0.tokens.get(at).is_some_and(|t| t.kind == kind)
    }

    /// Returns the index after a token and any parentheses that it opens or that directly follow it.
    fn end_of(&self, at: usize) -> usize {
        let tokens = &self.0.tokens;
        let is_call = self.0.is_op(at + 1, Op::LParen) && tokens[at].end == tokens[at + 1].start;
        self.0.group_end(at + usize::from(is_call))
    }

    fn column(
        &self,
        item: &TableItem,
        column: &Column,
        collation: &str,
        to: Flavor,
    ) -> TranslatedItem {
        let mut at = self.end_of(item.details.start);
        let mut cuts = Vec::new();
        let mut counter = None;
        if !collation.is_empty() {
            cuts.push((at..at, collated(collation)));
        }
        while at < item.tokens.end {
            let is = |word| self.0.is_word(at, word);
            let mut end = self.end_of(at);
            if is("CHARACTER") || is("COLLATE") {
                end = at + if is("COLLATE") { 2 } else { 3 };
                cuts.push((at..end, String::new()));
            } else if is("AUTO_INCREMENT") {
                counter = Some(at..end);
            } else if is("DEFAULT") && !to.mariadb && self.is_expression(at + 1, column) {
                end = self.end_of(at + 1);
                cuts.push((at + 1..end, format!("({})", self.0.slice(at + 1..end))));
            }
            at = end;
        }
        let text = self.0.splice(item.tokens.clone(), &cuts);
        cuts.extend(counter.map(|word| (word, String::new())));
        cuts.sort_by_key(|(cut, _)| (cut.start, cut.end));
        TranslatedItem {
            text,
            standalone: self.0.splice(item.tokens.clone(), &cuts),
            level: match column.generated {
                Some(_) => DependencyLevel::GeneratedColumn,
                None => DependencyLevel::Column,
            },
        }
    }

    /// Returns true for a default that MySQL accepts only in parentheses.
    fn is_expression(&self, at: usize, column: &Column) -> bool {
        let is_long = column.base_type().ends_with("text") || column.base_type().ends_with("blob");
        let is_datetime = matches!(column.base_type(), "datetime" | "timestamp");
        let is_call = self.is(at, TokenKind::Word) && self.end_of(at) > at + 1;
        is_call && !(is_datetime && self.0.is_word(at, "CURRENT_TIMESTAMP"))
            || is_long && (self.is(at, TokenKind::Str) || self.is(at, TokenKind::Hex))
            || self.is(at, TokenKind::QuotedName)
    }

    fn key_or_check(&self, item: &TableItem, to: Flavor) -> TranslatedItem {
        let mut range = item.tokens.clone();
        if item.is_named_check() && !to.mariadb {
            // Constraint names are unique per database in MySQL but per table in MariaDB; let MySQL generate
            // one.
            range.start += 2;
        }
        let text = self.0.slice(range);
        TranslatedItem {
            standalone: text.clone(),
            text,
            level: DependencyLevel::KeyOrCheck,
        }
    }

    /// Returns the table options without the character set, the collation and `ENCRYPTION='N'`.
    fn options(&self) -> String {
        let shown = &self.0;
        let mut cuts = Vec::new();
        for option in &shown.options {
            let is_plain = option.name == "ENCRYPTION" && option.value == "'N'";
            if option.name == "CHARSET" || option.name == "COLLATE" || is_plain {
                cuts.push((option.tokens.clone(), String::new()));
            }
        }
        shown.splice(shown.item_list.end..shown.tokens.len(), &cuts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(create: &str, columns: &[(&str, &str, &str)], versions: [&str; 2]) -> TranslatedTable {
        let column = |(name, data_type, collation): &(&str, &str, &str)| Column {
            name: name.to_string(),
            data_type: data_type.to_string(),
            collation: collation.to_string(),
            ..Column::default()
        };
        let table = TableDefinition {
            columns: columns.iter().map(column).collect(),
            ..TableDefinition::default()
        };
        let mut chosen = CollationMap::default();
        chosen.insert("utf8mb4_0900_ai_ci", "utf8mb4_bin");
        let flavors = versions.map(Flavor::from_version);
        TranslatedTable::of(create, &table, "utf8mb4_0900_ai_ci", flavors, &chosen).unwrap()
    }

    #[test]
    fn versioned_comments_are_expanded() {
        let create = "CREATE TABLE `t` (`a` int NOT NULL AUTO_INCREMENT /*!80023 INVISIBLE */, \
            `e` enum('a?') COLLATE utf8mb4_0900_ai_ci COMMENT 'COLLATE x', PRIMARY KEY (`a`)) \
            ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci /*!80016 ENCRYPTION='Y' */";
        let columns = [("a", "int", ""), ("e", "enum('a?')", "utf8mb4_0900_ai_ci")];
        let translated = draft(create, &columns, ["8.4.0", "10.11.6-MariaDB"]);
        assert_eq!(
            translated.create(),
            "(`a` int NOT NULL AUTO_INCREMENT INVISIBLE, \
             `e` enum('a?') CHARACTER SET utf8mb4 COLLATE utf8mb4_bin COMMENT 'COLLATE x', \
             PRIMARY KEY (`a`)) \
             DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin ENGINE=InnoDB ENCRYPTION='Y'"
        );
        assert_eq!(translated.items[0].standalone, "`a` int NOT NULL INVISIBLE");
    }

    #[test]
    fn introducers_are_removed_for_mariadb() {
        let check = "CHECK (`_a` IN (_utf8mb4'é', _latin1'a', _latin1'é', _latin1 x'E9'))";
        let translated = without_introducers(check, Flavor::from_version("8.4.0")).unwrap();
        let wanted = "CHECK (`_a` IN ('é', _latin1'a', CONVERT(x'c3a9' USING latin1), \
            CONVERT(x'E9' USING latin1)))";
        assert_eq!(translated, wanted);
    }

    #[test]
    fn mysql_gets_expressions_in_parentheses() {
        let create = "CREATE TABLE `t` (`a` blob DEFAULT 'x', `b` binary(36) DEFAULT uuid(), \
            `c` datetime DEFAULT current_timestamp(), CONSTRAINT `CONSTRAINT_1` CHECK (`a` > 0)) \
            ENGINE=InnoDB";
        let columns = [
            ("a", "blob", ""),
            ("b", "binary(36)", ""),
            ("c", "datetime", ""),
        ];
        let translated = draft(create, &columns, ["10.11.6-MariaDB", "8.4.0"]).create();
        let items = "(`a` blob DEFAULT ('x'), `b` binary(36) DEFAULT (uuid()), \
            `c` datetime DEFAULT current_timestamp(), CHECK (`a` > 0))";
        assert!(translated.starts_with(items), "{translated}");
    }
}
