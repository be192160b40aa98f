//! Exports list-append histories as EDN, the input format of Elle, so that they can be verified with an
//! independent checker.

use super::history_checker::{End, Lists, Op, Txn};
use std::path::PathBuf;

fn op_text(op: &Op, with_result: bool) -> String {
    match op {
        Op::Append(k, v) => format!("[:append {k} {v}]"),
        Op::Read(k, _) if !with_result => format!("[:r {k} nil]"),
        Op::Read(k, seen) => format!("[:r {k} {}]", format!("{seen:?}").replace(',', "")),
    }
}

/// Formats a history with one event per line; the last transaction reads the final lists. Times are not
/// recorded, so each transaction is its own process and all begin before the first ends. This claims no order
/// that was not observed.
pub fn text(history: &[Txn], lists: &Lists) -> String {
    let event = |process: usize, txn: &Txn, kind: &str| {
        let ops: Vec<String> = txn.ops.iter().map(|op| op_text(op, kind == "ok")).collect();
        format!(
            ":type :{kind}, :process {process}, :f :txn, :value [{}]",
            ops.join(" ")
        )
    };
    let begun = history
        .iter()
        .enumerate()
        .map(|(n, txn)| event(n, txn, "invoke"));
    let ended = history.iter().enumerate().map(|(n, txn)| match txn.end {
        End::Committed => event(n, txn, "ok"),
        End::Aborted => event(n, txn, "fail"),
        End::Unknown => event(n, txn, "info"),
    });
    let last = Txn {
        ops: lists.iter().map(|(k, l)| Op::Read(*k, l.clone())).collect(),
        end: End::Committed,
    };
    let last = ["invoke", "ok"].map(|kind| event(history.len(), &last, kind));
    let events = begun.chain(ended).chain(last).enumerate();
    events
        .map(|(index, event)| format!("{{:index {index}, {event}}}\n"))
        .collect()
}

/// Writes a history to the directory SHARDWRIGHT_HISTORIES. If that is unset, writes only failed histories,
/// under `target`.
pub fn export(name: &str, text: &str, failed: bool) -> Option<PathBuf> {
    let wanted = std::env::var_os("SHARDWRIGHT_HISTORIES").map(PathBuf::from);
    let dir = wanted.or_else(|| failed.then(|| env!("CARGO_TARGET_TMPDIR").into()))?;
    std::fs::create_dir_all(&dir).unwrap();
    let file = dir.join(format!("{name}.edn"));
    std::fs::write(&file, text).unwrap();
    Some(file)
}

#[test]
fn history_is_written_in_elle_format() {
    let txn = |ops, end| Txn { ops, end };
    let history = [
        txn(
            vec![Op::Append(1, 5), Op::Read(1, vec![4, 5])],
            End::Committed,
        ),
        txn(vec![Op::Read(1, vec![]), Op::Append(1, 4)], End::Unknown),
    ];
    let expected = [
        "{:index 0, :type :invoke, :process 0, :f :txn, :value [[:append 1 5] [:r 1 nil]]}",
        "{:index 1, :type :invoke, :process 1, :f :txn, :value [[:r 1 nil] [:append 1 4]]}",
        "{:index 2, :type :ok, :process 0, :f :txn, :value [[:append 1 5] [:r 1 [4 5]]]}",
        "{:index 3, :type :info, :process 1, :f :txn, :value [[:r 1 nil] [:append 1 4]]}",
        "{:index 4, :type :invoke, :process 2, :f :txn, :value [[:r 1 nil]]}",
        "{:index 5, :type :ok, :process 2, :f :txn, :value [[:r 1 [4 5]]]}",
    ];
    let text = text(&history, &Lists::from([(1, vec![4, 5])]));
    assert_eq!(text.lines().collect::<Vec<_>>(), expected);
}
