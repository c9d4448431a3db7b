//! Descriptions of the settings of topics.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// All settings of topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSettingList {
    /// The settings, by name.
    pub settings: Vec<TopicSetting>,
}

/// A setting of topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSetting {
    /// Its name.
    pub name: String,
    /// Its effect, in words.
    pub meaning: String,
    /// The allowed values, in words.
    pub rule: String,
    /// The value in use if it is not set.
    pub default_value: Value,
    /// `ms` or `bytes`; null for other values.
    #[schema(required = true)]
    pub unit: Option<String>,
}
