//! `CREATE FUNCTION` and `DROP FUNCTION`. The name N needs the permission for the module N.
//!
//! A persistent query has the module, the config and the types in its documents, so neither statement changes one.
//!
//! A function in JavaScript is a script in the module N. Its declaration names the version, so the same holds for its
//! code.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{Extension, FromModule, ModuleError};
use levada_extension::{Aggregator, ModuleWork, Script, Transform};
use levada_metadata::Command;
use levada_model::limits::MODULE_CONFIG_BYTES_MAX;
use levada_model::{CollectTree, ModuleName, ModuleRef, Operation, Resource, Warning};
use levada_processors::{CatalogEntry, StatementChange};
use levada_sql::plan::{Catalog as _, FunctionDeclaration, FunctionScript, IfExists};
use levada_sql::{Span, SqlError};

use super::{Answer, Attempt, Attempted, checked_name, done, kept};
use crate::error::QueryCause;

impl Attempt<'_> {
    pub(super) async fn create_function(
        &self,
        function: &FunctionDeclaration,
        span: Span,
        if_exists: IfExists,
    ) -> Attempted {
        let name = checked_name(ModuleName::new(&function.name), span)?;
        let module = checked_name(ModuleRef::new(&function.module), self.span)?;
        let exists = self.image.functions.contains_key(&name);
        let replaces = exists && matches!(if_exists, IfExists::Replace);
        self.service.engine.authorize_put(self.who, Resource::Module(&name), replaces)?;
        self.authorize(Operation::Read, Resource::Module(&module.name))?;
        let done = done("CREATE FUNCTION", &function.name);
        match if_exists {
            IfExists::Keep if exists => {
                let old = CatalogEntry::find_function(&self.image, &name).and_then(CatalogEntry::into_function);
                // Only the stored declaration of a script names a version.
                let is_same = old.is_some_and(|old| match old.script {
                    Some(_) => FunctionDeclaration { module: function.module.clone(), ..old } == *function,
                    None => old == *function,
                });
                return Ok(Some(kept(done, is_same)));
            }
            IfExists::Fail if exists => {
                let detail = format!("the function {name} exists: use another name, or OR REPLACE");
                return Err(SqlError::name_conflict(span, detail).into());
            }
            _ => {}
        }
        // Before a script is stored, so that a function beyond a limit leaves no module.
        let mut command = self.function_command(function, span)?;
        let mut function = function.clone();
        match function.module_text() {
            Some(text) => {
                function.module = self.store_script(&name, text, span).await?.to_string();
                command = self.function_command(&function, span)?;
            }
            None => self.check_module_of(&function, module).await?,
        }
        let warning = self.earlier_code_warning(&name, &function);
        let declaration = Some(command);
        let mut answer = self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await?;
        if let Some(Answer::Warned(_, warnings)) = &mut answer {
            warnings.extend(warning.map(Warning::advice));
        }
        Ok(answer)
    }

    /// Names the persistent queries that will not call the `new` function, because they have an earlier one of this
    /// name.
    fn earlier_code_warning(&self, name: &ModuleName, new: &FunctionDeclaration) -> Option<String> {
        let old = self.catalog().function(name.as_str());
        // A query can have code that an earlier statement has replaced or dropped.
        let has_scripts = old.iter().chain([new]).any(|function| function.script.is_some());
        let replaced = old.filter(|old| old != new).map(|old| old.module);
        let queries = self.image.queries().filter(|query| {
            let stages = query.stages.iter().filter_map(|stage| self.image.processors.get(stage));
            stages.flat_map(|stage| stage.spec.modules()).any(|module| {
                let text = module.to_string();
                let is_script = has_scripts && module.name == *name && module.version.is_some();
                (is_script && text != new.module) || replaced == Some(text)
            })
        });
        let queries: BTreeSet<_> = queries.map(|query| self.describe_query(query)).collect_tree();
        let keep = if queries.len() == 1 { "keeps" } else { "keep" };
        let list = queries.into_iter().reduce(|list, query| format!("{list}, {query}"))?;
        Some(format!(
            "{list} {keep} the earlier code of {name}: REBUILD each query to compute all its rows with the new code, or replace \
             it to change only its later rows"
        ))
    }

    pub(super) async fn drop_function(&self, name: &str, span: Span) -> Attempted {
        let done = done("DROP FUNCTION", name);
        let name = checked_name(ModuleName::new(name), span)?;
        self.authorize(Operation::Delete, Resource::Module(&name))?;
        if !self.image.functions.contains_key(&name) {
            return Ok(Some(Answer::Done(done)));
        }
        let declaration = Some(Command::DeclareFunction { name: name.clone(), declaration: None });
        let answer = self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await?;
        if answer.is_some() && self.is_module_of_function(&name).await? {
            match self.service.engine.delete_module(self.who, &name).await {
                // A persistent query keeps its code.
                Ok(()) | Err(ModuleError::InUse { .. } | ModuleError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(answer)
    }

    /// Stores the code of a function, and returns its version.
    pub(super) async fn store_script(
        &self,
        name: &ModuleName,
        text: String,
        span: Span,
    ) -> Result<ModuleRef, QueryCause> {
        if self.image.modules.contains_key(name) && !self.is_module_of_function(name).await? {
            let detail = format!("the code of the function would replace the module {name}: use another name");
            return Err(SqlError::name_conflict(span, detail).into());
        }
        let version = self.service.engine.put_script(self.who, name, text).await?;
        Ok(ModuleRef { name: name.clone(), version: Some(version) })
    }

    /// Whether the module exists, and `CREATE FUNCTION` has made all its versions.
    async fn is_module_of_function(&self, name: &ModuleName) -> Result<bool, ModuleError> {
        let Some(module) = self.image.modules.get(name) else { return Ok(false) };
        for version in &module.versions {
            if version.interpreter.is_none() {
                return Ok(false);
            }
            let script = Script::from_bytes(&self.service.engine.module_bytes(version).await?);
            if !script.is_some_and(|script| script.text.starts_with(FunctionScript::BEGINNING)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) async fn check_module_of(
        &self,
        function: &FunctionDeclaration,
        module: ModuleRef,
    ) -> Result<(), ModuleError> {
        let config = function.config.as_deref().unwrap_or("{}");
        match function.is_aggregate {
            true => self.check_module::<dyn Aggregator>(module, config).await,
            false => self.check_module::<dyn Transform>(module, config).await,
        }
    }

    /// The command that stores a function, if it is within the limits.
    pub(super) fn function_command(&self, function: &FunctionDeclaration, span: Span) -> Result<Command, SqlError> {
        let name = checked_name(ModuleName::new(&function.name), span)?;
        let all = (self.image.functions.values(), "functions");
        let exists = self.image.functions.contains_key(&name);
        let declaration = Some(self.to_stored(serde_json::to_string(function), all, exists, span)?);
        Ok(Command::DeclareFunction { name, declaration })
    }

    /// Checks that a module has the extension point and accepts the config.
    async fn check_module<E: FromModule + ?Sized>(&self, module: ModuleRef, config: &str) -> Result<(), ModuleError> {
        if config.len() > MODULE_CONFIG_BYTES_MAX {
            return Err(ModuleError::ConfigTooLong { limit: MODULE_CONFIG_BYTES_MAX });
        }
        let extension = Arc::new(Extension::<E>::new(module, config));
        self.service.engine.check_module(self.who, &extension, ModuleWork::Process).await.map(drop)
    }
}
