//! Decides which statements may run. Whatever is not known to be harmless is only planned.

use router::parse::functions::{self, Effects, NameQuoting};
use sql::ident::is_one_of;
use sql::set::{Assignment, Set, SetTarget};
use sql::transaction::Transaction;
use sql::{Flavor, LexMode, Lexed, Op, Statement, Token, TokenKind};

/// Keywords that can precede a parenthesis without calling a stored function.
const SYNTAX_WORDS: &str = "AGAINST ALL AND ANY AS BETWEEN BINARY BY CASE CAST CHAR COLUMNS CONVERT DATETIME \
    DECIMAL DISTINCT DIV ELSE EXCEPT EXISTS FROM HAVING IN INDEX INTERSECT INTERVAL JOIN JSON_TABLE KEY \
    LATERAL LIKE MATCH NOT ON OR OVER PARTITION REGEXP ROW SELECT SOME THEN UNION USING VALUES VARCHAR WHEN \
    WHERE XOR";
/// The session variables that a read-only replay sets, besides character sets and collations.
const READ_SETTINGS: &[&str] = &[
    "default_week_format",
    "div_precision_increment",
    "cte_max_recursion_depth",
    "group_concat_max_len",
    "lc_time_names",
    "sql_auto_is_null",
    "sql_mode",
    "sql_select_limit",
    "time_zone",
];

/// What happens to statements that may write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WritePolicy {
    /// They are only planned, and all sessions are read-only.
    PlanOnly,
    /// They run, because both sides are copies.
    Run,
}

/// What the replay does with a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplayAction {
    /// Runs it, if necessary twice.
    Read,
    /// Runs it once.
    Write,
    /// Runs it, and again on each new connection of the session.
    Set,
    /// Asks the proxy for its plan.
    Plan,
    /// Counts it as unchecked, because it cannot be sent safely.
    Skip,
    /// Nothing, because other entries of the log have its effect.
    Ignore,
}

/// How a connection tokenizes statements.
#[derive(Clone, Copy)]
pub(super) struct SessionSyntax {
    pub mode: LexMode,
    pub flavor: Flavor,
}

impl SessionSyntax {
    pub(super) fn lex(self, text: &[u8]) -> Option<TokenizedSql<'_>> {
        let lexed = Lexed::new(text, self.mode, self.flavor).ok()?;
        Some(TokenizedSql {
            text,
            lexed,
            syntax: self,
        })
    }
}

/// A statement and its tokens.
pub(super) struct TokenizedSql<'a> {
    pub text: &'a [u8],
    pub lexed: Lexed,
    syntax: SessionSyntax,
}

