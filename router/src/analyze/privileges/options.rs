//! Table options and function kinds that access files or other servers, and so require a superuser.

use super::{FILES, PrivilegeCollector};
use crate::analyze::context::PlanContext;
use crate::parse::tokens::is_any_word_at;
use sql::cursor::Cursor;
use sql::lexer::{Op, Token, TokenKind};

const ENGINES: &str = "a storage engine that accesses files or other servers";
const OTHER_SERVERS: &str = "connections to other servers, or libraries on a shard's host";

/// Storage engines whose tables are user-specified files or tables on other servers.
const EXTERNAL_ENGINES: [&str; 6] = [
    "FEDERATED",
    "FEDERATEDX",
    "CONNECT",
    "SPIDER",
    "S3",
    "SPHINX",
];

impl PrivilegeCollector<'_> {
    /// Requires a superuser for table options that access files or other servers.
    pub(super) fn table_options(&mut self) {
        let is = |i: usize, words: &[&str]| is_any_word_at(self.text, self.tokens, i, words);
        let value = |i: usize| {
            let after = |n| self.tokens.get(i + n).copied();
            let equals = after(1).is_some_and(|t| t.kind == TokenKind::Op(Op::Eq));
            after(if equals { 2 } else { 1 })
        };
        let mut needed = None;
        for i in 0..self.tokens.len() {
            if is(i, &["DATA", "INDEX"]) && is(i + 1, &["DIRECTORY"]) {
                needed = Some(FILES);
            } else if is(i, &["ENGINE", "TYPE"])
                && value(i).is_some_and(|v| is_external_engine(self.text, self.ctx, v))
            {
                needed = Some(ENGINES);
            } else if is(i, &["CONNECTION"]) && value(i).is_some_and(|v| v.kind == TokenKind::Str)
                || is(i, &["SONAME"])
                || is(i, &["SERVER"]) && (i == 1 || i == 3 && is(1, &["OR"]))
            {
                needed = Some(OTHER_SERVERS);
            }
        }
        if let Some(what) = needed {
            self.server(what);
        }
    }
}

/// True if the token, quoted or not, names one of `EXTERNAL_ENGINES`.
fn is_external_engine(text: &[u8], ctx: PlanContext<'_>, engine: Token) -> bool {
    let mut c = Cursor::new(text, std::slice::from_ref(&engine), ctx.mode);
    let name = c.name_or_string();
    name.is_some_and(|n| EXTERNAL_ENGINES.iter().any(|e| n.eq_ignore_ascii_case(e)))
}
