//! Definitions that run later: views, routines, triggers, events. Each gets a definer with exactly the rights
//! of the user who makes it, so that whatever it holds is judged by the server again whenever it runs.
//!
//! A server evaluates parts of a view's query and of an event's schedule while it is made, functions among
//! them: an account with the user's own rights makes those. Where there is a binary log, only the management
//! account may make a function or a trigger, so it stores those and procedures; they never run with its
//! rights.

use super::Change;
use crate::exec::Run;
use crate::session::Stop;
use catalog::ShardId;
use errors::AvailabilityError;
use router::plan::ddl::text::SchemaObject;
use router::traits::is_word;
use shard::account::{Definer, Manager};
use sql::ObjectName;
use sql::cursor::Cursor;
use sql::splice::Splices;
use sql::{Op, TokenKind};

/// Errors of a server that say that a right is missing.
const DENIALS: [u16; 5] = [1044, 1142, 1143, 1356, 1370];
/// Kinds of objects that have a definer.
const DEFINED: [&str; 7] = [
    "VIEW",
    "PROCEDURE",
    "FUNCTION",
    "AGGREGATE",
    "TRIGGER",
    "EVENT",
    "PACKAGE",
];

/// Those of which nothing is evaluated before they run.
const STORED: [&str; 5] = ["PROCEDURE", "FUNCTION", "AGGREGATE", "TRIGGER", "PACKAGE"];

/// Where a definer stands in a CREATE or ALTER, or would.
enum Place {
    /// There: bytes, and the user that it names; `None` for the session's own.
    Named(std::ops::Range<usize>, Option<String>),
    /// It would stand at this byte.
    Free(usize),
}

impl Change<'_> {
    /// The definer of a definition, and its text with it; `None` if it has none: it runs nothing later.
    pub(super) fn with_definer(&self, run: Run<'_>) -> Result<Option<(Definer, Vec<u8>)>, Stop> {
        let mut cursor = Cursor::new(run.text, &run.lexed.tokens, self.client.settings.mode);
        let Some(place) = place(&mut cursor) else {
            return Ok(None);
        };
        let mut splices = Splices::default();
        let definer = match place {
            Place::Named(range, named) => {
                let definer = match named {
                    Some(named) => self.client.definer_named(&self.worker, &named)?,
                    None => self.client.definer(),
                };
                splices.replace(range, definer.to_string());
                definer
            }
            Place::Free(at) => {
                let definer = self.client.definer();
                splices.replace(at..at, format!(" DEFINER = {definer} "));
                definer
            }
        };
        name_scopes(run, &mut splices);
        Ok(Some((definer, splices.apply(run.text))))
    }

    /// True if a server does no more than store what this statement defines.
    pub(super) fn is_only_stored(&self, run: Run<'_>) -> bool {
        let mut c = Cursor::new(run.text, &run.lexed.tokens, self.client.settings.mode);
        if place(&mut c).is_none() {
            return false;
        }
        if c.eat_all(&["SQL", "SECURITY"]) {
            c.next();
        }
        STORED.iter().any(|kind| c.is_word(kind))
    }

    /// DROP TRIGGER as text of our own: with a binary log a server lets only the management account do that,
    /// and it must not reach another trigger than the one that rights were checked for.
    pub(super) fn drops_trigger(
        &self,
        name: &ObjectName,
        run: Run<'_>,
    ) -> Result<Option<String>, Stop> {
        let mut c = Cursor::new(run.text, &run.lexed.tokens, self.client.settings.mode);
        if !c.eat_all(&["DROP", "TRIGGER"]) {
            return Ok(None);
        }
        let name = self.full_name(name)?.quoted();
        Ok(Some(match c.eat_all(&["IF", "EXISTS"]) {
            true => SchemaObject::Trigger.drop_if_exists(&name),
            false => SchemaObject::Trigger.drop_existing(&name),
        }))
    }

    /// Makes the account of a definer on a shard, unless it has one; its rights follow the catalog's.
    pub(super) async fn let_define(&self, definer: &Definer, shard: ShardId) -> Result<(), Stop> {
        let Some(manager) = self.manager_of(shard) else {
            return Ok(());
        };
        let mut m = Manager::connect(&manager).await?;
        if m.definers().await?.contains(definer) {
            return Ok(());
        }
        if !m.lock_definers().await? {
            let shard = self.worker.catalog().shard_name(shard).to_string();
            let why = "accounts of definers are being changed; try again".to_string();
            return Err(AvailabilityError::Unreachable { shard, why }.into());
        }
        let catalog = self.worker.catalog();
        let rights = definer.rights(&catalog, catalog.databases.keys());
        Ok(m.put_definer(definer, &rights).await?)
    }

    /// Lets a shard judge the query of a view by the user's own rights, as a server does when one is made.
    pub(super) async fn may_read(
        &self,
        query: usize,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let text = query_of_view(query, run);
        let pool = self.worker.pool(shard)?;
        let (settings, database) = (
            &self.client.settings.plain,
            self.client.database.on_servers(),
        );
        let mut lease = pool.lease(self.client.class, settings, database).await?;
        let conn = lease.conn()?;
        conn.plan_session(settings, database);
        match conn.prepare(text).await? {
            Ok(prepared) => {
                conn.queue_close(prepared.id);
                conn.flush().await?;
                Ok(())
            }
            Err(err) if DENIALS.contains(&err.code) => Err(Stop::Server(err)),
            // What else is wrong with it, CREATE VIEW says.
            Err(_) => Ok(()),
        }
    }
}

