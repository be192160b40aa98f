//! Splits the tables of a join into fragments: the largest co-located sets, each with its own conditions.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, FromItem, JoinKind};
use crate::analyze::dml::may_change;
use crate::analyze::implied_predicates::rejects_nulls;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::subquery_join::{KeyEquality, SubqueryForm, SubqueryJoin};
use catalog::Placement;

/// The maximum number of tables in a lookup join.
const TABLES_MAX: usize = 16;

type Conditions<'s, 'a> = Vec<&'s AnalyzedExpr<'a>>;

/// Tables that one statement reads together.
#[derive(Default)]
pub(super) struct Fragment<'s, 'a> {
    /// The tables, each with its ON condition if it is left-joined within the fragment.
    pub tables: Vec<(TableInstanceId, Option<Conditions<'s, 'a>>)>,
    /// The conditions that the fragment evaluates.
    pub conditions: Conditions<'s, 'a>,
    /// For the nullable side of a left join: its equalities with other fragments.
    pub outer_keys: Option<Vec<KeyEquality<'s>>>,
}

impl Fragment<'_, '_> {
    pub(super) fn instances(&self) -> Vec<TableInstanceId> {
        self.tables.iter().map(|(i, _)| *i).collect()
    }

    /// True if the fragment has all tables that `expression` uses.
    pub(super) fn covers(&self, expression: &AnalyzedExpr<'_>) -> bool {
        expression
            .instances
            .iter()
            .all(|i| self.tables.iter().any(|(own, _)| own == i))
    }
}

/// A join as fragments and the conditions between them.
pub(super) struct JoinGraph<'s, 'a> {
    /// The inner-joined fragments, followed by the nullable ones in text order.
    pub fragments: Vec<Fragment<'s, 'a>>,
    /// The equalities between inner-joined fragments.
    pub equalities: Vec<KeyEquality<'s>>,
    pub subqueries: Vec<SubqueryJoin<'s, 'a>>,
}

impl<'s, 'a> JoinGraph<'s, 'a> {
    /// `None` unless the block has only inner and left joins of base tables, and its conditions between
    /// fragments are key equalities.
    pub(super) fn of(analysis: &'s Analysis<'a>, block: &'s Block<'a>) -> Option<Self> {
        let mut tables = Vec::new();
        let mut conditions = Vec::from_iter(&block.conditions);
        for item in &block.from {
            flatten(item, &mut tables, &mut conditions)?;
        }
        let is_base =
            |i: &TableInstanceId| analysis.instances[*i].table().is_some_and(|t| !t.is_view());
        if tables.len() > TABLES_MAX || !block.instances.iter().all(is_base) {
            return None;
        }
        // A left join is an inner join if a later condition rejects its NULL-extended rows.
        while let Some((_, on)) = tables
            .iter_mut()
            .find(|(i, on)| on.is_some() && conditions.iter().any(|c| rejects_nulls(c, *i)))
        {
            conditions.extend(on.take()?);
        }
        let (inner, nullable): (Vec<_>, Vec<_>) =
            tables.into_iter().partition(|(_, on)| on.is_none());
        let mut graph = Self {
            fragments: colocated_sets(analysis, inner.into_iter().map(|(i, _)| i), &conditions),
            equalities: Vec::new(),
            subqueries: Vec::new(),
        };
        for (i, on) in nullable {
            graph.add_nullable(analysis, i, on?)?;
        }
        conditions
            .into_iter()
            .try_for_each(|c| graph.add_condition(analysis, c))?;
        Some(graph)
    }

    fn add_nullable(
        &mut self,
        analysis: &'s Analysis<'a>,
        id: TableInstanceId,
        on: Conditions<'s, 'a>,
    ) -> Option<()> {
        let can_join = |f: &&mut Fragment<'_, '_>| {
            let own = f.instances();
            f.outer_keys.is_none()
                && on.iter().all(|c| {
                    c.instances
                        .iter()
                        .all(|used| *used == id || own.contains(used))
                })
                && is_colocated(analysis, &own, id, &on)
        };
        if let Some(fragment) = self.fragments.iter_mut().find(can_join) {
            fragment.tables.push((id, Some(on)));
            return Some(());
        }
        let (conditions, others): (Vec<_>, Vec<_>) = on
            .into_iter()
            .partition(|c| c.instances.iter().all(|used| *used == id));
        let keys = others
            .into_iter()
            .map(|c| analysis.key_equality(c)?.towards(&[id]));
        self.fragments.push(Fragment {
            tables: vec![(id, None)],
            conditions,
            outer_keys: Some(keys.collect::<Option<Vec<_>>>().filter(|k| !k.is_empty())?),
        });
        Some(())
    }

