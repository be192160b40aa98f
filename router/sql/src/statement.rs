//! Classifies a statement by its leading keywords.

use crate::account::AccountStatement;
use crate::cursor::Cursor;
use crate::ddl::{Ddl, expect_end};
use crate::diagnostics::GetDiagnostics;
use crate::insert::Insert;
use crate::kill::KillTarget;
use crate::load_data::Load;
use crate::parse::top_level;
use crate::resolve_transaction::Resolve;
use crate::set::Set;
use crate::shard_by::{ClauseError, RuleStatement, require};
use crate::show::Show;
use crate::transaction::Transaction;
use crate::{LexMode, Lexed, Op, Token};

/// A statement's kind, with the details that are available without a full parse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// An empty statement, or only comments.
    Empty,
    /// SELECT, WITH, VALUES, TABLE or a query in parentheses.
    Query,
    /// INSERT or REPLACE; `None` if its rows could not be parsed.
    Insert(Option<Box<Insert>>),
    /// UPDATE.
    Update,
    /// DELETE.
    Delete,
    /// Transaction control.
    Transaction(Transaction),
    /// SET.
    Set(Set),
    /// USE database.
    Use(String),
    /// SHOW and DESCRIBE.
    Show(Show),
    /// Account management: users and privileges.
    Account(Box<AccountStatement>),
    /// A DDL statement.
    Ddl(Box<Ddl>),
    /// CREATE / DROP SHARDING RULE.
    Rule(Box<RuleStatement>),
    /// A syntax error in a clause that the proxy parses itself.
    BadClause(ClauseError),
    /// KILL [CONNECTION | QUERY] id.
    Kill {
        /// KILL QUERY: kill only the running statement.
        query: bool,
        /// The connection; `None` for an unsupported form.
        target: Option<KillTarget>,
    },
    /// RESOLVE TRANSACTION.
    Resolve(Resolve),
    /// EXPLAIN SHARD statement: token index of the statement.
    ExplainShard(usize),
    /// EXPLAIN / DESCRIBE / ANALYZE of a statement: token index of the statement.
    Explain(usize),
    /// CALL.
    Call,
    /// PREPARE name FROM 'text' (the text if it is a literal).
    SqlPrepare(Option<String>),
    /// EXECUTE, DEALLOCATE PREPARE, DROP PREPARE.
    SqlExecute,
    /// EXECUTE IMMEDIATE 'text' (the text if it is a literal and nothing follows).
    ExecuteImmediate(Option<String>),
    /// GET DIAGNOSTICS; `None` if it requests items that sessions do not track.
    GetDiagnostics(Option<Box<GetDiagnostics>>),
    /// LOCK TABLES.
    LockTables,
    /// UNLOCK TABLES.
    UnlockTables,
    /// LOAD DATA or LOAD XML.
    Load(Load),
    /// DO expressions.
    Do,
    /// HANDLER.
    Handler,
    /// FLUSH of state that the shards keep current by themselves: tables, privileges, counters.
    Flush,
    /// FLUSH TABLES WITH READ LOCK.
    ReadLock,
    /// Administration of a single server: FLUSH, RESET, PURGE, CHANGE MASTER, INSTALL, SHUTDOWN, ...
    ServerAdmin(&'static str),
    /// Anything else.
    Other,
}

const ADMIN: [&str; 14] = [
    "FLUSH",
    "RESET",
    "PURGE",
    "CHANGE",
    "INSTALL",
    "UNINSTALL",
    "SHUTDOWN",
    "BINLOG",
    "STOP",
    "CACHE",
    "CLONE",
    "RESTART",
    "BACKUP",
    "START",
];

