//! Response types of `GET /v1/administrators`.

use catalog::administrator::AccessRole;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A person with a login for the dashboard and the admin API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdministratorView {
    /// Login name.
    pub name: String,
    /// What the person may do.
    pub role: AccessRole,
}
