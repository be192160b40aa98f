//! Definers of views, routines, triggers and events. Each object gets a definer account with exactly the
//! privileges of the user who creates it, so the server checks its body on every execution.
//!
//! The server evaluates parts of a view's query and of an event's schedule at creation, including function
//! calls, so those are created by an account with the user's own privileges. With the binlog enabled, only
//! the management account may create functions and triggers. It therefore stores those and procedures, but
//! they never run with its privileges.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::ShardId;
use errors::AvailabilityError;
use errors::number::{
    ER_COLUMNACCESS_DENIED_ERROR, ER_DBACCESS_DENIED_ERROR, ER_PROCACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR, ER_VIEW_INVALID,
};
use router::parse::tokens::is_word;
use router::plan::ddl::text::SchemaObject;
use shard::account::{Definer, ManagementConn};
use sql::ObjectName;
use sql::cursor::Cursor;
use sql::splice::Splices;
use sql::{Op, TokenKind};

/// Server error codes for a missing privilege.
const ACCESS_DENIED_CODES: [u16; 5] = [
    ER_DBACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
    ER_COLUMNACCESS_DENIED_ERROR,
    ER_VIEW_INVALID,
    ER_PROCACCESS_DENIED_ERROR,
];
/// The kinds of objects that have a definer.
const KINDS_WITH_DEFINER: [&str; 7] = [
    "VIEW",
    "PROCEDURE",
    "FUNCTION",
    "AGGREGATE",
    "TRIGGER",
    "EVENT",
    "PACKAGE",
];

/// The kinds of objects of which the server evaluates nothing at creation.
const STORED_ONLY_KINDS: [&str; 5] = ["PROCEDURE", "FUNCTION", "AGGREGATE", "TRIGGER", "PACKAGE"];

/// The position of the DEFINER clause in a CREATE or ALTER statement.
enum DefinerClause {
    /// The byte range of the clause's value, and the user it names (`None` for the current user).
    Named(std::ops::Range<usize>, Option<String>),
    /// There is no clause; one can be inserted at this byte offset.
    Absent(usize),
}

impl DdlExecutor<'_> {
    /// Returns the definer account and the statement rewritten to name it; `None` if the statement sets no
    /// definer.
    pub(crate) fn with_definer(
        &self,
        run: Run<'_>,
    ) -> Result<Option<(Definer, Vec<u8>)>, ExecError> {
        let mut cursor = run.cursor(self.client);
        let Some(clause) = find_definer_clause(&mut cursor) else {
            return Ok(None);
        };
        let mut splices = Splices::default();
        let definer = match clause {
            DefinerClause::Named(range, named) => {
                let definer = match named {
                    Some(named) => self.client.definer_named(&self.worker, &named)?,
                    None => self.client.definer(),
                };
                splices.replace(range, definer.to_string());
                definer
            }
            DefinerClause::Absent(at) => {
                let definer = self.client.definer();
                splices.replace(at..at, format!(" DEFINER = {definer} "));
                definer
            }
        };
        add_session_scopes(run, &mut splices);
        Ok(Some((definer, splices.apply(run.text))))
    }

    /// Returns true if the server only stores the object that this statement defines.
    pub(crate) fn is_only_stored(&self, run: Run<'_>) -> bool {
        let mut c = run.cursor(self.client);
        if find_definer_clause(&mut c).is_none() {
            return false;
        }
        if c.eat_all(&["SQL", "SECURITY"]) {
            c.next();
        }
        STORED_ONLY_KINDS.iter().any(|kind| c.is_word(kind))
    }

    /// Returns a regenerated DROP TRIGGER; `None` for other statements. With the binlog enabled only the
    /// management account may drop triggers, so the SQL must name exactly the trigger for which privileges
    /// were checked.
    pub(crate) fn drop_trigger_sql(
        &self,
        name: &ObjectName,
        run: Run<'_>,
    ) -> Result<Option<String>, ExecError> {
        let mut c = run.cursor(self.client);
        if !c.eat_all(&["DROP", "TRIGGER"]) {
            return Ok(None);
        }
        let name = self.full_name(name)?.quoted();
        Ok(Some(if c.eat_all(&["IF", "EXISTS"]) {
            SchemaObject::Trigger.drop_if_exists(&name)
        } else {
            SchemaObject::Trigger.drop_existing(&name)
        }))
    }

    /// Creates the definer's account on a shard if it is missing, with the privileges from the catalog.
    pub(crate) async fn ensure_definer(
        &self,
        definer: &Definer,
        shard: ShardId,
    ) -> Result<(), ExecError> {
        let Some(manager) = self.management_login(shard) else {
            return Ok(());
        };
        let mut m = ManagementConn::connect(&manager).await?;
        if m.definers().await?.contains(definer) {
            return Ok(());
        }
        if !m.lock_definers().await? {
            let shard = self.worker.catalog().shard_name(shard).to_string();
            let why = "definer accounts are being updated; retry the statement".to_string();
            return Err(AvailabilityError::Unreachable { shard, why }.into());
        }
        let catalog = self.worker.catalog();
        let privileges = definer.privileges(&catalog, catalog.databases.keys());
        Ok(m.put_definer(definer, &privileges).await?)
    }

    /// Prepares a view's query on a shard to check it against the user's own privileges, as a server does for
    /// CREATE VIEW.
    pub(crate) async fn check_view_privileges(
        &self,
        query: usize,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let text = query_of_view(query, run);
        let pool = self.worker.pool(shard)?;
        let settings = &self.client.settings.plain;
        let database = self.client.database.on_servers();
        let mut lease = pool.lease(self.client.class, settings, database).await?;
        let conn = lease.conn()?;
        conn.plan_session(settings, database);
        match conn.prepare(text).await? {
            Ok(prepared) => {
                conn.queue_close(prepared.id);
                conn.flush().await?;
                Ok(())
            }
            Err(err) if ACCESS_DENIED_CODES.contains(&err.code) => Err(ExecError::Server(err)),
            // CREATE VIEW itself will report any other error.
            Err(_) => Ok(()),
        }
    }
}

