//! Upload, list, describe, activate, delete and download modules, and list the templates of `levada module new`.

use axum::extract::{FromRequest, Request, State};
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use levada_api::media::{JAVASCRIPT, WASM, WASM_MAGIC};
use levada_api::{AlterModule, ErrorCode, Module, ModuleList, ModuleTemplate, ModuleTemplateList, PutModule};
use levada_model::ModuleName;
use levada_model::limits::MODULE_TRIAL_MS_MAX;
use levada_templates::{Language, World, source_file};

use super::conversion::{config_schema, module, worlds};
use crate::openapi::Binary;
use crate::problems::modules::problem;
use crate::request::{JsonBody, ModuleBody, ModulePath, NoParams, Page, PageParams, Params, VersionPath, digits};
use crate::response::{Json, ProblemResponse, ResponseMemory};
use crate::state::{AppState, EngineCall, OpenEngine};

/// Upload a module version: WebAssembly or JavaScript
///
/// A module is your own code that runs in the broker, such as a transform, a partitioner or an assignor. The body is a
/// WebAssembly component, a core module as the SDKs build it, or a JavaScript script.
///
/// The first version becomes active immediately. A later version becomes active only when you activate it. Uploading
/// the same bytes again does not create a new version. A rejected upload changes nothing.
#[utoipa::path(put, path = "/v1/modules/{module}", operation_id = "put_module", tag = "Modules",
    params(
        ("module" = String, Path, description = "The module's name, which follows the same rules as a topic name"),
        ("activate" = Option<bool>, Query, description = "Make this version the active one"),
    ),
    request_body(
        content(
            (inline(Binary) = "application/octet-stream"),
            (inline(Binary) = "application/wasm"),
            (inline(Binary) = "text/javascript"),
        ),
        description = "The module, as `application/wasm` or `application/octet-stream`; a script as `text/javascript`"),
    responses(
        (status = 200, description = "The module already has a version with these bytes", body = PutModule),
        (status = 201, description = "The new version, which is stored durably", body = PutModule),
        (status = 409, description = "`modules-full`: the maximum number of modules or versions is reached; `modules-off`; \
            `processor-state-conflict`: the version cannot take over the state or the rules of a processor"),
        (status = 422, description = "`invalid-module`, with the reason; `compile-timeout`; `invalid-module-config`: \
            the version cannot be activated, because a topic, group or processor that uses the module needs another \
            kind of module (world), or has a config that this version does not accept"),
    ))]
pub(super) async fn put(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    ModulePath(name): ModulePath,
    mut params: Params,
    request: Request,
) -> Result<(StatusCode, Json<PutModule>), ProblemResponse> {
    let activate = params.flag("activate")?;
    params.finish()?;
    let body = ModuleBody::from_request(request, &state).await?;
    let may_be_script = matches!(&body, ModuleBody::Wasm(wasm, _) if !wasm.starts_with(WASM_MAGIC));
    let put = match body {
        ModuleBody::Wasm(wasm, _held) => engine.put_module(&who, &name, wasm, activate).await,
        ModuleBody::Script(text, _held) => engine.put_script(&who, &name, &text, activate).await,
    };
    let put = put.map_err(problem).map_err(|rejection| {
        if may_be_script && rejection.code == ErrorCode::InvalidModule {
            rejection.hint(&format!("to upload a script, send it with the Content-Type {JAVASCRIPT}"))
        } else {
            rejection
        }
    })?;
    let version = put.module.versions.into_iter().find(|version| version.version == put.version);
    let version = version.expect("it was uploaded just now");
    let response = PutModule {
        name: put.module.name.into(),
        version: version.version,
        digest: version.digest.to_string(),
        worlds: worlds(&version.worlds),
        config_schema: config_schema(version.config_schema),
        size_bytes: version.size_bytes,
        active_version: put.module.active_version,
        warnings: put.module.warnings.iter().map(ToString::to_string).collect(),
    };
    Ok((if put.created { StatusCode::CREATED } else { StatusCode::OK }, Json(response)))
}

