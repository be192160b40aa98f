//! Keeps collations identical on all shards. Without a COLLATE clause each server picks a default by its
//! settings and version, so shards could compare the rows of one table differently.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use catalog::ShardId;
use errors::DdlError;
use futures_util::future::try_join_all;
use shard::ShardError;
use sql::Lexed;
use sql::cursor::Cursor;

/// Refuses a statement that names a character set whose default collation differs between the shards.
pub(super) async fn check_charsets(
    cx: &DdlContext<'_>,
    statement: &str,
    shards: &[ShardId],
) -> DdlResult {
    let text = statement.as_bytes();
    let mode = cx.requester.mode;
    let lexed = Lexed::new(text, mode, cx.flavor()).unwrap_or_default();
    let charsets = charsets_without_collation(Cursor::new(text, &lexed.tokens, mode));
    if charsets.is_empty() || shards.len() < 2 {
        return Ok(());
    }
    let query_shard = async |shard: &ShardId| {
        let mut conn = cx.connect_privileged(*shard).await?;
        // The session may have overridden the default collations.
        conn.use_session(&cx.requester.plain_settings, None).await?;
        let mut collations = Vec::new();
        for charset in &charsets {
            collations.push(conn.collation_of(charset).await?);
        }
        Ok::<_, ShardError>(collations)
    };
    let queries = try_join_all(shards.iter().map(query_shard));
    let results = cx.interruptible(queries).await??;
    for (n, charset) in charsets.iter().enumerate() {
        let mut defaults = results.iter().filter_map(|of| of.get(n)?.clone());
        if let Some(one) = defaults.next()
            && let Some(other) = defaults.find(|c| *c != one)
        {
            let charset = charset.clone();
            return Err(DdlError::CollationDiffers {
                charset,
                one,
                other,
            }
            .into());
        }
    }
    Ok(())
}

/// Returns the distinct character sets that are not directly followed by COLLATE.
fn charsets_without_collation(mut cursor: Cursor<'_>) -> Vec<String> {
    let mut found = Vec::new();
    while !cursor.at_end() {
        if !(cursor.eat("CHARSET")
            || cursor.eat_all(&["CHARACTER", "SET"])
            || cursor.eat_all(&["CHAR", "SET"]))
        {
            cursor.next();
            continue;
        }
        cursor.eat_op(sql::Op::Eq);
        let name = cursor.name_or_string();
        cursor.eat("DEFAULT");
        found.extend(name.filter(|n| !cursor.is_word("COLLATE") && !found.contains(n)));
    }
    found
}
