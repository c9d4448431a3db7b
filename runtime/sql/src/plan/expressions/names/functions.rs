//! The functions that a `SELECT` calls: their exact names, and which of them are aggregates or modules.

use super::Names;
use crate::error::SqlError;
use crate::functions::{FunctionInfo, built_in, is_aggregate, is_built_in, is_reserved_function, unknown_function};
use crate::plan::catalog;
use crate::plan::expressions::trees;
use crate::plan::expressions::typing::Module;
use crate::syntax::{Expr, ExprKind, Name};

impl Names<'_> {
    pub(in crate::plan) fn module(&self, name: &Name) -> Option<&Module> {
        self.modules.iter().find(|module| module.declaration.name == name.text)
    }

    /// Finds a built-in function. Returns `None` if a declared function has the name.
    pub(in crate::plan) fn built_in(&self, name: &Name) -> Option<&'static FunctionInfo> {
        if self.module(name).is_some() { None } else { built_in(name) }
    }

    pub(in crate::plan) fn is_aggregate(&self, name: &Name) -> bool {
        self.module(name).map_or_else(|| is_aggregate(name), |module| module.declaration.is_aggregate)
    }

    pub(in crate::plan) fn is_aggregate_call(&self, expr: &Expr) -> bool {
        matches!(&expr.kind, ExprKind::Call { name, .. } if self.is_aggregate(name))
    }

    /// Whether it is `GROUPING`, which the planner computes.
    pub(in crate::plan) fn is_grouping(&self, name: &Name) -> bool {
        name.is("GROUPING") && self.module(name).is_none()
    }

    pub(in crate::plan) fn find_aggregate<'e>(&self, expr: &'e Expr) -> Option<&'e Expr> {
        trees::find_call(expr, &|name| self.is_aggregate(name))
    }

    pub(in crate::plan) fn find_module_call<'e>(&self, expr: &'e Expr) -> Option<&'e Expr> {
        trees::find_call(expr, &|name| self.module(name).is_some())
    }

    /// A declared function wins over a built-in one that a later release has added.
    pub(super) fn function(&mut self, name: &Name) -> Result<Name, SqlError> {
        let exact = match self.spellings.get(&name.to_string()) {
            Some(exact) => exact.clone(),
            None if is_reserved_function(&name.text) => name.text.to_ascii_uppercase(),
            None => self.newer_function(name)?,
        };
        self.spellings.insert(name.to_string(), exact.clone());
        Ok(Name { span: name.span, ..Name::exact(&exact) })
    }

    fn newer_function(&mut self, name: &Name) -> Result<String, SqlError> {
        let catalog = self.planner.catalog;
        let Some(declaration) = catalog::find_function(name, catalog)? else {
            let is_known = is_built_in(&name.text) || name.is("GROUPING") || trees::is_quantifier(name);
            return is_known
                .then(|| name.text.to_ascii_uppercase())
                .ok_or_else(|| unknown_function(name, &catalog.function_names()));
        };
        let exact = declaration.name.clone();
        if self.modules.iter().all(|module| module.declaration.name != exact) {
            self.modules.push(Module::new(declaration).map_err(|error| error.at(name.span))?);
        }
        Ok(exact)
    }
}