/// Classifies a tokenized statement.
pub fn classify(text: &[u8], lexed: &Lexed, mode: LexMode) -> Statement {
    let c = Cursor::new(text, &lexed.tokens, mode);
    if c.at_end() {
        return Statement::Empty;
    }
    if let Some(t) = crate::transaction::parse(c) {
        return Statement::Transaction(t);
    }
    if c.is_word("INSERT") || c.is_word("REPLACE") {
        return Statement::Insert(crate::insert::parse(c).map(Box::new));
    }
    for (word, kind) in [
        ("SELECT", Statement::Query),
        ("UPDATE", Statement::Update),
        ("DELETE", Statement::Delete),
        ("VALUES", Statement::Query),
        ("TABLE", Statement::Query),
        ("CALL", Statement::Call),
        ("DO", Statement::Do),
        ("HANDLER", Statement::Handler),
    ] {
        if c.is_word(word) {
            return kind;
        }
    }
    if c.is_word("WITH") {
        return classify_with(c);
    }
    if c.is_op(Op::LParen) {
        return Statement::Query;
    }
    if let Some(account) = crate::account::parse(c) {
        return Statement::Account(Box::new(account));
    }
    if c.is_word("SET") {
        return crate::set::parse(c).map_or(Statement::Other, Statement::Set);
    }
    if let Some(rule) = crate::shard_by::parse_statement(c) {
        return match rule {
            Ok(rule) => Statement::Rule(Box::new(rule)),
            Err(e) => Statement::BadClause(e),
        };
    }
    if let Some(resolve) = crate::resolve_transaction::parse(c) {
        return resolve.map_or_else(Statement::BadClause, Statement::Resolve);
    }
    if c.is_word("LOAD") {
        return crate::load_data::parse(c).map_or(Statement::ServerAdmin("LOAD"), Statement::Load);
    }
    if let Some(kind) = less_common(c) {
        return kind;
    }
    match crate::ddl::parse(c) {
        Some(Ok(ddl)) => return Statement::Ddl(Box::new(ddl)),
        Some(Err(e)) => return Statement::BadClause(e),
        None => {}
    }
    let mut at = c;
    if is_read_lock(c) {
        return Statement::ReadLock;
    }
    if is_harmless_flush(c) {
        return Statement::Flush;
    }
    at.eat_one(&ADMIN)
        .map_or(Statement::Other, Statement::ServerAdmin)
}

/// True for an UPDATE or DELETE that affects every row, having no top-level WHERE or LIMIT.
pub fn has_no_condition(text: &[u8], tokens: &[Token]) -> bool {
    let start = Cursor::new(text, tokens, LexMode::default());
    !top_level(tokens).any(|at| start.at(at).is_any(&["WHERE", "LIMIT"]))
}

fn is_read_lock(mut cursor: Cursor<'_>) -> bool {
    let is_flush = cursor.eat("FLUSH");
    cursor.eat_one(&["LOCAL", "NO_WRITE_TO_BINLOG"]);
    is_flush
        && cursor.eat_any(&["TABLES", "TABLE"])
        && cursor.eat_all(&["WITH", "READ", "LOCK"])
        && cursor.at_end()
}

/// True for a FLUSH that takes no locks, and that the cluster can skip.
fn is_harmless_flush(mut cursor: Cursor<'_>) -> bool {
    if !cursor.eat("FLUSH") {
        return false;
    }
    cursor.eat_one(&["LOCAL", "NO_WRITE_TO_BINLOG"]);
    if cursor.eat_any(&["TABLES", "TABLE"]) {
        return cursor.at_end() || cursor.list(Cursor::object_name).is_some() && cursor.at_end();
    }
    if cursor.eat_all(&["BINARY", "LOGS"]) {
        return cursor.at_end();
    }
    let kinds = ["PRIVILEGES", "STATUS", "HOSTS", "USER_RESOURCES"];
    while cursor.eat_any(&kinds) || cursor.eat_all(&["QUERY", "CACHE"]) {
        if !cursor.eat_op(Op::Comma) {
            return cursor.at_end();
        }
    }
    false
}

/// Classifies a statement that starts with WITH by the top-level verb after its CTEs.
fn classify_with(mut cursor: Cursor<'_>) -> Statement {
    cursor.skip_until(|c| c.is_any(&["UPDATE", "DELETE", "SELECT", "VALUES", "TABLE"]));
    match cursor.eat_one(&["UPDATE", "DELETE"]) {
        Some("UPDATE") => Statement::Update,
        Some(_) => Statement::Delete,
        None => Statement::Query,
    }
}

