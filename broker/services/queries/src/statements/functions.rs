//! `CREATE FUNCTION` and `DROP FUNCTION`. The name N needs the permission for the module N.
//!
//! A persistent query has the module, the config and the types in its documents, so neither statement changes one.

use std::sync::Arc;

use levada_engine::{Extension, FromModule, ModuleError};
use levada_extension::{Aggregator, ModuleWork, Transform};
use levada_metadata::Command;
use levada_model::limits::MODULE_CONFIG_BYTES_MAX;
use levada_model::{ModuleName, ModuleRef, Operation, Resource};
use levada_processors::StatementChange;
use levada_sql::plan::{FunctionDeclaration, IfExists};
use levada_sql::{Span, SqlError};

use super::{Answer, Attempt, Attempted, checked_name, done};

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
            IfExists::Keep if exists => return Ok(Some(Answer::Done(done))),
            IfExists::Fail if exists => {
                let detail = format!("the function {name} exists: use another name, or OR REPLACE");
                return Err(SqlError::name_conflict(span, detail).into());
            }
            _ => {}
        }
        let config = function.config.as_deref().unwrap_or("{}");
        match function.is_aggregate {
            true => self.check_module::<dyn Aggregator>(module, config).await?,
            false => self.check_module::<dyn Transform>(module, config).await?,
        }
        let all = (self.image.functions.values(), "functions");
        let declaration = Some(self.to_stored(serde_json::to_string(function), all, exists, span)?);
        let declaration = Some(Command::DeclareFunction { name, declaration });
        self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await
    }

    pub(super) async fn drop_function(&self, name: &str, span: Span) -> Attempted {
        let done = done("DROP FUNCTION", name);
        let name = checked_name(ModuleName::new(name), span)?;
        self.authorize(Operation::Delete, Resource::Module(&name))?;
        if !self.image.functions.contains_key(&name) {
            return Ok(Some(Answer::Done(done)));
        }
        let declaration = Some(Command::DeclareFunction { name, declaration: None });
        self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await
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