/// List modules, sorted by name
#[utoipa::path(get, path = "/v1/modules", operation_id = "list_modules", tag = "Modules",
    params(PageParams),
    responses((status = 200, description = "A page of modules", body = ModuleList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<ModuleList>, ProblemResponse> {
    let page = Page::<ModuleName>::read(&mut params)?;
    params.finish()?;
    let (modules, next_cursor) = page.of(engine.modules(&who).await.map_err(problem)?, |info| &info.name, module);
    Ok(Json(ModuleList { modules, next_cursor }))
}

/// Describe a module: its versions and where it is used
#[utoipa::path(get, path = "/v1/modules/{module}", operation_id = "describe_module", tag = "Modules",
    responses((status = 200, description = "The module", body = Module)))]
pub(super) async fn describe(
    EngineCall(engine, who): EngineCall,
    ModulePath(name): ModulePath,
    _: NoParams,
) -> Result<Json<Module>, ProblemResponse> {
    Ok(Json(module(engine.module(&who, &name).await.map_err(problem)?)))
}

/// Change the time limits of a module
///
/// The limits apply to all versions and uses of the module, starting with the next call.
#[utoipa::path(patch, path = "/v1/modules/{module}", operation_id = "alter_module", tag = "Modules", request_body = AlterModule,
    responses(
        (status = 200, description = "The changed module", body = Module),
        (status = 422, description = "`invalid-field`: a limit is below 10, or above the maximum that the operator has \
            configured"),
    ))]
pub(super) async fn alter(
    EngineCall(engine, who): EngineCall,
    ModulePath(name): ModulePath,
    _: NoParams,
    JsonBody(change): JsonBody<AlterModule>,
) -> Result<Json<Module>, ProblemResponse> {
    Ok(Json(module(engine.limit_module(&who, &name, change.record_ms, change.start_ms).await.map_err(problem)?)))
}

/// Activate a module version: deploy, roll back, or start a canary (trial)
///
/// You can activate any version, including an earlier one. Topics, groups and processors that refer to the module
/// without a version number use the activated version from their next call on.
///
/// `trial_ms` starts a trial, which is a canary period with automatic rollback for transforms and stateful modules. If
/// a call to the new version fails, the broker retries it with the previous version. If that retry succeeds, the
/// previous version becomes active again. An activation without `trial_ms` ends a running trial.
#[utoipa::path(post, path = "/v1/modules/{module}/versions/{version}/activate", operation_id = "activate_module", tag = "Modules",
    params(
        ("version" = u32, Path, description = "The version"),
        ("trial_ms" = Option<u64>, Query, minimum = 1, maximum = 86_400_000, description = "The length of the canary \
            period (trial) in milliseconds, at most one day"),
    ),
    responses(
        (status = 200, description = "The version is active, and the change is stored durably", body = Module),
        (status = 404, description = "`module-not-found`: the module or version does not exist"),
        (status = 409, description = "`processor-state-conflict`: the version cannot take over the state or the rules of a processor; \
            `trial-not-possible`, with the reason"),
        (status = 422, description = "`invalid-module-config`: a topic, group or processor that uses the module needs \
            another kind of module (world), or has a config that this version does not accept"),
    ))]
pub(super) async fn activate(
    EngineCall(engine, who): EngineCall,
    VersionPath(name, version): VersionPath,
    mut params: Params,
) -> Result<Json<Module>, ProblemResponse> {
    let trial_ms = params.value("trial_ms", |text| {
        let ms = digits(text).filter(|ms| (1..=MODULE_TRIAL_MS_MAX).contains(ms));
        ms.ok_or_else(|| format!("an integer from 1 to {MODULE_TRIAL_MS_MAX}, which is a day"))
    })?;
    params.finish()?;
    let activated = match trial_ms {
        Some(ms) => engine.try_module(&who, &name, version, ms).await,
        None => engine.activate_module(&who, &name, version).await,
    };
    Ok(Json(module(activated.map_err(problem)?)))
}

