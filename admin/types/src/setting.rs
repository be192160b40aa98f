//! Response type of `GET /v1/settings`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A cluster setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SettingView {
    /// Setting name.
    pub name: String,
    /// Current value.
    pub value: String,
    /// Default value.
    pub default: String,
    /// Description of the allowed values.
    pub range: String,
    /// Description of the setting.
    pub help: String,
}
