//! What a statement's text may not ask a shard: the session's values take the places of FOUND_ROWS() and the
//! like, and the clients' triggers that of all triggers.

use crate::session::client_state::ClientState;
use sql::ident::{quote_name, quote_string};
use sql::lexer::{Op, Token, TokenKind};
use sql::outline::Outline;
use sql::splice::{Splices, excerpt};

/// Longest name that a server gives a column of an answer, and one of a derived table.
const ALIAS_BYTES_MAX: usize = 255;
const COLUMN_NAME_BYTES_MAX: usize = 64;
/// A number that is a BIGINT by its length.
const BIG: u64 = 1_000_000_000_000;

/// The text with what the session may see in its place.
pub(crate) fn replace(client: &ClientState, text: &[u8], tokens: &[Token]) -> Vec<u8> {
    let mut splices = Splices::default();
    for (range, with) in router::own_triggers::replaced(client.database.name(), text, tokens) {
        splices.replace(range, with);
    }
    let of_server = router::lock_holder::compared_ids(text, tokens).unwrap_or_default();
    let mut replaced = Vec::new();
    for (i, t) in tokens.iter().enumerate() {
        let called = |n: usize, op| {
            tokens
                .get(i + n)
                .is_some_and(|t| t.kind == TokenKind::Op(op))
        };
        let is_call = called(1, Op::LParen) && called(2, Op::RParen);
        if is_call && router::names::has_column_list(text, tokens, i)
            || of_server.contains(&(i as u32))
        {
            continue;
        }
        let Some(value) = value_of(client, &text[t.range()], t.kind, is_call) else {
            continue;
        };
        let last = if is_call { i + 2 } else { i };
        let range = t.start as usize..tokens[last].end as usize;
        splices.replace(range, value);
        replaced.push(i as u32);
    }
    keep_names(text, tokens, &replaced, &mut splices);
    splices.apply(text)
}

/// Columns keep the names that they would have had, although these tokens (ascending) are replaced.
fn keep_names(text: &[u8], tokens: &[Token], replaced: &[u32], splices: &mut Splices) {
    let outline = Outline::new(text, tokens).filter(|_| !replaced.is_empty());
    for (item, is_outermost) in outline.iter().flat_map(Outline::unnamed_items) {
        let first = replaced.get(replaced.partition_point(|at| *at < item.start));
        let place = item.bytes(tokens);
        let max = if is_outermost {
            ALIAS_BYTES_MAX
        } else {
            COLUMN_NAME_BYTES_MAX
        };
        if first.is_none_or(|at| *at >= item.end) || place.len() > max {
            continue;
        }
        let name = excerpt(text, tokens, item);
        // A name has no NUL, and no character of four bytes.
        let is_name = |n: &&str| n.chars().all(|c| c != '\0' && c.len_utf8() < 4);
        if let Some(name) = std::str::from_utf8(&name).ok().filter(is_name) {
            splices.replace(place.end..place.end, format!(" AS {} ", quote_name(name)));
        }
    }
}

/// A number that may be NULL, as the variable's type is.
fn count(n: usize) -> String {
    format!("NULLIF(CAST(COALESCE({n}, {BIG}) AS UNSIGNED), NULL)")
}

/// What a shard reports to the proxy is the proxy's: a client has what it set, or the server's default.
fn tracking(client: &ClientState, whole: &str, variable: &str) -> Option<String> {
    if whole.contains("GLOBAL.") {
        return None;
    }
    let variable = variable.to_ascii_lowercase();
    let set = client.settings.all.get(&variable).map(str::to_string);
    Some(set.unwrap_or_else(|| format!("@@global.{variable}")))
}

/// Variables that no server knows.
fn own_variable(client: &ClientState, name: &str) -> Option<String> {
    let chosen = &client.transactions;
    match name {
        "SHARDWRIGHT_TRANSACTION_MODE" => {
            let mode = chosen.mode.unwrap_or(client.default_mode);
            Some(format!("'{}'", mode.name()))
        }
        "SHARDWRIGHT_CONSISTENT_READ" => Some(u8::from(chosen.consistent_read).to_string()),
        "SHARDWRIGHT_GID" => Some(match chosen.last_gid {
            Some(gid) => format!("'{gid}'"),
            None => "NULL".to_string(),
        }),
        _ => None,
    }
}

fn value_of(client: &ClientState, word: &[u8], kind: TokenKind, is_call: bool) -> Option<String> {
    let name = String::from_utf8_lossy(word).to_ascii_uppercase();
    let last = &client.last;
    if kind == TokenKind::SysVar {
        let variable = name.rsplit(['.', '@']).next().unwrap_or_default();
        return match variable {
            own if own.starts_with("SESSION_TRACK_") => tracking(client, &name, own),
            own if own.starts_with("SHARDWRIGHT_") => own_variable(client, own),
            "WARNING_COUNT" => Some(count(last.diagnostics.count())),
            "ERROR_COUNT" => Some(count(last.diagnostics.errors())),
            "PSEUDO_THREAD_ID" => Some(client.info.id.to_string()),
            "IN_TRANSACTION" => Some(u8::from(client.info.in_transaction()).to_string()),
            _ => None,
        };
    }
    if kind != TokenKind::Word {
        return None;
    }
    let host = client.info.host.rsplit_once(':').map_or("%", |(h, _)| h);
    let user = &client.user.name;
    let quote = |s: String| quote_string(&s, client.settings.mode.no_backslash_escapes);
    match name.as_str() {
        "CURRENT_USER" => Some(quote(format!("{user}@%"))),
        _ if !is_call => None,
        // Written so that the values keep the functions' types: BIGINT, and INT UNSIGNED.
        "FOUND_ROWS" => Some(format!("COALESCE({}, {BIG})", last.found_rows)),
        "ROW_COUNT" => Some(format!("COALESCE({}, {BIG})", last.row_count)),
        "CONNECTION_ID" => Some(format!("CAST({} AS UNSIGNED)", client.info.id)),
        "DATABASE" | "SCHEMA" => client.database.unlike_servers().map(|d| quote(d.into())),
        "USER" | "SESSION_USER" | "SYSTEM_USER" => Some(quote(format!("{user}@{host}"))),
        _ => None,
    }
}
