//! Parses the latest deadlock out of SHOW ENGINE INNODB STATUS.

use crate::literals::Literals;
use stats::evidence::LockClient;
use std::collections::BTreeSet;

/// A deadlock that one server detected and resolved.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerDeadlock {
    /// Tells this deadlock from others on the same server.
    pub id: String,
    /// The indexes whose rows were locked, such as ``PRIMARY of `shop`.`orders` ``.
    pub indexes: Vec<String>,
    /// The threads in the cycle, the victim first.
    pub clients: Vec<LockClient>,
}

/// Parses the lines of one transaction: its thread, and then its statement.
fn client(section: &str, literals: Literals) -> Option<LockClient> {
    let (_, rest) = section.split_once(" thread id ")?;
    let (header, statement) = rest.split_once('\n').unwrap_or((rest, ""));
    Some(LockClient {
        thread: header.split(',').next()?.parse().ok()?,
        statement: literals.display(statement.trim()),
        is_running: true,
        ..Default::default()
    })
}

fn index(line: &str) -> Option<String> {
    let (_, rest) = line.strip_prefix("RECORD LOCKS ")?.split_once(" index ")?;
    Some(rest.split_once(" trx id ")?.0.replace(" of table ", " of "))
}

/// Describes the row lock in `line`, if it is of the transaction that `section` is about.
fn lock(line: &str, section: &str) -> Option<String> {
    let (id, _) = section.strip_prefix("TRANSACTION ")?.split_once(',')?;
    let (_, mode) = line.split_once(&format!(" trx id {id} "))?;
    Some(match mode.strip_suffix(" waiting") {
        Some(mode) => format!("Waited for {}: {mode}", index(line)?),
        None => format!("Held {}: {mode}", index(line)?),
    })
}

impl ServerDeadlock {
    /// Parses the status text; `None` if it reports no deadlock.
    pub fn parse(status: &str, literals: Literals) -> Option<Self> {
        let (_, report) = status.split_once("LATEST DETECTED DEADLOCK\n")?;
        let (report, rest) = report.split_once("\n*** WE ROLL BACK TRANSACTION (")?;
        let victim: usize = rest.split(')').next()?.parse().ok()?;
        let mut deadlock = Self::default();
        for section in report.split("\n*** ") {
            let (title, body) = section.split_once('\n').unwrap_or_default();
            if title.ends_with(") TRANSACTION:") {
                deadlock.id += body.lines().next()?;
                let mut client = client(body, literals)?;
                let locks = BTreeSet::from_iter(report.lines().filter_map(|line| lock(line, body)));
                client.transaction.extend(locks);
                deadlock.clients.push(client);
            } else {
                deadlock.indexes.extend(body.lines().next().and_then(index));
            }
        }
        deadlock.indexes.sort();
        deadlock.indexes.dedup();
        deadlock
            .clients
            .get_mut(..victim)
            .filter(|c| !c.is_empty())?
            .rotate_right(1);
        Some(deadlock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATUS: &str = "\
LATEST DETECTED DEADLOCK
------------------------
2026-01-02 03:35:55 140222931121856
*** (1) TRANSACTION:
TRANSACTION 1312, ACTIVE 2 sec starting index read
MySQL thread id 15, OS thread handle 140223574017728, query id 28 localhost root updating
update t set c='secret'
where e=1

*** (1) WAITING FOR THIS LOCK TO BE GRANTED:
RECORD LOCKS space id 2 page no 5 n bits 552 index PRIMARY of table `d`.`t` trx id 1312 lock_mode X waiting
 0: len 4; hex 80000065; asc secret;;
*** (2) TRANSACTION:
TRANSACTION 1311, ACTIVE 2 sec starting index read
MariaDB thread id 14, OS thread handle 140223838705344, query id 36 localhost root Updating
delete from t where id=102
*** WAITING FOR THIS LOCK TO BE GRANTED:
RECORD LOCKS space id 2 page no 5 n bits 552 index PRIMARY of table `d`.`t` trx id 1311 lock_mode X waiting
*** WE ROLL BACK TRANSACTION (2)
";

    #[test]
    fn the_victim_comes_first_and_values_are_hidden() {
        let deadlock = ServerDeadlock::parse(STATUS, Literals::Hidden).unwrap();
        let clients = Vec::from_iter(deadlock.clients.iter().map(|c| (c.thread, &*c.statement)));
        let expected = [
            (14, "DELETE FROM t WHERE id = ?"),
            (15, "UPDATE t SET c = ? WHERE e = ?"),
        ];
        assert_eq!(clients, expected);
        assert_eq!(deadlock.indexes, ["PRIMARY of `d`.`t`"]);
        for end in 0..STATUS.len() - 3 {
            assert_eq!(
                ServerDeadlock::parse(&STATUS[..end], Literals::Hidden),
                None
            );
        }
    }
}
