//! Runs a statement on the proxy and on the reference server, and checks both responses against its marks.

use super::{Claim, Condition, Corpus, Line};
use crate::harness::cluster::{connect, effective_mode, forced_plan, plain, shared};
use crate::postgres::{NOT_ON_POSTGRES, ON_PG1};
use crate::query::compare::{Pair, Seen, see};
use mysql_async::{Conn, Params};

/// The code with which the proxy refuses a statement.
const NOT_SUPPORTED: u16 = 1235;

/// Where and how to execute a statement.
pub struct Execution<'c> {
    /// A session on the proxy.
    pub ours: &'c mut Conn,
    /// A session on the reference server.
    pub theirs: &'c mut Conn,
    /// The parameters of a prepared statement; `None` selects the text protocol.
    pub params: Option<Params>,
    /// Sort the rows, even if the statement is not marked `sorted`.
    pub in_any_order: bool,
}

/// Collects the differences, the unmarked errors and refusals, and the marks that do not hold.
pub struct Checker {
    conditions: Vec<Condition>,
    was_refused: bool,
    /// The number of executions whose responses were compared.
    pub compared: usize,
    pub violations: Vec<String>,
}

impl Checker {
    /// Creates a checker for shards of the same kind as `reference`, in the transaction mode of `proxy`.
    pub async fn new(proxy: &Conn, reference: &Conn) -> Checker {
        let mut conditions = match reference.server_version() {
            (8, 0, _) => vec![Condition::MySql, Condition::MySql80],
            (8, ..) => vec![Condition::MySql],
            (9, ..) => vec![Condition::MySql, Condition::MySql9],
            _ => vec![Condition::MariaDb],
        };
        if conditions.contains(&Condition::MariaDb) {
            // In another session, so that the compared ones have the same history.
            let mut session = Conn::new(proxy.opts().clone()).await.unwrap();
            if effective_mode(&mut session).await == "compensating" {
                conditions.push(Condition::Compensating);
            }
        }
        conditions.extend(forced_plan().as_deref().map(Condition::parse));
        Checker {
            conditions,
            was_refused: false,
            compared: 0,
            violations: Vec::new(),
        }
    }

    /// Declares a condition that holds for all executions.
    pub fn add(&mut self, condition: Condition) {
        self.conditions.push(condition);
    }

    /// Whether `condition` holds for all executions.
    pub fn has(&self, condition: Condition) -> bool {
        self.conditions.contains(&condition)
    }

    /// Executes a statement on both sides. `agree` receives the proxy's response, then the reference's.
    pub async fn compare(
        &mut self,
        line: &Line,
        execution: Execution<'_>,
        agree: impl Fn(&Seen, &Seen) -> bool,
    ) {
        let prepared = execution.params.is_some();
        let protocol = if prepared {
            Condition::Prepared
        } else {
            Condition::Text
        };
        let claims = line.claims(&[&self.conditions[..], &[protocol]].concat());
        // Only the proxy has a refusal to show.
        let shows_refusal = self.was_refused && line.sql == "SHOW WARNINGS";
        if claims.contains(&Claim::Skipped) || shows_refusal {
            return;
        }
        let marked_error = claims.iter().find_map(|claim| match claim {
            Claim::Error(code) => Some(*code),
            _ => None,
        });
        let sorted = execution.in_any_order || claims.contains(&Claim::Sorted);
        let params = execution.params.unwrap_or(Params::Empty);
        let ours = see(execution.ours, &line.sql, prepared, params.clone(), sorted).await;
        self.was_refused = self.is_refusal(&ours) && ours.error() != marked_error;
        let mut problems = Vec::new();
        match (self.was_refused, claims.contains(&Claim::Refused)) {
            (true, false) => problems.push(format!("unmarked refusal: {}", ours.shown())),
            (false, true) => problems.push(format!("marked as refused, but: {}", ours.shown())),
            _ => {}
        }
        // A refused statement must not change the reference either.
        if !self.was_refused || marked_error.is_some() {
            let sql = line.sql.trim_end_matches(ON_PG1);
            let theirs = see(execution.theirs, sql, prepared, params, sorted).await;
            if theirs.error() != marked_error {
                problems.push(match marked_error {
                    None => format!("unmarked error: {}", theirs.shown()),
                    Some(code) => format!("marked as error {code}, but: {}", theirs.shown()),
                });
            }
            if !self.was_refused {
                self.compared += 1;
                let has_same_code = ours.error().is_some() && ours.error() == theirs.error();
                let agrees =
                    has_same_code && claims.contains(&Claim::SameCode) || agree(&ours, &theirs);
                match (agrees, claims.contains(&Claim::Differs)) {
                    (false, false) => problems.push(format!(
                        "differs:\n  ours:   {}\n  theirs: {}",
                        ours.shown(),
                        theirs.shown()
                    )),
                    (true, true) => problems.push("marked as different, but agrees".to_string()),
                    _ => {}
                }
            }
        }
        for problem in problems {
            let violation = format!(
                "{} ({protocol:?}): {problem}\n  in {:.2000}",
                line.place, line.sql
            );
            // Reads are repeated.
            if !self.violations.contains(&violation) {
                self.violations.push(violation);
            }
        }
    }

    fn is_refusal(&self, seen: &Seen) -> bool {
        seen.error() == Some(NOT_SUPPORTED)
            || seen.error() == Some(NOT_ON_POSTGRES) && self.has(Condition::Postgres)
    }

    /// Asserts that there are no violations, and that more than `at_least` executions were compared.
    pub fn check(&self, at_least: usize) {
        assert_none(&self.violations);
        assert!(self.compared > at_least, "{} compared", self.compared);
    }
}

/// Fails with all `violations`, if there are any.
pub fn assert_none(violations: &[String]) {
    let list = violations.join("\n");
    assert!(list.is_empty(), "{} violations:\n{list}", violations.len());
}

#[tokio::test]
async fn unmarked_failures_and_marks_that_do_not_hold_are_violations() {
    let ours = connect(shared().port).await;
    let mut pair = Pair::between(ours, connect(plain().shard_port).await, "marks").await;
    let text = "DO missing
        error 1054: DO missing
        error 1146: DO missing
        error 1054: DO 1
        error 1054 on mysql, postgres: DO missing
        SET NAMES gbk
        refused on mysql, mariadb+text: SET NAMES gbk
        refused on mariadb+prepared: SET NAMES gbk
        refused: DO 1
        differs: DO 1
        SHOW SHARDS
        error 1064: differs: SHOW SHARDS
        -- mark: skipped on mariadb
        DO missing
        -- mark: none
        DO missing";
    pair.run(&Corpus::parse("marks", text)).await;
    let violations = pair.violations();
    let number = |violation: &String| violation.split([':', ' ']).nth(1).unwrap().parse().unwrap();
    let lines: Vec<u32> = violations.iter().map(number).collect();
    assert_eq!(
        lines,
        [1, 3, 4, 5, 6, 8, 9, 10, 11, 11, 16],
        "{violations:#?}"
    );
}
