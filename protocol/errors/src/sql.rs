//! Errors for empty or oversized statements and for invalid SQL syntax.

area! {
    "SQL syntax": SqlError

    /// The statement contains only whitespace and comments.
    EmptyQuery = ER_EMPTY_QUERY, Mistake, No: "Query was empty";

    /// The proxy found a syntax error while parsing the statement for routing. Statements on unsharded tables
    /// are parsed only by their shard, which returns its own message for this error.
    Syntax { detail: String } = ER_PARSE_ERROR, Mistake, No: "You have an error in your SQL syntax: {detail}";

    /// Each name, value, operator and comma is a token. The rows of an INSERT without subqueries do not
    /// count.
    TooManyTokens { max: usize } = ER_CAPACITY_EXCEEDED, Mistake, No:
        "The statement has more than {max} tokens; split it, or load long lists of values into a table";

    /// The proxy limits the work for one statement, because other sessions wait meanwhile. The limit does not
    /// depend on load.
    PlanningLimit { resource: &'static str } = ER_CAPACITY_EXCEEDED, Mistake, No:
        "Planning the statement needs too much {resource}; use fewer tables, subqueries or expressions";

    /// The limit applies to SHOW, DESCRIBE and COM_FIELD_LIST, where a very long pattern can crash a server.
    PatternTooLong { max: usize, wildcards: usize } = ER_WRONG_ARGUMENTS, Mistake, No:
        "The LIKE pattern has more than {max} bytes or {wildcards} percent signs; use a shorter one";
}
