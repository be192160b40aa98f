//! The settings that affect a plain read. Sessions that differ only in other settings share a pipeline.

use super::{Interner, Settings};
use std::rc::Rc;

/// Settings that do not affect a plain read: an autocommit SELECT from base tables without locks, variables
/// or calls that may modify rows. All unlisted settings are assumed to affect it.
const IRRELEVANT_TO_READS: [&str; 16] = [
    // A statement outside a transaction is its own transaction either way.
    "autocommit",
    "tx_read_only",
    "transaction_read_only",
    // These affect only writes.
    "auto_increment_increment",
    "auto_increment_offset",
    "foreign_key_checks",
    "unique_checks",
    "sql_safe_updates",
    "sql_warnings",
    "bulk_insert_buffer_size",
    "low_priority_updates",
    // A plain read never waits for row locks. (lock_wait_timeout does apply, behind DDL.)
    "innodb_lock_wait_timeout",
    // These concern the client connection, which the proxy owns.
    "wait_timeout",
    "interactive_timeout",
    "net_read_timeout",
    "net_write_timeout",
];

impl Settings {
    /// Returns the subset that affects plain reads, which excludes user variables.
    fn relevant_to_plain_reads(&self) -> Settings {
        let relevant = |k: &str| !k.starts_with('@') && !IRRELEVANT_TO_READS.contains(&k);
        let values = self.values.iter().filter(|(k, _)| relevant(k));
        Settings {
            values: values.map(|(k, v)| (k.clone(), v.clone())).collect(),
            plain_reads: Default::default(),
        }
    }
}

impl Interner {
    /// Returns the interned subset of the interned `settings` that affects plain reads. The result is cached.
    pub fn for_plain_reads(&mut self, settings: &Rc<Settings>) -> Rc<Settings> {
        if let Some(known) = settings.plain_reads.get() {
            return known.as_ref().unwrap_or(settings).clone();
        }
        let relevant = settings.relevant_to_plain_reads();
        // Avoid a reference cycle with itself, which would never be freed.
        let of_others = (relevant != **settings).then(|| self.intern(relevant));
        let cached = settings.plain_reads.get_or_init(|| of_others);
        cached.as_ref().unwrap_or(settings).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relevant_settings_separate_sessions() {
        let mut interner = Interner::default();
        let mut of = |list: &[(&str, &str)]| {
            let mut s = Settings::default();
            list.iter().for_each(|(k, v)| s.set(k, v));
            let s = interner.intern(s);
            interner.for_plain_reads(&s)
        };
        let fresh = of(&[]);
        for list in [
            &[("foreign_key_checks", "0"), ("net_write_timeout", "600")][..],
            &[("@x", "1"), ("wait_timeout", "28800")],
            &[("innodb_lock_wait_timeout", "2"), ("sql_safe_updates", "1")],
        ] {
            assert!(Rc::ptr_eq(&fresh, &of(list)), "{list:?}");
        }
        for list in [
            &[("sql_mode", "''")][..],
            &[("time_zone", "'+01:00'")],
            &[("lock_wait_timeout", "2")],
            &[("tx_isolation", "'READ-UNCOMMITTED'")],
            &[("names", "latin1")],
            &[("some_new_variable", "1")],
        ] {
            assert!(!Rc::ptr_eq(&fresh, &of(list)), "{list:?}");
        }
        let one = of(&[("time_zone", "'+01:00'"), ("unique_checks", "0")]);
        assert!(Rc::ptr_eq(&one, &of(&[("time_zone", "'+01:00'")])));
    }
}
