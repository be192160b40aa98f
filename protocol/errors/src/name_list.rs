//! Formatting of name lists in error messages.

use std::fmt;

/// A list of shard, table or column names, displayed comma-separated, or as `none` if empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameList(Vec<String>);

impl<T: ToString> FromIterator<T> for NameList {
    fn from_iter<I: IntoIterator<Item = T>>(names: I) -> Self {
        Self(names.into_iter().map(|n| n.to_string()).collect())
    }
}

impl fmt::Display for NameList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, rest)) = self.0.split_first() else {
            return f.write_str("none");
        };
        f.write_str(first)?;
        rest.iter().try_for_each(|name| write!(f, ", {name}"))
    }
}
