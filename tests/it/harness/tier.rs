//! Test tiers, which control how often tests repeat. `make test` covers every behavior and every kind of
//! fault once; `make soak` sets `SHARDWRIGHT_SOAK` and repeats them to find races.

use std::fmt::Debug;
use std::str::FromStr;

/// Returns `soak` in a soak run and `test` otherwise.
pub fn by_tier<T>(test: T, soak: T) -> T {
    if std::env::var_os("SHARDWRIGHT_SOAK").is_some() {
        soak
    } else {
        test
    }
}

/// Like [`by_tier`], but the environment variable `variable` overrides both values.
pub fn count<T: FromStr<Err: Debug>>(variable: &str, test: T, soak: T) -> T {
    std::env::var(variable).map_or(by_tier(test, soak), |n| n.parse().expect(variable))
}
