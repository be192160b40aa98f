//! Why a statement cannot be spread over shards, for `ReadError::NeedsSeveral` and EXPLAIN SHARD, and why a
//! table cannot have a sharding rule.

/// One obstacle as the documentation shows it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ObstacleEntry {
    pub text: &'static str,
    pub explanation: &'static str,
}

macro_rules! obstacles {
    ($(#[doc = $about:literal])+ $name:ident: $(
        $(#[doc = $explanation:literal])+
        $variant:ident $({ $($field:ident: $type:ty),+ })?: $text:literal;
    )+) => {
        $(#[doc = $about])+
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the explanation says what the fields are")]
        pub enum $name {
            $($(#[doc = $explanation])+ $variant $({ $($field: $type),+ })?,)+
        }

        impl $name {
            pub(crate) const ENTRIES: &'static [ObstacleEntry] = &[
                $(ObstacleEntry { text: $text, explanation: concat!($($explanation),+) }),+
            ];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$variant $({ $($field),+ })? => write!(f, $text),)+
                }
            }
        }
    };
}

obstacles! {
    /// Why several shards cannot run a statement each for itself.
    Obstacle:

    /// Sorting, grouping, limiting, removing duplicates or combining queries needs all rows in one place.
    Clause { clause: &'static str }: "it has {clause}";

    /// An aggregate or window function of each shard's rows is not one of all rows.
    Aggregate: "it has an aggregate or window function";

    /// ROW_NUMBER-like counters, RAND with a seed and sequences would begin anew on every shard.
    Counter { function: String }: "each shard would count for itself in {function}";

    /// A stored or loaded function may be an aggregate, or read tables of which a shard has a part.
    UnknownFunction { function: String }:
        "it calls {function}, which is not known to look at one row at a time";

    /// A reference table has the same rows on every shard: each would give those that find no partner
    /// there.
    OuterJoin { kept: String }: "the outer join keeps rows of {kept}, which every shard has";

    /// The subquery would see the rows of one shard.
    Subquery { table: String }: "the sharded table {table} stands in a subquery";

    /// Rows that belong together may be on different shards, unless each column of the sharding key of
    /// one table equals that of the other.
    NotJoinedOnKey { left: String, right: String }:
        "{left} and {right} are not joined on their whole sharding keys";

    /// `@a := 1` and the like would be set by each shard; on MySQL each would warn of SQL_CALC_FOUND_ROWS.
    SessionState: "it sets session state";

    /// @@port, VERSION() and the like: several shards would give several values in one answer.
    ServerValue: "it asks for a value that each server has for itself";

    /// The parser is known to read some constructs in another way than servers do; conditions beside them
    /// do not count as keys.
    UnreadSyntax: "its syntax is not read for routing";

    /// UPDATE and DELETE with these change rows that depend on rows of other shards.
    WriteWith { verb: &'static str, what: &'static str }: "the {verb} has {what}";

    /// The single table is on one shard; the other rows are elsewhere too.
    SingleTable: "it combines a single table with rows of other shards";
}

obstacles! {
    /// Why a table cannot be placed by a rule.
    RuleObstacle:

    /// The rule itself is wrong: its syntax, its bounds, or shards that are not there.
    Rule { why: String }: "{why}";

    /// The names are those of columns, and a key of more would cost each statement.
    KeyColumns { max: usize }: "a sharding key has 1 to {max} columns";

    /// Sharding keys are columns of the table.
    NoColumn { column: String }: "there is no column {column}";

    /// Each column counts once.
    Twice { column: String }: "the column {column} stands twice in the sharding key";

    /// A value in a unique key may be on any shard, unless the key says on which.
    UniqueKey { key: String, columns: String, missing: String }:
        "the unique key {key} ({columns}) does not contain the sharding key column {missing}, so no shard \
         could tell whether a value is unique; add the column to the key, make it a plain index, or shard \
         by another column";

    /// The server computes it after the row has been sent to its shard.
    Generated { column: String }:
        "{column} is a generated column; the proxy does not know its value when a row is inserted";

    /// Rows would no longer be where their key says.
    OnUpdate { column: String, clock: String }:
        "{column} has ON UPDATE {clock}: the server would change it with any UPDATE of the row, which \
         would no longer be where its key says";

    /// What is equal to the server must be equal to the proxy.
    Collation { column: String, collation: String }:
        "{column} has the collation {collation}, whose equality Shardwright does not know exactly; use a \
         _bin, _general_ci or _unicode_ci collation of utf8mb4 for it";

    /// Floating-point numbers and the like are not equal to what they are written as.
    NotExact { column: String, data_type: String }:
        "{column} is of type {data_type}, which cannot be compared exactly; a sharding key may be an \
         integer, DECIMAL, DATE, DATETIME, CHAR, VARCHAR, BINARY, VARBINARY or UUID";

    /// Versions of servers sort UUIDs differently, and not as they are written.
    NoOrder { column: String }:
        "{column} is a UUID, and servers sort these in their own ways; SHARD BY HASH ({column})";

    /// WITH names a table whose rows these are to live with.
    WithNothing { table: String }: "WITH {table}: there is no such table";

    /// A table that is on one shard has no rule to share.
    WithUnsharded { table: String }: "WITH {table}: that table is not sharded";

    /// Tables are colocated by equal keys.
    WithOther { table: String }:
        "WITH {table}: the function or the types of the keys differ, so equal keys would not live \
         together";

    /// A trigger sees one shard. On tables with rows on several it may compute columns of its row from that
    /// row, constants and functions that are known, and refuse the row with SIGNAL. Its statements on other
    /// rows must each name one table of its database, with lists of columns and without joins.
    Trigger { trigger: String, event: String }:
        "its trigger {trigger} ({event}) does more than compute columns of its row or refuse it, in ways \
         that are not known to stay on the row's shard; do its work in the client's statements";

    /// It may read reference tables, and use the rows with its row's key in tables of the same group.
    TriggerBeyondShard { trigger: String, table: String, why: &'static str }:
        "its trigger {trigger} runs inside one server and uses {table}, {why}";

    /// The row would no longer be where its key says.
    TriggerSetsKey { trigger: String, column: String }:
        "its trigger {trigger} sets {column}, which the table is sharded by, and the row would not be \
         where its key says";

    /// A server gives an id behind the trigger, which sees 0 there; and what a trigger gives may be the id
    /// of a row on another shard.
    TriggerUsesId { trigger: String, column: String }:
        "its trigger {trigger} uses NEW.{column}, whose values come from the metadata service: leave the \
         column out, or read it in an AFTER trigger";

    /// A reference table has the same rows on every shard.
    TriggerOfCopies { trigger: String }:
        "its trigger {trigger} would run for each copy of a row by itself, and copies could come to \
         differ; do its work in the client's statements";

    /// A reference table has the same rows on every shard.
    DefaultDiffers { column: String, function: String }:
        "the default of {column} calls {function}(), which would give each copy of a row another value";

    /// Rows would no longer be where their key says.
    ForeignKey { clause: &'static str, refers_to: String, column: String, table: String }:
        "{clause} of the foreign key to {refers_to} would let the server change {column}, which {table} \
         is sharded by, and the row would no longer be where its key says";
}

impl From<RuleObstacle> for String {
    fn from(obstacle: RuleObstacle) -> String {
        obstacle.to_string()
    }
}
