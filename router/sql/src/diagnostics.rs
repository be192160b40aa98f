//! Parser for GET DIAGNOSTICS outside stored programs.

use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};
use crate::user_variable::user_variable_name;

/// The requested items, each with its target user variable (lower case, without `@`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GetDiagnostics {
    /// Statement information items of the last statement.
    Statement(Vec<(String, StatementItem)>),
    /// Condition information items of one of its conditions.
    Condition(ConditionNumber, Vec<(String, ConditionItem)>),
}

/// A 1-based condition number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConditionNumber {
    /// A literal number.
    Literal(u64),
    /// The value of a user variable.
    Variable(String),
}

/// A statement information item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementItem {
    /// NUMBER: the number of conditions.
    Number,
    /// ROW_COUNT().
    RowCount,
}

/// A condition information item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionItem {
    /// RETURNED_SQLSTATE.
    SqlState,
    /// MESSAGE_TEXT.
    Text,
    /// MYSQL_ERRNO.
    Code,
}

/// Parses `GET [CURRENT] DIAGNOSTICS ...`; returns `None` for forms that session state cannot serve.
pub fn parse(mut cursor: Cursor<'_>) -> Option<GetDiagnostics> {
    cursor.expect_word("GET")?;
    cursor.eat("CURRENT");
    cursor.expect_word("DIAGNOSTICS")?;
    if !cursor.eat("CONDITION") {
        let items = [
            ("NUMBER", StatementItem::Number),
            ("ROW_COUNT", StatementItem::RowCount),
        ];
        return Some(GetDiagnostics::Statement(list(cursor, &items)?));
    }
    let which = cursor.next()?;
    let text = cursor.text.get(which.range())?;
    let number = match which.kind {
        TokenKind::UserVar => ConditionNumber::Variable(user_variable_name(text)?),
        _ => ConditionNumber::Literal(std::str::from_utf8(text).ok()?.parse().ok()?),
    };
    let items = [
        ("RETURNED_SQLSTATE", ConditionItem::SqlState),
        ("MESSAGE_TEXT", ConditionItem::Text),
        ("MYSQL_ERRNO", ConditionItem::Code),
    ];
    Some(GetDiagnostics::Condition(number, list(cursor, &items)?))
}

/// Parses `@a = ITEM, @b = ITEM` up to the end of the statement.
fn list<T: Copy>(mut cursor: Cursor<'_>, items: &[(&str, T)]) -> Option<Vec<(String, T)>> {
    let assignments = cursor.list(|c| {
        let target = c.next().filter(|t| t.kind == TokenKind::UserVar)?;
        let name = user_variable_name(c.bytes(target))?;
        c.expect_op(Op::Eq)?;
        let (_, item) = items.iter().find(|(word, _)| c.eat(word))?;
        Some((name, *item))
    })?;
    cursor.at_end().then_some(assignments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn p(sql: &str) -> Option<GetDiagnostics> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
    }

    #[test]
    fn supported_forms_are_parsed() {
        let both = vec![
            ("n".to_string(), StatementItem::Number),
            ("r".to_string(), StatementItem::RowCount),
        ];
        let parsed = p("GET CURRENT DIAGNOSTICS @N = NUMBER, @`r` = row_count;");
        assert_eq!(parsed, Some(GetDiagnostics::Statement(both)));
        let number = ConditionNumber::Variable("n".into());
        let code = vec![("c".to_string(), ConditionItem::Code)];
        let parsed = p("get diagnostics condition @n @c = mysql_errno");
        assert_eq!(parsed, Some(GetDiagnostics::Condition(number, code)));
        for sql in [
            "get diagnostics",
            "get diagnostics n = number",
            "get diagnostics @n = mysql_errno",
            "get stacked diagnostics @n = number",
            "get diagnostics condition 1 + 0 @n = mysql_errno",
            "get diagnostics condition 1 @n = table_name",
            "get diagnostics @n = number @m = number",
        ] {
            assert_eq!(p(sql), None, "{sql}");
        }
    }
}
