//! Errors for empty statements and invalid SQL syntax.

area! {
    "SQL syntax": SqlError

    /// The statement contains only whitespace and comments.
    EmptyQuery = ER_EMPTY_QUERY, Mistake, No: "Query was empty";

    /// The proxy found a syntax error while parsing the statement for routing. Statements on unsharded tables
    /// are parsed only by their shard, which returns its own message for this error.
    Syntax { detail: String } = ER_PARSE_ERROR, Mistake, No: "You have an error in your SQL syntax: {detail}";
}