/// Rewrites `SET @@x = 1` to the equivalent `SET @@session.x = 1`. MariaDB does not report the first form as
/// a session state change, so the value would leak to the connection's next session.
fn add_session_scopes(run: Run<'_>, splices: &mut Splices) {
    let mut in_set = false;
    let mut depth = 0usize;
    for (i, t) in run.lexed.tokens.iter().enumerate() {
        let before = i.checked_sub(1).and_then(|i| run.lexed.tokens.get(i));
        match t.kind {
            TokenKind::Op(Op::Semicolon) => in_set = false,
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) => depth = depth.saturating_sub(1),
            TokenKind::Word if is_word(run.text, *t, b"SET") => {
                in_set = true;
                depth = 0;
            }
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

/// Returns the query of a CREATE VIEW, from token `query` on, without WITH CHECK OPTION.
pub(crate) fn query_of_view(query: usize, run: Run<'_>) -> &[u8] {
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

/// Finds the DEFINER clause in `CREATE [OR REPLACE] [ALGORITHM = x] [DEFINER = user] [SQL SECURITY x] kind`,
/// and advances the cursor past it.
fn find_definer_clause(cursor: &mut Cursor<'_>) -> Option<DefinerClause> {
    let whole = *cursor;
    cursor.eat_one(&["CREATE", "ALTER"])?;
    let altered = whole.is_word("ALTER");
    cursor.eat_all(&["OR", "REPLACE"]);
    if cursor.eat("ALGORITHM") {
        cursor.eat_op(Op::Eq);
        cursor.next();
    }
    let at = cursor.end_of_last();
    if !cursor.eat("DEFINER") {
        if cursor.eat_all(&["SQL", "SECURITY"]) {
            cursor.next();
        }
        let defined = KINDS_WITH_DEFINER.iter().any(|kind| cursor.is_word(kind));
        // ALTER PROCEDURE and ALTER FUNCTION do not change the definer.
        let keeps = altered && !(cursor.is_word("VIEW") || cursor.is_word("EVENT"));
        return (defined && !keeps).then_some(DefinerClause::Absent(at));
    }
    cursor.eat_op(Op::Eq);
    let start = cursor.position();
    let own = cursor.is_word("CURRENT_USER") || cursor.is_word("CURRENT_ROLE");
    let name = cursor.name_or_string()?;
    if own && cursor.is_op(Op::LParen) {
        cursor.skip_group();
    } else if cursor.peek().is_some_and(|t| t.kind == TokenKind::UserVar) {
        cursor.next();
    }
    Some(DefinerClause::Named(
        start..cursor.end_of_last(),
        (!own).then_some(name),
    ))
}
