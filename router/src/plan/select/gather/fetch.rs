//! Plans fetches: the reads that fill a temporary table with the rows needed by one or more references to the
//! table.

use crate::analyze::Analysis;
use crate::analyze::distinct_pushdown::DistinctPushdown;
use crate::analyze::implied_predicates::ImpliedPredicate;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::LimitPushdown;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::semi_join::SemiJoin;
use catalog::{SameName, Table, TableName};

/// The maximum number of references to one table whose predicates are combined.
const USES_MAX: usize = 16;

/// The rows that one instance of a table needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableUse {
    pub(crate) instance: TableInstanceId,
    /// The instance belongs to a view's query, so the statement's analysis does not know it.
    is_in_view: bool,
    /// Other instances that need only these rows.
    pub(crate) followers: Vec<TableInstanceId>,
    pub(crate) pushdown_predicates: Vec<PushdownPredicate>,
    pub(crate) implied_predicates: Vec<ImpliedPredicate>,
    pub(crate) links: Vec<SemiJoin>,
    pub(crate) first: Option<LimitPushdown>,
    /// DISTINCT pushdown: duplicate rows are not needed. The string is the quoted table name.
    pub(crate) distinct: Option<(DistinctPushdown, String)>,
}

/// All references to a table in a statement. A row is fetched if any of them needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableUses(pub(crate) Vec<TableUse>);

impl TableUses {
    /// Collects the references to `table`; `None` if all rows are needed. Set `beyond_limit` if rows that
    /// LIMIT excludes matter too.
    pub(super) fn of(
        analysis: &Analysis<'_>,
        links: &[SemiJoin],
        table: &Table,
        beyond_limit: bool,
    ) -> Option<Self> {
        let instances = analysis.instances_of(table.id);
        if instances.len() > USES_MAX || !analysis.is_understood || analysis.doubt.is_some() {
            return None;
        }
        let is_alone = instances.len() == 1;
        // If a row changes between two fetches and arrives twice, the primary key turns that into an error.
        let has_key = table
            .definition
            .unique_keys
            .iter()
            .any(|k| k.name == "PRIMARY");
        let uses = instances.into_iter().map(|instance| {
            let leads_here = |l: &&SemiJoin| l.to.0 == instance && (is_alone || has_key);
            TableUse {
                instance,
                is_in_view: false,
                followers: Vec::new(),
                pushdown_predicates: analysis.pushdown_predicates(instance),
                implied_predicates: analysis.implied_predicates(instance),
                links: links.iter().filter(leads_here).cloned().collect(),
                // Rows fetched for another reference could tie with the first rows, and lack their join
                // matches.
                first: analysis
                    .limit_pushdown(instance)
                    .filter(|_| is_alone && !beyond_limit),
                distinct: None,
            }
        });
        Some(Self(uses.collect()))
    }

    /// Adapts the references of a view's query to a statement that reads the view. Their instances are
    /// renumbered from `first_instance`, and their predicates, which refer to the view's text, are replaced.
    pub(super) fn into_statement(
        mut self,
        first_instance: TableInstanceId,
        predicates_of: impl Fn(TableInstanceId) -> Vec<PushdownPredicate>,
    ) -> Self {
        for own in &mut self.0 {
            own.pushdown_predicates = predicates_of(own.instance);
            own.implied_predicates = Vec::new();
            own.first = None;
            own.instance += first_instance;
            own.is_in_view = true;
            for link in &mut own.links {
                link.from.0 += first_instance;
                link.to.0 += first_instance;
            }
        }
        self
    }

    /// The limit pushdown of an instance, if it has one.
    pub(super) fn limit_of(&mut self, instance: TableInstanceId) -> Option<&mut LimitPushdown> {
        self.0
            .iter_mut()
            .find(|u| u.instance == instance)?
            .first
            .as_mut()
    }

    /// Enables DISTINCT pushdown, for non-locking reads only. References with a semi-join are exempt: a
    /// lookup is faster than grouping the whole table.
    pub(super) fn push_distinct(&mut self, analysis: &Analysis<'_>, table: &TableName) {
        for own in self
            .0
            .iter_mut()
            .filter(|u| u.links.is_empty() && u.first.is_none() && !u.is_in_view)
        {
            let name = table.quoted();
            own.distinct = analysis
                .distinct_pushdown(own.instance)
                .map(|rows| (rows, name));
        }
    }

    /// Removes instances that need no fetched rows, and returns the remaining ones; `None` if a view uses
    /// the table.
    pub(crate) fn remove(
        &mut self,
        analysis: &Analysis<'_>,
        removed: &[TableInstanceId],
    ) -> Option<Vec<TableInstanceId>> {
        if self.0.iter().any(|u| u.is_in_view) {
            return None;
        }
        self.0.retain(|u| !removed.contains(&u.instance));
        let all = analysis.semi_joins();
        for own in &mut self.0 {
            // The values that would have selected a removed instance's rows select their matches too.
            let lost = own.links.iter().filter(|l| removed.contains(&l.from.0));
            let bridges =
                lost.flat_map(|last| all.iter().filter_map(|first| first.followed_by(last)));
            for bridge in Vec::from_iter(bridges) {
                if !own.links.contains(&bridge) {
                    own.links.push(bridge);
                }
            }
            own.links.retain(|l| !removed.contains(&l.from.0));
        }
        if let [only] = &mut self.0[..] {
            only.first = analysis.limit_pushdown(only.instance);
        }
        Some(self.0.iter().map(|u| u.instance).collect())
    }

    /// Keeps only the reference `leader` if all others are joined to it on the full primary key and so need
    /// no further rows. Returns false otherwise.
    pub(super) fn follow(&mut self, analysis: &Analysis<'_>, leader: TableInstanceId) -> bool {
        let table = analysis.instances[leader].table();
        let mut keys = table.into_iter().flat_map(|t| &t.definition.unique_keys);
        let Some(primary) = keys.find(|k| k.name == "PRIMARY") else {
            return false;
        };
        // Two references to a CTE could each supply part of the key.
        if primary.columns.len() > 1 && analysis.queries.iter().any(|q| !q.ctes.is_empty()) {
            return false;
        }
        let is_joined = |own: &TableUse| {
            primary.columns.iter().all(|column| {
                let mut links = own.links.iter().filter(|l| l.from.0 == leader);
                links.any(|l| l.from.1.is_name(column) && l.to.1.is_name(column))
            })
        };
        let others = self.0.iter().filter(|u| u.instance != leader);
        if !others.clone().all(is_joined) {
            return false;
        }
        let followers = Vec::from_iter(others.map(|u| u.instance));
        self.remove(analysis, &followers);
        for own in &mut self.0 {
            own.followers.clone_from(&followers);
        }
        true
    }
}
