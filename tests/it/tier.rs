//! How often tests repeat themselves. `make test` meets every behaviour and every kind of fault once;
//! `make soak` sets SHARDWRIGHT_SOAK and repeats them, to find races.

use std::fmt::Debug;
use std::str::FromStr;

/// The value for the tier that runs.
pub fn by_tier<T>(test: T, soak: T) -> T {
    if std::env::var_os("SHARDWRIGHT_SOAK").is_some() {
        soak
    } else {
        test
    }
}

/// Like [`by_tier`], unless an environment variable gives the number.
pub fn count<T: FromStr<Err: Debug>>(variable: &str, test: T, soak: T) -> T {
    std::env::var(variable).map_or(by_tier(test, soak), |n| n.parse().expect(variable))
}
