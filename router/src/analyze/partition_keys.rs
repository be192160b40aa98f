//! The keys by which the tables of a statement could be repartitioned, so that the rows which it combines
//! meet on one shard. These are only candidates: the check for shard locality decides.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, BlockId, ColumnRef};
use crate::analyze::column_origin::{DEPTH_MAX, Origin};
use crate::analyze::instance::TableInstanceId;
use catalog::{SameName, Table, TableId};
use std::sync::Arc;

/// The maximum number of keys that are tried for one statement.
const CANDIDATES_MAX: usize = 32;

/// The columns by which the rows of one table are distributed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionKey {
    pub table: Arc<Table>,
    pub columns: Vec<String>,
}

/// A column of a catalog table, whichever reference to the table names it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TableColumn {
    table: TableId,
    name: String,
}

/// Two columns that a join or a subquery requires to be equal.
type Equality = [TableColumn; 2];

impl PartitionKey {
    /// True if the table is sharded by these columns already.
    pub(crate) fn is_sharding_key(&self) -> bool {
        self.table.sharding().is_some_and(|sharding| {
            let mut pairs = sharding.key.iter().zip(&self.columns);
            sharding.key.len() == self.columns.len()
                && pairs.all(|(key, name)| key.name.is_name(name))
        })
    }
}

impl<'a> Analysis<'a> {
    /// The ways to distribute the statement's tables. Each lists the keys of the tables that its equalities
    /// connect.
    pub(crate) fn partition_keys(&self) -> Vec<Vec<PartitionKey>> {
        let equalities = self.equalities();
        let mut lists = self.sharding_keys();
        lists.extend(join_keys(&equalities));
        lists.extend((0..self.blocks.len()).flat_map(|block| self.grouping_keys(block)));
        let single_columns =
            Vec::from_iter(lists.iter().flatten().map(|column| vec![column.clone()]));
        let mut candidates = Vec::new();
        for columns in lists.into_iter().chain(single_columns) {
            let keys = self.connected_keys(&columns, &equalities);
            if !keys.is_empty() && !candidates.contains(&keys) && candidates.len() < CANDIDATES_MAX
            {
                candidates.push(keys);
            }
        }
        candidates
    }

    /// The distinct catalog tables of the statement.
    pub(crate) fn base_tables(&self) -> Vec<&Arc<Table>> {
        let mut tables = Vec::from_iter(
            self.instances
                .iter()
                .filter_map(|instance| instance.table()),
        );
        tables.sort_by_key(|table| table.id);
        tables.dedup_by_key(|table| table.id);
        tables
    }

    fn sharding_keys(&self) -> Vec<Vec<TableColumn>> {
        let key_of = |table: &Arc<Table>| {
            let key = table.sharding()?.key.iter();
            key.map(|column| TableColumn::of(table, &column.name))
                .collect()
        };
        self.base_tables().into_iter().filter_map(key_of).collect()
    }

    fn equalities(&self) -> Vec<Equality> {
        let column = |side: &(TableInstanceId, String)| {
            TableColumn::of(self.instances[side.0].table()?, &side.1)
        };
        let links = self.semi_joins();
        links
            .iter()
            .filter_map(|link| Some([column(&link.from)?, column(&link.to)?]))
            .collect()
    }

    /// The columns of GROUP BY, of DISTINCT and of each window partition, table by table.
    fn grouping_keys(&self, id: BlockId) -> Vec<Vec<TableColumn>> {
        let block = &self.blocks[id];
        let groups = block
            .group_by
            .iter()
            .filter_map(|group| block.resolved(group));
        let mut lists = self.window_partitions(id, &self.block_expressions(id));
        lists.push(groups.filter_map(AnalyzedExpr::plain_column).collect());
        if block.is_distinct() {
            let items = (0..block.items.len()).filter_map(|item| block.value(item)?.plain_column());
            lists.push(items.collect());
        }
        let by_table = |list: Vec<&ColumnRef<'a>>| {
            let mut columns = Vec::from_iter(
                list.into_iter()
                    .filter_map(|c| self.table_column(c, DEPTH_MAX)),
            );
            columns.sort_by_key(|column| column.table);
            columns.dedup();
            Vec::from_iter(
                columns
                    .chunk_by(|a, b| a.table == b.table)
                    .map(<[_]>::to_vec),
            )
        };
        lists.into_iter().flat_map(by_table).collect()
    }

    /// The column that a reference returns unchanged, also through derived tables.
    fn table_column(&self, column: &ColumnRef<'a>, depth: u32) -> Option<TableColumn> {
        let name = &column.name.last()?.value;
        match self.origin(column.instance()?, name)? {
            Origin::Column(instance) => TableColumn::of(self.instances[instance].table()?, name),
            Origin::Value(value) => self.table_column(value.plain_column()?, depth.checked_sub(1)?),
        }
    }

    /// The key of each table that has a column equal to each of `columns`.
    fn connected_keys(
        &self,
        columns: &[TableColumn],
        equalities: &[Equality],
    ) -> Vec<PartitionKey> {
        let classes = Vec::from_iter(
            columns
                .iter()
                .map(|column| equal_columns(column, equalities)),
        );
        let key_of = |table: &Arc<Table>| {
            let own = |class: &Vec<TableColumn>| {
                Some(class.iter().find(|c| c.table == table.id)?.name.clone())
            };
            Some(PartitionKey {
                table: table.clone(),
                columns: classes.iter().map(own).collect::<Option<_>>()?,
            })
        };
        self.base_tables().into_iter().filter_map(key_of).collect()
    }
}

impl TableColumn {
    fn of(table: &Table, name: &str) -> Option<Self> {
        Some(Self {
            table: table.id,
            name: table.definition.column(name)?.name.clone(),
        })
    }
}

/// For each pair of joined tables, the join columns of the first.
fn join_keys(equalities: &[Equality]) -> Vec<Vec<TableColumn>> {
    let key_like = |first: &Equality| {
        let mut columns = Vec::new();
        for [from, to] in equalities {
            if from.table == first[0].table && to.table == first[1].table && !columns.contains(from)
            {
                columns.push(from.clone());
            }
        }
        columns
    };
    equalities
        .iter()
        .take(CANDIDATES_MAX)
        .map(key_like)
        .collect()
}

/// `column`, followed by all columns that equalities connect it with.
fn equal_columns(column: &TableColumn, equalities: &[Equality]) -> Vec<TableColumn> {
    let mut class = vec![column.clone()];
    while let Some(pair) = equalities
        .iter()
        .find(|[a, b]| class.contains(a) != class.contains(b))
    {
        let new = pair.iter().find(|column| !class.contains(column));
        class.extend(new.cloned());
    }
    class
}
