//! Errors of the statements that manage the partitions of range and list rules.

area! {
    "Range and list partitions": PartitionError

    /// A job is adding, dropping, truncating or reorganizing the partition. Rows of other partitions can be
    /// written meanwhile.
    PartitionFenced { table: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Cannot write this row of {table} while its partition is being changed; retry when the job has ended \
         (SHOW DDL JOBS)";

    /// A transaction that has written rows of the table did not end within `lock_wait_timeout`.
    PartitionLockTimeout = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Lock wait timeout exceeded; a transaction still uses rows of the partition, retry when it has ended";

    /// A range rule takes VALUES LESS THAN, and a list rule VALUES IN or DEFAULT.
    PartitionValuesKind { table: String, partition: String, expected: &'static str }
        = ER_PARTITION_WRONG_VALUES_ERROR, Mistake, No:
        "Partition {partition} does not match the sharding rule of {table}; define it with {expected}";

    /// ADD PARTITION appends to a range rule, and no key is above MAXVALUE.
    PartitionAfterMaxValue { table: String, last: String } = ER_PARTITION_MAXVALUE_ERROR, Mistake, No:
        "MAXVALUE can only be used in last partition definition; split it with ALTER TABLE {table} \
         REORGANIZE PARTITION {last}";

    /// ADD PARTITION appends to a range rule. REORGANIZE PARTITION splits an existing partition.
    PartitionBoundOrder { table: String } = ER_RANGE_NOT_INCREASING_ERROR, Mistake, No:
        "VALUES LESS THAN value must be strictly increasing for each partition of {table}";

    /// Each value belongs to one partition of a list rule.
    PartitionValueRepeated { table: String, why: String }
        = ER_MULTIPLE_DEF_CONST_IN_LIST_PART_ERROR, Mistake, No:
        "Multiple definition of same constant in list partitioning of {table}: {why}";

    /// The limit is that of a single server.
    TooManyPartitions { table: String, max: usize } = ER_TOO_MANY_PARTITIONS_ERROR, Mistake, No:
        "Too many partitions: {table} can have at most {max}; drop or merge some";

    /// `shardctl table show` and SHOW CREATE TABLE list the partitions.
    PartitionList { table: String, verb: &'static str, partition: String }
        = ER_PARTITION_DOES_NOT_EXIST, Mistake, No:
        "Error in list of partitions to {verb}: {table} has no partition {partition}, or it is named twice";

    /// A rule needs at least one partition.
    LastPartition { table: String } = ER_DROP_LAST_PARTITION, Mistake, No:
        "Cannot remove all partitions of {table}, use DROP TABLE instead";

    /// Partition names are compared without regard to case.
    PartitionNameTaken { table: String, partition: String } = ER_SAME_NAME_PARTITION, Mistake, No:
        "Duplicate partition name {partition} in {table}";

    /// The range partitions that one statement replaces must be adjacent.
    PartitionsNotAdjacent { table: String } = ER_CONSECUTIVE_REORG_PARTITIONS, Mistake, No:
        "When reorganizing a set of partitions of {table} they must be in consecutive order";

    /// The new partitions must cover the keys of those that they replace.
    PartitionRangeChanged { table: String } = ER_REORG_OUTSIDE_RANGE, Mistake, No:
        "Reorganize of range partitions of {table} cannot change total ranges except for last partition \
         where it can extend the range";

    /// A single server would discard these rows.
    PartitionRowsUncovered { table: String } = ER_NO_PARTITION_FOR_GIVEN_VALUE, Mistake, No:
        "{table} has rows that none of the new partitions accepts; list their values, or delete them first";

    /// Removing a partition's rows neither checks foreign keys nor cascades. It is allowed if each foreign
    /// key to the table contains the sharding key, and the child table has no rows in the partition.
    PartitionReferenced { table: String, child: String, remedy: &'static str }
        = ER_TRUNCATE_ILLEGAL_FK, Mistake, No:
        "Cannot remove the rows of a partition of {table}, which a foreign key of {child} references; \
         {remedy}";

    /// `shardctl table show` and SHOW CREATE TABLE list the partitions.
    UnknownPartition { table: String, partition: String } = ER_UNKNOWN_PARTITION, Mistake, No:
        "Unknown partition '{partition}' in table '{table}'";

    /// The DEFAULT partition already has the values of any new partition.
    PartitionBesideDefault { table: String, default: String } = ER_PARTITION_DEFAULT_ERROR, Mistake, No:
        "{table} has a DEFAULT partition, and can have only one; split it with REORGANIZE PARTITION \
         {default}";

    /// The statement would not have the effect that it has on a single server. The message has the reason.
    UnsupportedPartitionChange { table: String, why: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Cannot change the partitions of {table}: {why}";
}
