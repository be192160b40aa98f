//! A read that starts after a change was acknowledged includes that change.

use crate::sim::history::History;

pub fn check(history: &History) -> Result<(), String> {
    for read in &history.reads {
        for a in history.acknowledged.iter().filter(|a| a.at < read.from) {
            if !read.requests.contains(&a.request) {
                return Err(format!(
                    "{} was acknowledged at {:?} ({:?}), a read from {:?} to {:?} does not have it",
                    a.request, a.at, a.result, read.from, read.until
                ));
            }
        }
    }
    Ok(())
}