impl TokenizedSql<'_> {
    pub(super) fn action(&self, policy: WritePolicy) -> ReplayAction {
        let write = match policy {
            WritePolicy::Run => ReplayAction::Write,
            WritePolicy::PlanOnly => ReplayAction::Plan,
        };
        let effects = self.effects();
        let reaches_outside =
            effects.lock || effects.waits || self.has_word(&["OUTFILE", "DUMPFILE"]);
        let may_write = effects.counter
            || self.has_word(&["UPDATE", "LOCK", "NEXTVAL", "PROCEDURE"])
            || self.has_phrase("FOR", "SHARE")
            || self.has_phrase("NEXT", "VALUE")
            || self.calls_unknown_function();
        match sql::classify(self.text, &self.lexed, self.syntax.mode) {
            Statement::Empty => ReplayAction::Ignore,
            _ if self.starts_with(&["PREPARE", "EXECUTE", "DEALLOCATE"]) => ReplayAction::Ignore,
            // Another statement could follow the body of a stored program.
            _ if self.has_kind(TokenKind::Op(Op::Semicolon)) => ReplayAction::Skip,
            _ if reaches_outside => ReplayAction::Plan,
            Statement::Query | Statement::Show(_) if may_write => write,
            Statement::Query | Statement::Show(_) | Statement::Use(_) => ReplayAction::Read,
            Statement::Set(Set::Session(_)) if may_write => write,
            Statement::Set(Set::Session(list))
                if policy == WritePolicy::Run || list.iter().all(affects_only_reads) =>
            {
                ReplayAction::Set
            }
            // A prepared transaction would outlive the replay.
            Statement::Transaction(Transaction::Xa) => ReplayAction::Plan,
            Statement::Insert(_)
            | Statement::Update
            | Statement::Delete
            | Statement::Call
            | Statement::Do
            | Statement::Ddl(_)
            | Statement::Transaction(_) => write,
            _ => ReplayAction::Plan,
        }
    }

    /// The effects of the built-in functions that the statement calls.
    pub(super) fn effects(&self) -> Effects {
        let effects = self
            .calls()
            .map(|at| functions::effects(self.name(self.lexed.tokens[at]), NameQuoting::Bare));
        effects.fold(Effects::default(), Effects::or)
    }

    pub(super) fn starts_with(&self, words: &[&str]) -> bool {
        self.lexed
            .tokens
            .first()
            .is_some_and(|token| self.is_word(*token, words))
    }

    pub(super) fn has_word(&self, words: &[&str]) -> bool {
        self.lexed
            .tokens
            .iter()
            .any(|token| self.is_word(*token, words))
    }

    /// True if one of `names` occurs, quoted or not.
    pub(super) fn has_name(&self, names: &[&str]) -> bool {
        self.lexed
            .tokens
            .iter()
            .any(|token| is_one_of(self.name(*token), names))
    }

    pub(super) fn has_kind(&self, kind: TokenKind) -> bool {
        self.lexed.tokens.iter().any(|token| token.kind == kind)
    }

    fn has_phrase(&self, first: &str, second: &str) -> bool {
        let mut pairs = self.lexed.tokens.windows(2);
        pairs.any(|pair| self.is_word(pair[0], &[first]) && self.is_word(pair[1], &[second]))
    }

    fn is_word(&self, token: Token, words: &[&str]) -> bool {
        token.kind == TokenKind::Word && is_one_of(self.name(token), words)
    }

    /// The text of an identifier without its quotes; empty for other tokens.
    fn name(&self, token: Token) -> &[u8] {
        match (token.kind, &self.text[token.range()]) {
            (TokenKind::Word, name) | (TokenKind::QuotedName, [_, name @ .., _]) => name,
            _ => &[],
        }
    }

    /// The indexes of the identifiers that precede a parenthesis.
    fn calls(&self) -> impl Iterator<Item = usize> {
        let pairs = self.lexed.tokens.windows(2).enumerate();
        pairs
            .filter(|(_, pair)| {
                pair[1].kind == TokenKind::Op(Op::LParen) && !self.name(pair[0]).is_empty()
            })
            .map(|(at, _)| at)
    }

    fn calls_unknown_function(&self) -> bool {
        let tokens = &self.lexed.tokens;
        self.calls().any(|at| {
            let name = String::from_utf8_lossy(self.name(tokens[at]));
            let is_qualified = at > 0 && tokens[at - 1].kind == TokenKind::Op(Op::Dot);
            let is_known = functions::find(&name, NameQuoting::Bare, self.syntax.flavor).is_some()
                || SYNTAX_WORDS
                    .split(' ')
                    .any(|word| word.eq_ignore_ascii_case(&name));
            is_qualified || tokens[at].kind == TokenKind::QuotedName || !is_known
        })
    }
}

fn affects_only_reads(assignment: &Assignment) -> bool {
    match &assignment.target {
        SetTarget::UserVariable(_) | SetTarget::Names { .. } | SetTarget::CharacterSet(_) => true,
        SetTarget::Session(name) => {
            name.starts_with("character_set_")
                || name.starts_with("collation_")
                || is_one_of(name, READ_SETTINGS)
        }
        SetTarget::Transaction { .. } => false,
    }
}