    fn add_condition(
        &mut self,
        analysis: &'s Analysis<'a>,
        condition: &'s AnalyzedExpr<'a>,
    ) -> Option<()> {
        if let Some(join) = analysis
            .subquery_join(condition)
            .filter(|j| is_plain_join(analysis, j))
        {
            self.subqueries.push(join);
            return Some(());
        }
        let mut inner = self.fragments.iter_mut().filter(|f| f.outer_keys.is_none());
        match inner.find(|f| f.covers(condition)) {
            Some(fragment) => fragment.conditions.push(condition),
            None => self.equalities.push(analysis.key_equality(condition)?),
        }
        Some(())
    }
}

/// True if a subquery only tests for a row with equal keys. NOT IN also depends on NULLs.
fn is_plain_join(analysis: &Analysis<'_>, join: &SubqueryJoin<'_, '_>) -> bool {
    let has_no_null = |key: &KeyEquality<'_>| {
        [key.outer, key.inner]
            .iter()
            .all(|c| !c.definition.nullable && !analysis.is_on_nullable_side(c.instance))
    };
    match join.form {
        SubqueryForm::Exists => true,
        SubqueryForm::In => !join.is_negated || join.keys.first().is_some_and(has_no_null),
        SubqueryForm::Scalar => false,
    }
}

/// Lists the tables of a left-deep join. The ON conditions of its inner joins are appended to `conditions`.
fn flatten<'s, 'a>(
    item: &'s FromItem<'a>,
    tables: &mut Vec<(TableInstanceId, Option<Conditions<'s, 'a>>)>,
    conditions: &mut Conditions<'s, 'a>,
) -> Option<()> {
    match item {
        FromItem::Instance(i) => tables.push((*i, None)),
        FromItem::Join(join) if !join.is_natural && join.using.is_empty() => {
            flatten(&join.left, tables, conditions)?;
            match (join.kind, &join.right) {
                (JoinKind::Inner | JoinKind::Straight, right @ FromItem::Instance(_)) => {
                    flatten(right, tables, conditions)?;
                    conditions.extend(&join.on);
                }
                (JoinKind::Left, FromItem::Instance(i)) => {
                    tables.push((*i, Some(join.on.iter().collect())))
                }
                _ => return None,
            }
        }
        FromItem::Join(_) | FromItem::Unknown => return None,
    }
    Some(())
}

/// Groups inner-joined tables into co-located sets. Reference tables go last, so that they join a set
/// instead of starting one.
fn colocated_sets<'s, 'a>(
    analysis: &Analysis<'a>,
    tables: impl Iterator<Item = TableInstanceId>,
    conditions: &[&AnalyzedExpr<'a>],
) -> Vec<Fragment<'s, 'a>> {
    let mut pending = Vec::from_iter(tables);
    pending.sort_by_key(|i| analysis.instances[*i].placement() == Some(&Placement::Reference));
    let mut fragments = Vec::new();
    while !pending.is_empty() {
        let mut set = vec![pending.remove(0)];
        while let Some(at) = pending
            .iter()
            .position(|i| is_colocated(analysis, &set, *i, conditions))
        {
            set.push(pending.remove(at));
        }
        let tables = set.into_iter().map(|i| (i, None)).collect();
        fragments.push(Fragment {
            tables,
            ..Fragment::default()
        });
    }
    fragments
}

/// True if `conditions` join table `id` to a table of `set`, such that the joined rows are on one shard.
fn is_colocated<'a>(
    analysis: &Analysis<'a>,
    set: &[TableInstanceId],
    id: TableInstanceId,
    conditions: &[&AnalyzedExpr<'a>],
) -> bool {
    let keys = conditions
        .iter()
        .filter_map(|c| analysis.key_equality(c)?.towards(&[id]));
    let keys = Vec::from_iter(keys.filter(|key| set.contains(&key.outer.instance)));
    let is_joined_to = |other: &TableInstanceId| {
        let own = &analysis.instances[id];
        let other_table = &analysis.instances[*other];
        match (own.placement(), other_table.placement()) {
            (Some(Placement::Reference), _) => true,
            (Some(Placement::Single(x)), Some(Placement::Single(y))) => x == y,
            (Some(Placement::Sharded(x)), Some(Placement::Sharded(y))) => {
                let is_equal = |part: usize| {
                    keys.iter().any(|key| {
                        key.outer.instance == *other
                            && x.key_index(&key.inner.definition.name) == Some(part)
                            && y.key_index(&key.outer.definition.name) == Some(part)
                    })
                };
                x.group.id == y.group.id && (0..x.key.len()).all(is_equal)
            }
            _ => false,
        }
    };
    // The target of a write is read alone, because a locking clause applies to all tables of its SELECT.
    let is_written = |i: &TableInstanceId| {
        let instance = &analysis.instances[*i];
        let block = &analysis.blocks[instance.block];
        block.query.is_none() && may_change(block, instance)
    };
    !set.iter().chain([&id]).any(is_written) && !keys.is_empty() && set.iter().any(is_joined_to)
}
