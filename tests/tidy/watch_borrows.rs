//! A borrow of a watch channel is a read lock. A function that is called while one is held and borrows the
//! channel again deadlocks if a sender is waiting by then, which a test would only rarely provoke.

use crate::source::sources;

#[test]
fn a_watched_value_is_cloned_before_the_call_that_takes_it() {
    for source in sources() {
        let code = source.code.lines().take(source.tests_begin());
        for line in code.filter(|line| !line.trim_start().starts_with("let (")) {
            let borrows = [".borrow_and_update()", ".watch().borrow()"];
            let is_argument = |borrow: &&str| line.contains(&format!("{borrow}.clone())"));
            assert!(
                !borrows.iter().any(is_argument),
                "{}: the borrow lasts for the whole call; clone it in a `let` first: {line}",
                source.path.display()
            );
        }
    }
}
