//! The deletion of one version. The metadata know most of what needs a version, but not groups, functions and stored
//! states.

use std::collections::BTreeSet;

use levada_engine_errors::ModuleError;
use levada_metadata::{Command, Image, ModuleUse, module_uses};
use levada_model::json::read_tree;
use levada_model::{CollectTree, ModuleName, ModuleRef, Principal, Timestamp};
use levada_running_coordinators::AssignorVote;
use levada_threads::run_blocking;

use super::ModuleChanges;

impl ModuleChanges {
    pub(crate) async fn delete_version(
        &self,
        who: &Principal,
        name: ModuleName,
        number: u32,
    ) -> Result<(), ModuleError> {
        self.context.catch_up().await?;
        let module = ModuleRef { name: name.clone(), version: Some(number) };
        loop {
            let before = self.context.metadata.image();
            let (_, version) = self.context.modules.resolve(&module)?;
            let no_joins = self.context.modules.joins.write().await;
            let votes = self.votes().await?;
            let at = self.context.directory.now();
            check_unneeded(&before, &votes, &module, at)?;
            self.service.check_deletion(&module, version.digest).await?;
            let command = Command::DeleteModuleVersion { name: name.clone(), version: number, at };
            let deleted = self.propose(who, command, |image| {
                image.modules.get(&name) == before.modules.get(&name)
                    && check_unneeded(image, &votes, &module, at).is_ok()
            });
            if deleted.await?.is_some() {
                drop(no_joins);
                self.free_deleted().await;
                return Ok(());
            }
        }
    }

    /// Removes the bytes of deleted versions from all nodes.
    pub(super) async fn free_deleted(&self) {
        let modules = self.context.modules.clone();
        run_blocking(move || modules.remove_unknown()).await;
        self.topic.sweep().await;
        self.announce().await;
    }
}

/// `module` names a version.
fn check_unneeded(
    image: &Image,
    votes: &[AssignorVote],
    module: &ModuleRef,
    now: Timestamp,
) -> Result<(), ModuleError> {
    let of_metadata = module_uses(image).filter(|(used, _)| used == module).map(|(_, by)| by);
    let of_groups =
        votes.iter().filter(|vote| vote.module == *module).map(|vote| ModuleUse::Assignor(vote.group.clone()));
    let by: BTreeSet<_> = of_metadata.chain(of_groups).collect_tree();
    let reason = match image.modules.get(&module.name).zip(module.version) {
        Some((found, number)) if found.active == number => {
            "it is active; activate another version, or delete the whole module"
        }
        Some((found, number)) if found.may_roll_back_to(number, now) => {
            "the running trial may roll back to it; wait for the end of the trial"
        }
        _ if !by.is_empty() => {
            return Err(ModuleError::InUse { module: module.clone(), by: by.into_iter().collect() });
        }
        _ if image.functions.values().any(|function| module_of(function).as_ref() == Some(module)) => {
            "a function of SQL names it; replace or drop that function"
        }
        _ => return Ok(()),
    };
    Err(ModuleError::VersionNeeded { module: module.clone(), reason })
}

/// Whether a function in JavaScript has its body in this module.
pub(super) fn is_code_of_function(image: &Image, name: &ModuleName) -> bool {
    let declaration = image.functions.get(name).and_then(|text| read_tree(text.as_str()).ok());
    declaration.is_some_and(|declaration| declaration["script"].is_object())
}

/// The module in the declaration of a function.
fn module_of(declaration: &str) -> Option<ModuleRef> {
    ModuleRef::new(read_tree(declaration).ok()?["module"].as_str()?).ok()
}
