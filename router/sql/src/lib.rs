//! SQL text as MySQL and MariaDB read it: tokens, digests, statement kinds, clauses of our own.
//!
//! Layer 0, pure. One tokenizer serves everything: the digest, our own parsers (transactions, SET,
//! DDL, INSERT) and, through [`parse`], the sqlparser crate, which gets our tokens instead of making
//! its own. A statement is never printed from a tree: what must change is spliced into its text.

pub mod account;
pub mod counted;
pub mod cursor;
pub mod ddl;
pub mod diagnostics;
pub mod digest;
pub mod hint;
pub mod ident;
pub mod insert;
pub mod json_document;
pub mod kill;
pub mod lexer;
pub mod literal;
pub mod load;
pub mod lock;
pub mod mode;
pub mod name_case;
pub mod outline;
pub mod parameters;
pub mod parse;
pub mod resolve;
pub mod set;
pub mod shard_by;
pub mod show;
pub mod splice;
pub mod split;
pub mod statement;
pub mod transaction;
pub mod user_variable;

pub use ident::ObjectName;
pub use lexer::{LexError, Lexed, Op, Token, TokenKind};
pub use mode::{BeyondAscii, Flavor, LexMode};
pub use outline::{Outline, TokenRange};
pub use statement::{Statement, classify};
