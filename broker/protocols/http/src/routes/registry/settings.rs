//! The config and the mode, of the registry and of each subject. A subject without its own has that of the registry.

use levada_api::registry::{AlterRegistryConfig, ModeBody, RegistryConfig};
use levada_api::{ErrorCode, Problem};
use levada_engine::{Engine, RegistrySettings, SettingsChange};
use levada_model::{Compatibility, CompatibilityPolicy, Principal, RegistryMode, Subject};

use super::{DefaultToGlobal, Force, Reply, SubjectSegment};
use crate::request::{RegistryBody, RegistryParams, SchemaSubjectPath, one_of};
use crate::response::{ConfluentProblem, Json};
use crate::state::EngineCall;

/// Confluent's code for an invalid config.
const INVALID_CONFIG: u32 = 42203;
/// Confluent's code for an invalid mode.
const INVALID_MODE: u32 = 42204;

/// Describe the schema registry's global config, such as the compatibility level
#[utoipa::path(get, path = "/config", operation_id = "describe_registry_config", tag = "Schemas",
    responses((status = 200, description = "The config", body = RegistryConfig)))]
pub(super) async fn describe_config(EngineCall(engine, who): EngineCall) -> Reply<RegistryConfig> {
    Ok(config_of(engine.registry_settings(&who, None).await?[0]))
}

/// Change the schema registry's global config, such as the compatibility level
#[utoipa::path(put, path = "/config", operation_id = "alter_registry_config", tag = "Schemas",
    request_body = AlterRegistryConfig,
    responses(
        (status = 200, description = "The settings that were changed", body = AlterRegistryConfig),
        (status = 422, description = "42203: invalid config; 42205: the current mode forbids the change"),
    ))]
pub(super) async fn alter_config(
    EngineCall(engine, who): EngineCall,
    RegistryBody(body): RegistryBody<AlterRegistryConfig, INVALID_CONFIG>,
) -> Reply<AlterRegistryConfig> {
    change_config(&engine, &who, None, body).await
}

/// Reset the schema registry's global config
#[utoipa::path(delete, path = "/config", operation_id = "delete_registry_config", tag = "Schemas",
    responses(
        (status = 200, description = "The previous config", body = RegistryConfig),
        (status = 422, description = "42205: the current mode forbids the change"),
    ))]
pub(super) async fn delete_config(EngineCall(engine, who): EngineCall) -> Reply<RegistryConfig> {
    Ok(config_of(engine.change_registry_settings(&who, None, SettingsChange::DeleteConfig).await?))
}

/// Describe the config of a subject
#[utoipa::path(get, path = "/config/{subject}", operation_id = "describe_subject_config", tag = "Schemas",
    params(SubjectSegment, DefaultToGlobal),
    responses(
        (status = 200, description = "The config", body = RegistryConfig),
        (status = 404, description = "40408: the subject has no config of its own"),
        (status = 422, description = "42208: invalid subject"),
    ))]
pub(super) async fn describe_subject_config(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<RegistryConfig> {
    let [own, effective] = engine.registry_settings(&who, Some(&subject)).await?;
    let has_own = RegistrySettings { mode: None, ..own } != RegistrySettings::default();
    if has_own || params.default_to_global {
        Ok(config_of(effective))
    } else {
        Err(none_of_its_own(40408, &subject, "config"))
    }
}

/// Change the config of a subject
///
/// The subject does not need to have any versions yet.
#[utoipa::path(put, path = "/config/{subject}", operation_id = "alter_subject_config", tag = "Schemas",
    params(SubjectSegment), request_body = AlterRegistryConfig,
    responses(
        (status = 200, description = "The settings that were changed", body = AlterRegistryConfig),
        (status = 422, description = "42203: invalid config; 42205: the current mode forbids the change; 42208: \
            invalid subject"),
    ))]
pub(super) async fn alter_subject_config(
    EngineCall(engine, who): EngineCall,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    RegistryBody(body): RegistryBody<AlterRegistryConfig, INVALID_CONFIG>,
) -> Reply<AlterRegistryConfig> {
    change_config(&engine, &who, Some(&subject), body).await
}

/// Delete the config of a subject
#[utoipa::path(delete, path = "/config/{subject}", operation_id = "delete_subject_config", tag = "Schemas",
    params(SubjectSegment),
    responses(
        (status = 200, description = "The previous config", body = RegistryConfig),
        (status = 404, description = "40401: no such subject"),
        (status = 422, description = "42205: the current mode forbids the change; 42208: invalid subject"),
    ))]
pub(super) async fn delete_subject_config(
    EngineCall(engine, who): EngineCall,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<RegistryConfig> {
    Ok(config_of(engine.change_registry_settings(&who, Some(&subject), SettingsChange::DeleteConfig).await?))
}

/// Describe the schema registry's global mode
#[utoipa::path(get, path = "/mode", operation_id = "describe_registry_mode", tag = "Schemas",
    responses((status = 200, description = "The mode", body = ModeBody)))]
pub(super) async fn describe_mode(EngineCall(engine, who): EngineCall) -> Reply<ModeBody> {
    Ok(mode_of(engine.registry_settings(&who, None).await?[0].mode))
}

