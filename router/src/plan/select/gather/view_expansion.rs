//! Rewrites a view as a derived table whose every SELECT has a locking clause. A shard then computes the view
//! from the latest rows, and still sends only its result.

use crate::analyze::block::Body;
use crate::analyze::context::PlanContext;
use crate::analyze::views;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::is_word;
use crate::plan::locking::subquery_locks::with_shared_subqueries;
use catalog::Table;
use sql::cursor::is_op_at;
use sql::ident::{name_of, quote_name, quote_names};
use sql::splice::Splices;
use sql::{LexMode, Lexed, Op, Token};

/// Views that each use the next one twice would grow exponentially.
const QUERY_BYTES_MAX: usize = 256 << 10;

/// A view's query on base tables, whose subqueries lock their rows.
#[derive(Debug, Clone)]
pub struct ViewExpansion {
    query: String,
    /// The column list that follows the alias. MariaDB stores the names in the query instead.
    columns: String,
}

impl ViewExpansion {
    /// Expands a view; `None` if a derived table would not be equivalent, or could not lock.
    pub(super) fn of(ctx: PlanContext<'_>, view: &Table) -> Option<Self> {
        let text = view.definition.view.as_ref()?.as_bytes();
        let tokens = Lexed::new(text, LexMode::default(), ctx.flavor)
            .ok()?
            .tokens;
        let is_plain = views::analyzed(ctx, &view.definition, |analysis| {
            let top = analysis.queries.first()?;
            // A derived table loses its order.
            let keeps_order = top.order_by.is_empty();
            let mut queries = analysis.queries.iter();
            Some(keeps_order && queries.all(|query| matches!(query.body, Body::Block(_))))
        })?;
        let has_cte = tokens
            .windows(2)
            .any(|pair| is_word(text, pair[0], b"WITH") && !is_word(text, pair[1], b"ROLLUP"));
        let has_lock = StatementFlags::of(text, &tokens).locking;
        // The shard parses the query under the session's sql_mode.
        let depends_on_mode = ctx.mode.oracle_grammar || text.contains(&b'\\');
        if !is_plain || has_cte || has_lock || depends_on_mode {
            return None;
        }
        let text = with_shared_subqueries(text, &tokens);
        let tokens = Lexed::new(&text, LexMode::default(), ctx.flavor)
            .ok()?
            .tokens;
        let names = view.definition.columns.iter().map(|column| &column.name);
        Some(Self {
            query: with_expanded_views(ctx, view, &text, &tokens)?,
            columns: if ctx.flavor.mariadb {
                String::new()
            } else {
                format!(" ({})", quote_names(names))
            },
        })
    }

    /// The FROM item named `alias`. `lock` is the clause of its outermost SELECT; `None` for a shared lock.
    pub(crate) fn derived_table(&self, alias: &str, lock: Option<&str>) -> String {
        let Self { query, columns } = self;
        let lock = lock.unwrap_or("LOCK IN SHARE MODE");
        format!("({query} {lock}) AS {}{columns}", quote_name(alias))
    }
}

/// Replaces the views that the query of `view` reads. A stored query qualifies and quotes all names.
fn with_expanded_views(
    ctx: PlanContext<'_>,
    view: &Table,
    text: &[u8],
    tokens: &[Token],
) -> Option<String> {
    let name = |at: usize| {
        let token = tokens
            .get(at)
            .filter(|token| text[token.range()].starts_with(b"`"))?;
        name_of(text, *token)
    };
    let is_dot = |at: usize| is_op_at(tokens, at, Op::Dot);
    let qualified = (1..tokens.len()).filter(|at| is_dot(at + 1) && !is_dot(at - 1));
    let (columns, tables): (Vec<_>, Vec<_>) = qualified.partition(|at| is_dot(at + 3));
    let mut splices = Splices::default();
    let mut bytes = text.len();
    let mut aliases = Vec::new();
    for at in tables {
        let named = name(at).zip(name(at + 2));
        let table = named.and_then(|(database, table)| ctx.catalog.table(&database, &table));
        let Some(inner) = table.filter(|table| table.is_view() && table.id != view.id) else {
            continue;
        };
        let alias = if name(at + 3).is_some() {
            at + 3
        } else {
            at + 2
        };
        let derived = ViewExpansion::of(ctx, inner)?.derived_table(&name(alias)?, None);
        bytes += derived.len();
        if bytes > QUERY_BYTES_MAX {
            return None;
        }
        splices.replace(tokens[at].range().start..tokens[alias].range().end, derived);
        aliases.push((name(at), name(alias)));
    }
    // A derived table belongs to no database. MySQL 9 also names the database before an alias.
    for at in columns {
        if aliases.contains(&(name(at), name(at + 2))) {
            splices.replace(tokens[at].range().start..tokens[at + 2].range().start, "");
        }
    }
    String::from_utf8(splices.apply(text)).ok()
}