fn less_common(cursor: Cursor<'_>) -> Option<Statement> {
    let mut at = cursor;
    if at.eat("USE") {
        let Some(name) = at.name() else {
            return Some(Statement::Other);
        };
        return Some(expect_end(at, Statement::Use(name)).unwrap_or_else(Statement::BadClause));
    }
    if at.eat("KILL") {
        return Some(crate::kill::parse(at));
    }
    if at.eat_any(&["EXPLAIN", "DESCRIBE", "DESC"]) {
        let mut shard = at;
        shard.eat("ANALYZE");
        if shard.eat("SHARD") {
            return Some(Statement::ExplainShard(shard.index));
        }
        if let Some(Ok(show)) = crate::show::parse(cursor) {
            return Some(Statement::Show(show));
        }
        let statement = explained(at);
        if at.at(statement).is_word("FOR") {
            // FOR CONNECTION names a server connection, and sessions share those.
            return Some(Statement::ServerAdmin("EXPLAIN FOR CONNECTION"));
        }
        return Some(Statement::Explain(statement));
    }
    if at.is_word("ANALYZE") && !at.is_word_at(1, "TABLE") && !at.is_word_at(2, "TABLE") {
        at.next();
        return Some(Statement::Explain(explained(at)));
    }
    if at.is_word("SHOW") {
        let show = crate::show::parse(cursor)
            .map(|s| s.map_or_else(Statement::BadClause, Statement::Show));
        return Some(show.unwrap_or(Statement::Other));
    }
    if let Some(dynamic) = dynamic_sql(cursor) {
        return Some(dynamic.unwrap_or_else(Statement::BadClause));
    }
    if at.eat_all(&["START", "TRANSACTION"]) {
        // The well-formed ones were recognised earlier.
        let expected = "WITH CONSISTENT SNAPSHOT, READ ONLY or READ WRITE, separated by commas";
        return Some(Statement::BadClause(at.error(expected)));
    }
    if at.is_word("GET") {
        let parsed = crate::diagnostics::parse(at).map(Box::new);
        return Some(Statement::GetDiagnostics(parsed));
    }
    if at.eat("LOCK") {
        return at
            .eat_one(&["TABLES", "TABLE"])
            .map(|_| Statement::LockTables);
    }
    if at.eat("UNLOCK") {
        let has_tables = at.eat_any(&["TABLES", "TABLE"]);
        let unlock =
            require(has_tables, &at, "TABLES").and(expect_end(at, Statement::UnlockTables));
        return Some(unlock.unwrap_or_else(Statement::BadClause));
    }
    None
}

/// Parses PREPARE, EXECUTE and DEALLOCATE PREPARE; `None` for other statements.
fn dynamic_sql(mut cursor: Cursor<'_>) -> Option<Result<Statement, ClauseError>> {
    if cursor.eat("PREPARE") {
        let head = require(
            cursor.name().is_some() && cursor.eat("FROM"),
            &cursor,
            "PREPARE name FROM text",
        );
        let text = cursor.string().filter(|_| cursor.at_end());
        return Some(head.map(|()| Statement::SqlPrepare(text)));
    }
    if cursor.eat_all(&["EXECUTE", "IMMEDIATE"]) {
        let text = cursor
            .string()
            .filter(|_| cursor.at_end() || cursor.is_word("USING"));
        return Some(Ok(Statement::ExecuteImmediate(text)));
    }
    if cursor.eat("DEALLOCATE") || cursor.is_word_at(1, "PREPARE") && cursor.eat("DROP") {
        let head = require(
            cursor.eat("PREPARE") && cursor.name().is_some(),
            &cursor,
            "DEALLOCATE PREPARE name",
        );
        return Some(head.and(expect_end(cursor, Statement::SqlExecute)));
    }
    cursor
        .is_word("EXECUTE")
        .then_some(Ok(Statement::SqlExecute))
}

