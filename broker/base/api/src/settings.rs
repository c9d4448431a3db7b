//! Descriptions of the topic settings.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// All available topic settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSettingList {
    /// The settings, ordered by name.
    pub settings: Vec<TopicSetting>,
}

/// The description of a topic setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSetting {
    /// The setting's name.
    pub name: String,
    /// A description of what the setting does.
    pub meaning: String,
    /// A description of the allowed values.
    pub rule: String,
    /// The value that applies if the setting is not set.
    pub default_value: Value,
    /// The unit of the value: `ms` or `bytes`; null for other settings.
    #[schema(required = true)]
    pub unit: Option<String>,
}
