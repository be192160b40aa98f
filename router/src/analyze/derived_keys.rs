//! The columns of derived tables and CTEs that return a sharding key column unchanged. Conditions constrain
//! them like the key of a table, and edges connect them with their sources.

use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockId, Body, FromItem, ItemKind, QueryId};
use crate::analyze::column_origin::DEPTH_MAX;
use crate::analyze::instance::{TableInstance, TableInstanceId};
use crate::analyze::key_constraints::KeyColumnRef;
use crate::analyze::semi_join::InstanceColumn;
use catalog::{KeyColumn, SameName};
use sql::budget;

/// A key column in a select list.
struct SelectedKey {
    /// The output name and the type.
    column: KeyColumn,
    /// The index among the output columns; `None` from the first wildcard on.
    position: Option<usize>,
    source: KeyColumnRef,
}

/// The SELECTs that produce the rows of a query: several for a set operation.
#[derive(Default)]
struct Operands {
    blocks: Vec<BlockId>,
    has_limit: bool,
}

impl<'a> Analysis<'a> {
    /// Finds the key columns of all derived tables and CTEs.
    pub(super) fn trace_derived_keys(&mut self) {
        for i in 0..self.instances.len() {
            self.trace_keys(i, DEPTH_MAX);
        }
    }

    fn trace_keys(&mut self, id: TableInstanceId, depth: u32) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let query = self
            .query_of(id)
            .filter(|_| self.instances[id].derived_keys.is_none())?;
        // A recursive CTE leads back here.
        self.instances[id].derived_keys = Some(Vec::new());
        let mut operands = Operands::default();
        self.add_operands(query, &self.queries[query].body, &mut operands)?;
        for &block in &operands.blocks {
            for inner in self.blocks[block].instances.clone() {
                self.trace_keys(inner, depth);
            }
        }
        let mut lists = operands
            .blocks
            .iter()
            .map(|b| self.selected_keys(&self.blocks[*b]));
        let first = lists.next().filter(|keys| !keys.is_empty())?;
        let others: Vec<_> = lists.collect();
        // Another reader of a CTE may need other rows, and RAND(1) or ROWNUM() counts the rows before.
        let readers = (0..self.instances.len()).filter(|r| self.query_of(*r) == Some(query));
        let may_filter = readers.count() == 1
            && !operands.has_limit
            && self.is_exactly_analyzed()
            && !self.calls.iter().any(|call| call.is_seeded());
        for key in &first {
            self.add_key(id, key, &others, may_filter);
        }
        Some(())
    }

    /// Makes `key` a key column of instance `id`, if the `others` of a set operation have a key in its place.
    fn add_key(
        &mut self,
        id: TableInstanceId,
        key: &SelectedKey,
        others: &[Vec<SelectedKey>],
        may_filter: bool,
    ) -> Option<()> {
        let mut sources = vec![key.source];
        for list in others {
            let position = Some(key.position?);
            // A set operation converts values of different types.
            let is_match =
                |k: &&SelectedKey| k.position == position && k.column.kind == key.column.kind;
            sources.push(list.iter().find(is_match)?.source);
        }
        let mut column = key.column.clone();
        let names = self.column_list(id);
        if !names.is_empty() {
            column.name = names.get(key.position?)?.to_string();
        }
        let keys = self.instances[id].derived_keys.as_mut()?;
        budget::spend(keys.len());
        if keys.iter().any(|k| k.name.is_name(&column.name)) {
            return None;
        }
        let own = (id, keys.len());
        keys.push(column);
        // An outer join, aggregate or ROLLUP can add only NULLs, which no equality passes on.
        if others.is_empty() {
            self.constraints.edges.push((key.source, own));
        }
        for (inner, part) in sources {
            let name = &self.instances[inner].key_columns()[part].name;
            let filtered = InstanceColumn {
                instance: inner,
                name,
            };
            if may_filter && self.is_block_partitioned_by(filtered) {
                self.constraints.edges.push((own, (inner, part)));
            }
        }
        Some(())
    }

    fn add_operands(&self, query: QueryId, body: &Body<'a>, out: &mut Operands) -> Option<()> {
        out.has_limit |= self.queries[query].has_limit();
        match body {
            Body::Block(block) => out.blocks.push(*block),
            Body::Query(inner) => self.add_operands(*inner, &self.queries[*inner].body, out)?,
            Body::Set { left, right, .. } => {
                self.add_operands(query, left, out)?;
                self.add_operands(query, right, out)?;
            }
            Body::Rows(_) | Body::Unknown => return None,
        }
        Some(())
    }

    fn selected_keys(&self, block: &Block<'a>) -> Vec<SelectedKey> {
        let mut out = Vec::new();
        let mut has_wildcard = false;
        for (position, item) in block.items.iter().enumerate() {
            has_wildcard |= !matches!(item.kind, ItemKind::Value(_));
            for &i in &block.instances {
                let instance = &self.instances[i];
                for (part, key) in instance.key_columns().iter().enumerate() {
                    let source = (i, part);
                    let is_selected = match &item.kind {
                        ItemKind::Value(value) => {
                            value.plain_column().and_then(|c| self.constraint_column(c))
                                == Some(source)
                        }
                        _ if is_invisible(instance, key) => false,
                        ItemKind::All => {
                            let returns = |from: &FromItem<'_>| {
                                self.joined_column(from, &key.name) == Some(source)
                            };
                            block.from.iter().any(returns)
                        }
                        ItemKind::AllOf(name) => {
                            matches!(name[..], [table] if table.value == instance.alias)
                        }
                    };
                    if is_selected {
                        budget::allocate(size_of::<SelectedKey>());
                        out.push(SelectedKey {
                            column: KeyColumn {
                                name: item.alias.map_or(&key.name, |a| &a.value).clone(),
                                kind: key.kind.clone(),
                            },
                            position: (!has_wildcard).then_some(position),
                            source,
                        });
                    }
                }
            }
        }
        out
    }
}

fn is_invisible(instance: &TableInstance, key: &KeyColumn) -> bool {
    let column = instance
        .table()
        .and_then(|t| t.definition.column(&key.name));
    column.is_some_and(|c| c.invisible)
}