/// Returns the token index of the statement after EXPLAIN's options.
fn explained(mut cursor: Cursor<'_>) -> usize {
    loop {
        if cursor.eat_any(&["EXTENDED", "PARTITIONS", "ANALYZE"]) {
            continue;
        }
        if cursor.eat("FORMAT") {
            cursor.eat_op(Op::Eq);
            cursor.next();
            continue;
        }
        return cursor.index;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Flavor;

    fn k(sql: &str) -> Statement {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        classify(sql.as_bytes(), &l, LexMode::default())
    }

    #[test]
    fn subquery_conditions_do_not_count() {
        let every = |sql: &str| {
            let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            has_no_condition(sql.as_bytes(), &l.tokens)
        };
        for sql in [
            "update t set a = 1",
            "delete from t order by a",
            "update t set a = (select max(b) from u where c = 1)",
            "delete t from t join (select 1 from u limit 1) x",
        ] {
            assert!(every(sql), "{sql}");
        }
        for sql in ["update t set a = 1 where true", "delete from t limit 1"] {
            assert!(!every(sql), "{sql}");
        }
    }

    #[test]
    fn first_words_decide() {
        assert_eq!(k(" /* x */ ;"), Statement::Empty);
        assert_eq!(k("/* a */ select 1"), Statement::Query);
        assert_eq!(k("with a as (select 1) delete from t"), Statement::Delete);
        let locks = "with a as (select 1) select * from a for update";
        assert_eq!(k(locks), Statement::Query);
        assert_eq!(k("(select 1) union (select 2)"), Statement::Query);
        assert_eq!(
            k("kill query 7"),
            Statement::Kill {
                query: true,
                target: Some(KillTarget::Id(7))
            }
        );
        assert_eq!(k("explain shard select 1"), Statement::ExplainShard(2));
        assert_eq!(k("explain format=json select 1"), Statement::Explain(4));
        assert_eq!(k("analyze select 1"), Statement::Explain(1));
        assert!(matches!(k("analyze table t"), Statement::Ddl(_)));
        assert!(matches!(k("describe t"), Statement::Show(_)));
        for harmless in [
            "flush tables",
            "flush local privileges, status",
            "flush query cache",
            "flush tables t",
        ] {
            assert_eq!(k(harmless), Statement::Flush);
        }
        assert_eq!(k("flush tables with read lock"), Statement::ReadLock);
        for other in [
            "flush tables t with read lock",
            "flush tables t for export",
            "flush logs",
            "flush",
        ] {
            assert_eq!(k(other), Statement::ServerAdmin("FLUSH"));
        }
        assert_eq!(k("use `a`"), Statement::Use("a".into()));
        assert_eq!(
            k("prepare s from 'select 1'"),
            Statement::SqlPrepare(Some("select 1".into()))
        );
        // Adjacent string literals form one string.
        assert_eq!(
            k("prepare s from 'select' ' 1'"),
            Statement::SqlPrepare(None)
        );
        assert_eq!(
            k("execute immediate 'select 1';"),
            Statement::ExecuteImmediate(Some("select 1".into()))
        );
        assert_eq!(k("execute immediate @a"), Statement::ExecuteImmediate(None));
        assert_eq!(
            k("execute immediate 'select ?' using 1"),
            Statement::ExecuteImmediate(Some("select ?".into()))
        );
        assert!(matches!(
            k("create sharding rule for t hash(a)"),
            Statement::Rule(_)
        ));
        assert!(matches!(
            k("create sharding rule for t"),
            Statement::BadClause(_)
        ));
        let transaction = "01ab".to_string();
        let keep = true;
        assert_eq!(
            k("resolve transaction '01ab' keep;"),
            Statement::Resolve(Resolve { transaction, keep })
        );
        for wrong in ["'01ab'", "'01ab' keep it", "01ab undo"] {
            let sql = format!("resolve transaction {wrong}");
            assert!(matches!(k(&sql), Statement::BadClause(_)), "{sql}");
        }
        assert_eq!(k("lock tables t write"), Statement::LockTables);
        assert_eq!(k("gibberish"), Statement::Other);
    }
}
