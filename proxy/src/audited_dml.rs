//! Decides whether the `audit_dml_*` settings select a statement. This happens once per plan, because plans
//! do not outlive their catalog; an execution only looks at the result.

use catalog::dml_audit::DmlAudit;
use catalog::{Catalog, TableName};
use router::PlannedStatement;
use sql::Statement;
use stats::Digest;
use std::collections::BTreeSet;
use std::rc::Rc;

/// A statement that is audited for at least one user.
#[derive(Debug)]
pub(crate) struct AuditedDml {
    /// The users for whom it is recorded; `None` for all.
    users: Option<Vec<String>>,
    /// The statement without literals.
    pub digest: Rc<Digest>,
    /// The qualified names of its tables, including those behind views and routines.
    pub tables: Vec<String>,
    /// Record the client's text instead of the digest.
    pub includes_literals: bool,
}

impl AuditedDml {
    /// Returns `None` if the statement is recorded for no user.
    pub(crate) fn of(
        catalog: &Catalog,
        planned: &PlannedStatement,
        digest: &Rc<Digest>,
    ) -> Option<Rc<Self>> {
        let audit = DmlAudit::of(catalog)?;
        let flags = planned.flags;
        // Procedures and compound statements may use tables that the proxy does not know of.
        let is_opaque = flags.stored_code && flags.runs_statements;
        let is_included = match planned.statement {
            _ if is_opaque || flags.changes_rows || flags.loads || flags.analyzes_dml => true,
            Statement::Query | Statement::Do | Statement::Handler | Statement::Set(_) => {
                // A stored function may change rows.
                flags.stored_code || audit.includes_reads && !planned.tables.is_empty()
            }
            _ => false,
        };
        if !is_included {
            return None;
        }
        let tables = tables_of(catalog, planned);
        let is_for_all = tables.iter().any(|t| audit.selects(t))
            || audit.has_tables() && is_opaque && planned.routines.written.is_none()
            || audit.users().any(|user| user == "*");
        let users = (!is_for_all).then(|| Vec::from_iter(audit.users().map(str::to_string)));
        users.as_ref().is_none_or(|u| !u.is_empty()).then(|| {
            Rc::new(Self {
                users,
                digest: digest.clone(),
                tables: tables.iter().map(TableName::to_string).collect(),
                includes_literals: audit.includes_literals,
            })
        })
    }

    /// Returns true if the statement is recorded when `user` runs it.
    pub(crate) fn applies_to(&self, user: &str) -> bool {
        let users = self.users.as_ref();
        users.is_none_or(|users| users.iter().any(|u| u == user))
    }
}

fn tables_of(catalog: &Catalog, planned: &PlannedStatement) -> BTreeSet<TableName> {
    let named = planned.tables.iter().chain(&planned.routines.objects);
    let mut all = BTreeSet::new();
    for table in named.filter_map(|name| catalog.tables.get(name)) {
        let behind = router::analyze::views::read_by(catalog, table);
        all.extend(behind.iter().chain([table]).map(|t| t.name.clone()));
    }
    all
}
