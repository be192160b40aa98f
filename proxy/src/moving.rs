//! Tables on their way to other shards, and those that have arrived: which statements that concerns.

use catalog::reshard::named_locks;
use catalog::{Catalog, JobId, Reshard, TableName, Tables};
use router::Mentions;
use router::views::Views;
use std::rc::Rc;
use std::sync::Arc;

/// A table whose rows move or have moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MovingTable {
    /// Its name, for people.
    name: Rc<str>,
    /// The redistribution that it is under way by; its tables change their place together.
    pub job: Option<JobId>,
    /// Only sessions that have a claim on the job's tables may use it.
    pub is_held: bool,
}

/// What a statement must know of tables whose rows move or have moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Moving {
    pub tables: Vec<MovingTable>,
    /// The epoch at which the last rows arrived: older transactions would see the half-made copy of then.
    pub arrived: u64,
}

impl Moving {
    /// True if one is held.
    pub(crate) fn is_held(&self) -> bool {
        self.tables.iter().any(|t| t.is_held)
    }

    /// One of them for an error, a held one if there is one.
    pub(crate) fn table(&self) -> String {
        let held = self.tables.iter().find(|t| t.is_held);
        let any = held.or(self.tables.first());
        any.map_or(String::new(), |t| t.name.to_string())
    }
}

/// The named locks of all sessions, while the shard that keeps them leaves: meanwhile none is given, since
/// two sessions could have the same one on two shards.
fn moving_locks(catalog: &Catalog) -> Option<(Vec<TableName>, Moving)> {
    let keeper = catalog.lock_keeper()?;
    let leaves = |r: &Reshard| r.phase.is_held() && r.asked.leaves.contains(&keeper);
    let (job, _) = catalog.reshards.iter().find(|(_, r)| leaves(r))?;
    let locks = MovingTable {
        name: "the shard of named locks".into(),
        job: Some(*job),
        is_held: true,
    };
    let moving = Moving {
        tables: vec![locks],
        arrived: 0,
    };
    Some((named_locks().collect(), moving))
}

/// The tables of one catalog that rows move of, with the views that show them.
#[derive(Debug, Default)]
pub(crate) struct MovingTables {
    pub epoch: u64,
    all: Vec<(Vec<TableName>, Moving)>,
    /// The views of these tables: read again only when a table has changed.
    views: Option<(Arc<Tables>, Rc<Views>)>,
}

impl MovingTables {
    /// Those of a later catalog.
    pub(crate) fn next(&self, catalog: &Catalog) -> MovingTables {
        let epoch = catalog.epoch;
        if catalog.reshards.is_empty() && catalog.moved.is_empty() {
            return MovingTables {
                epoch,
                ..MovingTables::default()
            };
        }
        let known = self.views.as_ref();
        let known = known.filter(|(tables, _)| Arc::ptr_eq(tables, &catalog.tables));
        let views = match known {
            Some((_, views)) => views.clone(),
            None => Views::of(catalog).into(),
        };
        let mut all = Vec::new();
        for table in catalog.tables.values() {
            let under_way = catalog.reshards.iter().find(|(_, r)| r.moves(&table.name));
            let arrived = catalog.moved.get(&table.id).copied();
            if under_way.is_none() && arrived.is_none() {
                continue;
            }
            let mut names = vec![table.name.clone()];
            names.extend(views.over(&names));
            let moving = Moving {
                tables: vec![MovingTable {
                    name: table.name.to_string().into(),
                    job: under_way.map(|(id, _)| *id),
                    is_held: under_way.is_some_and(|(_, r)| r.phase.is_held()),
                }],
                arrived: arrived.unwrap_or(0),
            };
            all.push((names, moving));
        }
        all.extend(moving_locks(catalog));
        let views = Some((catalog.tables.clone(), views));
        MovingTables { epoch, all, views }
    }

    /// What a statement with these names must know: all of it at once, if it names several.
    pub(crate) fn concerning(&self, mentions: &Mentions) -> Option<Moving> {
        let meant =
            |(names, _): &&(Vec<TableName>, Moving)| names.iter().any(|n| mentions.may_mean(n));
        let all = self.all.iter().filter(meant).map(|(_, moving)| moving);
        all.cloned().reduce(|a, b| Moving {
            tables: [a.tables, b.tables].concat(),
            arrived: a.arrived.max(b.arrived),
        })
    }
}
