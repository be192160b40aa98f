//! sqlparser's MySQL dialect with a limit on backtracking, which is exponential for `POSITION(POSITION(...`.
//!
//! Every method that `MySqlDialect` overrides must be forwarded. Compare the two when upgrading sqlparser.

use crate::budget;
use sqlparser::ast::{Expr, Statement};
use sqlparser::dialect::{Dialect, MySqlDialect};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use std::any::TypeId;
use std::cell::Cell;

const MYSQL: MySqlDialect = MySqlDialect {};

/// The dialect for parsing one statement.
#[derive(Debug)]
pub(super) struct BoundedDialect {
    /// How often the parser has begun to read an operand.
    attempts: Cell<usize>,
    pub attempts_max: usize,
}

impl BoundedDialect {
    pub(super) fn new(tokens: usize) -> Self {
        Self {
            attempts: Cell::new(0),
            attempts_max: 10_000 + 4 * tokens,
        }
    }

    /// True if the parser was stopped. It may have hidden the error by choosing another interpretation.
    pub(super) fn is_exhausted(&self) -> bool {
        self.attempts.get() > self.attempts_max
    }
}

macro_rules! forward {
    ($($method:ident)+) => {
        $(fn $method(&self) -> bool {
            MYSQL.$method()
        })+
    };
}

impl Dialect for BoundedDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<MySqlDialect>()
    }

    fn parse_prefix(&self, _: &mut Parser) -> Option<Result<Expr, ParserError>> {
        self.attempts.set(self.attempts.get() + 1);
        if self.is_exhausted() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        None
    }

    fn parse_infix(
        &self,
        parser: &mut Parser,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if parser.peek_keyword(Keyword::DIV) {
            // The left operand is copied, and may be everything so far.
            budget::spend(16 * parser.index());
        }
        MYSQL.parse_infix(parser, left, precedence)
    }

    fn parse_statement(&self, parser: &mut Parser) -> Option<Result<Statement, ParserError>> {
        MYSQL.parse_statement(parser)
    }

    fn is_table_factor_alias(&self, explicit: bool, word: &Keyword, parser: &mut Parser) -> bool {
        MYSQL.is_table_factor_alias(explicit, word, parser)
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        MYSQL.identifier_quote_style(identifier)
    }

    fn is_identifier_start(&self, character: char) -> bool {
        MYSQL.is_identifier_start(character)
    }

    fn is_identifier_part(&self, character: char) -> bool {
        MYSQL.is_identifier_part(character)
    }

    fn is_delimited_identifier_start(&self, character: char) -> bool {
        MYSQL.is_delimited_identifier_start(character)
    }

    forward! {
        supports_string_literal_backslash_escape
        supports_string_literal_concatenation
        ignores_wildcard_escapes
        supports_numeric_prefix
        supports_bitwise_shift_operators
        supports_multiline_comment_hints
        require_interval_qualifier
        supports_limit_comma
        supports_create_table_select
        supports_insert_set
        supports_user_host_grantee
        supports_table_hints
        requires_single_line_comment_whitespace
        supports_match_against
        supports_select_modifiers
        supports_set_names
        supports_comma_separated_set_assignments
        supports_update_order_by
        supports_data_type_signed_suffix
        supports_cross_join_constraint
        supports_double_ampersand_operator
        supports_binary_kw_as_cast
        supports_comment_optimizer_hint
        supports_constraint_keyword_without_name
        supports_key_column_option
        supports_group_by_with_modifier
        supports_left_associative_joins_without_parens
    }
}