/// Set the schema registry's global mode
#[utoipa::path(put, path = "/mode", operation_id = "set_registry_mode", tag = "Schemas",
    params(Force), request_body = ModeBody,
    responses(
        (status = 200, description = "The mode", body = ModeBody),
        (status = 422, description = "42204: invalid mode; 42205: `IMPORT` needs `force`"),
    ))]
pub(super) async fn set_mode(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    RegistryBody(body): RegistryBody<ModeBody, INVALID_MODE>,
) -> Reply<ModeBody> {
    change_mode(&engine, &who, None, &body, params.force).await
}

/// Reset the schema registry's global mode
#[utoipa::path(delete, path = "/mode", operation_id = "delete_registry_mode", tag = "Schemas",
    responses((status = 200, description = "The previous mode", body = ModeBody)))]
pub(super) async fn delete_mode(EngineCall(engine, who): EngineCall) -> Reply<ModeBody> {
    Ok(mode_of(engine.change_registry_settings(&who, None, SettingsChange::DeleteMode).await?.mode))
}

/// Describe the mode of a subject
#[utoipa::path(get, path = "/mode/{subject}", operation_id = "describe_subject_mode", tag = "Schemas",
    params(SubjectSegment, DefaultToGlobal),
    responses(
        (status = 200, description = "The mode", body = ModeBody),
        (status = 404, description = "40409: the subject has no mode of its own"),
        (status = 422, description = "42208: invalid subject"),
    ))]
pub(super) async fn describe_subject_mode(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<ModeBody> {
    let [own, effective] = engine.registry_settings(&who, Some(&subject)).await?;
    if own.mode.is_some() || params.default_to_global {
        Ok(mode_of(effective.mode))
    } else {
        Err(none_of_its_own(40409, &subject, "mode"))
    }
}

/// Set the mode of a subject
#[utoipa::path(put, path = "/mode/{subject}", operation_id = "set_subject_mode", tag = "Schemas",
    params(SubjectSegment, Force), request_body = ModeBody,
    responses(
        (status = 200, description = "The mode", body = ModeBody),
        (status = 422, description = "42204: invalid mode; 42205: `IMPORT` needs `force`; 42208: invalid subject"),
    ))]
pub(super) async fn set_subject_mode(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    RegistryBody(body): RegistryBody<ModeBody, INVALID_MODE>,
) -> Reply<ModeBody> {
    change_mode(&engine, &who, Some(&subject), &body, params.force).await
}

/// Delete the mode of a subject
#[utoipa::path(delete, path = "/mode/{subject}", operation_id = "delete_subject_mode", tag = "Schemas",
    params(SubjectSegment),
    responses(
        (status = 200, description = "The previous mode", body = ModeBody),
        (status = 404, description = "40401: no such subject"),
        (status = 422, description = "42208: invalid subject"),
    ))]
pub(super) async fn delete_subject_mode(
    EngineCall(engine, who): EngineCall,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<ModeBody> {
    Ok(mode_of(engine.change_registry_settings(&who, Some(&subject), SettingsChange::DeleteMode).await?.mode))
}

async fn change_config(
    engine: &Engine,
    who: &Principal,
    subject: Option<&Subject>,
    body: AlterRegistryConfig,
) -> Reply<AlterRegistryConfig> {
    let level = body.compatibility.as_deref().or(body.compatibility_level.as_deref());
    let level = one_of(level, "/compatibility", Compatibility::NAMES, Compatibility::named, INVALID_CONFIG)?;
    let policy = body.compatibility_policy.as_deref();
    let policy =
        one_of(policy, "/compatibilityPolicy", CompatibilityPolicy::NAMES, CompatibilityPolicy::named, INVALID_CONFIG)?;
    let config = RegistrySettings {
        compatibility: level,
        policy,
        mode: None,
        normalize: body.normalize,
        validates: body.validate_new_schemas,
    };
    engine.change_registry_settings(who, subject, SettingsChange::Config(config)).await?;
    Ok(Json(AlterRegistryConfig {
        compatibility: level.map(|level| level.to_string()),
        compatibility_level: None,
        compatibility_policy: policy.map(|policy| policy.to_string()),
        ..body
    }))
}

async fn change_mode(
    engine: &Engine,
    who: &Principal,
    subject: Option<&Subject>,
    body: &ModeBody,
    force: bool,
) -> Reply<ModeBody> {
    let mode = one_of(Some(&body.mode), "/mode", RegistryMode::NAMES, RegistryMode::named, INVALID_MODE)?;
    engine
        .change_registry_settings(who, subject, SettingsChange::Mode { mode: mode.unwrap_or_default(), force })
        .await?;
    Ok(mode_of(mode))
}

fn config_of(settings: RegistrySettings) -> Json<RegistryConfig> {
    Json(RegistryConfig {
        compatibility_level: Some(settings.compatibility.unwrap_or_default()),
        compatibility_policy: settings.policy,
        normalize: settings.normalize,
        validate_new_schemas: settings.validates,
    })
}

fn mode_of(mode: Option<RegistryMode>) -> Json<ModeBody> {
    Json(ModeBody { mode: mode.unwrap_or_default().to_string() })
}

fn none_of_its_own(code: u32, subject: &Subject, setting: &str) -> ConfluentProblem {
    let detail =
        format!("subject {subject} has no {setting} of its own; add defaultToGlobal=true for that of the registry");
    ConfluentProblem::new(code, Problem::new(ErrorCode::SchemaNotFound, detail))
}