/// `SET @@x = 1` becomes `SET @@session.x = 1`, which means the same: of the first, MariaDB does not tell
/// that it changed the session, and the next one on the connection would have it.
fn name_scopes(run: Run<'_>, splices: &mut Splices) {
    let (mut in_set, mut depth) = (false, 0usize);
    for (i, t) in run.lexed.tokens.iter().enumerate() {
        let before = i.checked_sub(1).and_then(|i| run.lexed.tokens.get(i));
        match t.kind {
            TokenKind::Op(Op::Semicolon) => in_set = false,
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth = depth.saturating_sub(1),
            TokenKind::Word if is_word(run.text, *t, b"SET") => (in_set, depth) = (true, 0),
            TokenKind::SysVar if in_set && depth == 0 => {
                let is_target = before.is_some_and(|b| {
                    b.kind == TokenKind::Op(Op::Comma) || is_word(run.text, *b, b"SET")
                });
                let has_scope = run.text[t.range()].contains(&b'.');
                if is_target && !has_scope {
                    let at = t.start as usize + "@@".len();
                    splices.replace(at..at, "session.".to_string());
                }
            }
            _ => {}
        }
    }
}

/// The query of a CREATE VIEW whose first token is this one, without WITH CHECK OPTION.
pub(super) fn query_of_view(query: usize, run: Run<'_>) -> &[u8] {
    let tokens = &run.lexed.tokens;
    let end = |t: &sql::Token| t.kind != TokenKind::Op(Op::Semicolon);
    let last = tokens.iter().rposition(end).map_or(0, |n| n + 1);
    let option = (query..last).rev().take(4).find(|i| {
        is_word(run.text, tokens[*i], b"WITH")
            && (last.saturating_sub(1)..last).any(|l| is_word(run.text, tokens[l], b"OPTION"))
    });
    let first = tokens.get(query);
    let last = tokens.get(option.unwrap_or(last).saturating_sub(1));
    match (first, last) {
        (Some(first), Some(last)) if first.start < last.end => {
            &run.text[first.start as usize..last.range().end]
        }
        _ => &[],
    }
}

/// Finds the definer's place in `CREATE [OR REPLACE] [ALGORITHM = x] [DEFINER = user] [SQL SECURITY x] kind`.
/// The cursor stands behind it then.
fn place(c: &mut Cursor<'_>) -> Option<Place> {
    let whole = *c;
    c.eat_one(&["CREATE", "ALTER"])?;
    let altered = whole.is_word("ALTER");
    c.eat_all(&["OR", "REPLACE"]);
    if c.eat("ALGORITHM") {
        c.eat_op(Op::Eq);
        c.next();
    }
    let at = c.end_of_last();
    if !c.eat("DEFINER") {
        if c.eat_all(&["SQL", "SECURITY"]) {
            c.next();
        }
        let defined = DEFINED.iter().any(|kind| c.is_word(kind));
        // ALTER PROCEDURE and ALTER FUNCTION leave the definer as it is.
        let keeps = altered && !(c.is_word("VIEW") || c.is_word("EVENT"));
        return (defined && !keeps).then_some(Place::Free(at));
    }
    c.eat_op(Op::Eq);
    let start = c.position();
    let own = c.is_word("CURRENT_USER") || c.is_word("CURRENT_ROLE");
    let name = c.name_or_string()?;
    if own && c.is_op(Op::LParen) {
        c.skip_group();
    } else if c.peek().is_some_and(|t| t.kind == TokenKind::UserVar) {
        c.next();
    }
    Some(Place::Named(start..c.end_of_last(), (!own).then_some(name)))
}
