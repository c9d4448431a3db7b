//! `GET /v1/module-templates`: what `levada module new` writes, and how to build it.

use levada_api::{ModuleTemplate, ModuleTemplateList};
use levada_templates::{Language, World, source_file};

use crate::request::NoParams;
use crate::response::Json;
use crate::state::OpenEngine;

/// List the templates for new modules
#[utoipa::path(get, path = "/v1/module-templates", operation_id = "list_module_templates", tag = "Modules",
    responses((status = 200, description = "The templates for all module kinds (worlds) and languages", body = ModuleTemplateList)))]
pub(super) async fn list(_: OpenEngine, _: NoParams) -> Json<ModuleTemplateList> {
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