/// Delete a module with all its versions
#[utoipa::path(delete, path = "/v1/modules/{module}", operation_id = "delete_module", tag = "Modules",
    responses(
        (status = 204, description = "The module is deleted durably"),
        (status = 409, description = "`module-in-use`, with `used_by`"),
    ))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    ModulePath(name): ModulePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.delete_module(&who, &name).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete a module version
///
/// You cannot delete the active version, or a version that is still needed by a use of the module, a running canary
/// (trial), a SQL function or a script. The version's number is never reused.
#[utoipa::path(delete, path = "/v1/modules/{module}/versions/{version}", operation_id = "delete_module_version", tag = "Modules",
    params(("version" = u32, Path, description = "The version")),
    responses(
        (status = 204, description = "The version is deleted durably"),
        (status = 404, description = "`module-not-found`: the module or version does not exist"),
        (status = 409, description = "`module-in-use`, with the reason or with `used_by`"),
    ))]
pub(super) async fn delete_version(
    EngineCall(engine, who): EngineCall,
    VersionPath(name, version): VersionPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.delete_module_version(&who, &name, version).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Download a module version exactly as it was uploaded
#[utoipa::path(get, path = "/v1/modules/{module}/versions/{version}/wasm", operation_id = "download_module", tag = "Modules",
    params(("version" = u32, Path, description = "The version")),
    responses(
        (status = 200, description = "The uploaded bytes. For a script, these are its source code in UTF-8", content(
            (inline(Binary) = "application/wasm"),
            (inline(Binary) = "text/plain"),
        )),
        (status = 404, description = "`module-not-found`: the module or version does not exist"),
    ))]
pub(super) async fn wasm(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    VersionPath(name, version): VersionPath,
    _: NoParams,
) -> Result<Response, ProblemResponse> {
    let versions = engine.module(&who, &name).await.map_err(problem)?.versions;
    let found = versions.iter().find(|stored| stored.version == version);
    // Not as JavaScript: browsers trust the scripts of the origin of the dashboard.
    let media =
        if found.is_some_and(|stored| stored.interpreter.is_some()) { "text/plain; charset=utf-8" } else { WASM };
    let size_bytes = found.map_or(0, |stored| stored.size_bytes);
    // Reserved before the module is read, since many clients may request it at once.
    let size_bytes = usize::try_from(size_bytes).unwrap_or(usize::MAX);
    let memory = ResponseMemory::reserve(&state.unread_responses().of(&who), size_bytes)?;
    let wasm = engine.module_wasm(&who, &name, version).await.map_err(problem)?;
    Ok(memory.with(([(header::CONTENT_TYPE, media)], wasm).into_response()))
}

/// List the templates for new modules
#[utoipa::path(get, path = "/v1/module-templates", operation_id = "list_module_templates", tag = "Modules",
    responses((status = 200, description = "The templates for all module kinds (worlds) and languages", body = ModuleTemplateList)))]
pub(super) async fn templates(_: OpenEngine, _: NoParams) -> Json<ModuleTemplateList> {
    let templates = World::ALL.into_iter().flat_map(|world| Language::ALL.map(|language| template(world, language)));
    Json(ModuleTemplateList { templates: templates.collect() })
}

fn template(world: World, language: Language) -> ModuleTemplate {
    let name = format!("my-{world}");
    let (source_path, source) = source_file(&name, world, language);
    ModuleTemplate {
        world: world.to_string(),
        language: language.to_string(),
        new_command: format!("levada module new {name} --world {world} --lang {language} && cd {name}"),
        install_command: language.install_command().to_owned(),
        build_command: language.build_command(world),
        test_command: language.test_command(world),
        wasm_path: language.wasm().to_owned(),
        source_path: source_path.to_owned(),
        source,
    }
}
