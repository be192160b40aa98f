//! Refusals for statements that administer a single server. Each error names an alternative.

use crate::Refusal;
use errors::AdminError;

pub(crate) fn administration(what: &str) -> Refusal {
    let what = what.to_string();
    AdminError::ServerAdministration { what }.into()
}

pub(crate) fn state_of_one(what: &str) -> Refusal {
    let what = what.to_string();
    AdminError::ServerState { what }.into()
}

pub(crate) fn set_global() -> Refusal {
    AdminError::SetGlobal.into()
}

pub(crate) fn xa() -> Refusal {
    AdminError::Xa.into()
}
