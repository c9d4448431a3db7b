//! The types of resolved expressions, and the declared functions that they call. Not here: what their names mean
//! (`names`).

use levada_api::CallStep;
use serde_json::value::RawValue;

use super::names::Names;
use super::trees;
use crate::aggregates::result_type;
use crate::binder::{Scope, bind, bind_as};
use crate::error::SqlError;
use crate::functions::exploded_type;
use crate::over::over_type;
use crate::plan::catalog::FunctionDeclaration;
use crate::syntax::{Expr, ExprKind, List, Name, parse_type};
use crate::types::Type;

/// A declared function that the query calls.
pub(in crate::plan) struct Module {
    pub(in crate::plan) declaration: FunctionDeclaration,
    pub(in crate::plan) parameters: Vec<Type>,
    pub(in crate::plan) returns: Type,
}

/// Checks resolved expressions. It evaluates nothing, so it gives each value the position 0.
pub(in crate::plan) struct Typing<'a> {
    pub(in crate::plan) names: &'a Names<'a>,
    pub(in crate::plan) context: ExprContext,
}

/// Where an expression stands, from the place that allows least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) enum ExprContext {
    Condition,
    /// The expression may have `EXPLODE`.
    Value,
    /// The expression is in a call with `OVER`, and may have aggregates.
    InOver,
    /// The expression is in the select list of a query whose relations are not built yet. It may have `OVER` too.
    Result,
}

impl Names<'_> {
    /// The type of a resolved expression over one row.
    pub(in crate::plan) fn type_of(&self, expr: &Expr) -> Result<Type, SqlError> {
        Ok(bind(expr, &mut Typing { names: self, context: ExprContext::Value })?.ty().clone())
    }

    /// The type of a resolved expression that may have aggregates and `OVER`.
    pub(in crate::plan) fn result_type(&self, expr: &Expr) -> Result<Type, SqlError> {
        Ok(bind(expr, &mut Typing { names: self, context: ExprContext::Result })?.ty().clone())
    }

    /// Checks that such an expression converts to this type.
    pub(in crate::plan) fn check_result(&self, expr: &Expr, expected: &Type) -> Result<(), SqlError> {
        bind_as(expr, expected, &mut Typing { names: self, context: ExprContext::Result }).map(drop)
    }
}

impl FunctionDeclaration {
    /// Warns about parameters that a script gets in a misleading form, and about arithmetic that can round them.
    pub fn parameter_warnings(&self) -> Vec<String> {
        /// The number of digits that a double always keeps.
        const EXACT_DIGITS: u8 = 15;
        let mut warnings = Vec::new();
        if let Some((name, sql_type)) = self.find_parameter(|part| *part == Type::Date) {
            let days = if sql_type == Type::Date { name } else { "days" };
            warnings.push(format!(
                "in the parameter {name}, a DATE is the number of days since 1970-01-01: for a Date, write new Date({days} * 86400000)"
            ));
        }
        if let Some((name, _)) = self
            .find_parameter(|part| matches!(part, Type::Decimal { precision, scale: 1.. } if *precision > EXACT_DIGITS))
        {
            warnings.push(format!(
                "in the parameter {name}, a DECIMAL is a Number, which rounds after {EXACT_DIGITS} digits: for all digits, declare a \
                 STRING and pass CAST(… AS STRING)"
            ));
        }
        if let Some((name, _)) = self.find_parameter(|part| *part == Type::BigInt)
            && parse_type(&self.returns).is_ok_and(|returns| returns.contains(|part| *part == Type::BigInt))
            && self.script.as_ref().is_some_and(|script| script.body.contains('*') && !script.body.contains("BigInt"))
        {
            warnings.push(format!(
                "in the parameter {name}, a BIGINT is usually a Number, and a product of Numbers rounds above 2^53: for all digits, \
                 write BigInt({name}) * 1000n"
            ));
        }
        warnings
    }

    /// The first parameter of a script that has such a type at any depth.
    fn find_parameter(&self, is_wanted: fn(&Type) -> bool) -> Option<(&str, Type)> {
        let parameters = self.script.as_ref()?.names.iter().zip(&self.parameters);
        let mut parameters = parameters.filter_map(|(name, text)| Some((name.as_str(), parse_type(text).ok()?)));
        parameters.find(|(_, sql_type)| sql_type.contains(is_wanted))
    }
}

impl Module {
    pub(in crate::plan) fn new(declaration: FunctionDeclaration) -> Result<Self, SqlError> {
        let parameters = declaration.parameters.iter().map(|text| parse_type(text)).collect::<Result<_, _>>()?;
        Ok(Self { parameters, returns: parse_type(&declaration.returns)?, declaration })
    }

    /// The part of a document that calls it, and names the result.
    pub(in crate::plan) fn step(&self, arguments: &[Expr], column: &str, names: &Names<'_>) -> CallStep {
        let arguments = arguments.iter().zip(&self.parameters).map(|(argument, parameter)| match parameter {
            Type::Json => argument.clone(),
            // A computed column has no type here. Any value converts as JSON does.
            _ => trees::convert(argument.clone(), &names.type_of(argument).unwrap_or(Type::Json), parameter),
        });
        CallStep {
            module: self.declaration.module.clone(),
            config: self.declaration.config.clone().and_then(|config| RawValue::from_string(config).ok()),
            arguments: match self.parameters.is_empty() {
                // A call needs a record, which the script ignores.
                true => "TRUE".to_owned(),
                false => List(&arguments.collect::<Vec<_>>()).to_string(),
            },
            returns: self.declaration.returns.clone(),
            column: column.to_owned(),
            when: None,
        }
    }
}

impl Typing<'_> {
    fn call(&self, call: &Expr, name: &Name, arguments: &[Expr], is_in_lambda: bool) -> Result<Option<Type>, SqlError> {
        let names = self.names;
        let has_groups = self.context >= ExprContext::InOver;
        let mut inner = Typing { names, context: ExprContext::Condition };
        if names.is_grouping(name) {
            let error = || {
                SqlError::invalid(name.span, "GROUPING describes a group: use it in the columns of SELECT or in HAVING")
            };
            return has_groups.then_some(Some(Type::Int)).ok_or_else(error);
        }
        if names.is_aggregate(name) && !has_groups {
            let detail =
                format!("{name} is an aggregate: it cannot stand in another one, nor in GROUP BY or PARTITION BY");
            return Err(SqlError::invalid(name.span, detail));
        }
        if let [array] = arguments
            && name.is("EXPLODE")
            && self.context != ExprContext::Condition
            && !is_in_lambda
        {
            inner.context = if has_groups { ExprContext::InOver } else { ExprContext::Condition };
            return exploded_type(bind(array, &mut inner)?.ty(), array.span).map(Some);
        }
        let Some(module) = names.module(name) else {
            inner.context = ExprContext::Value;
            return if has_groups { result_type(call, &mut inner) } else { Ok(None) };
        };
        if matches!(call.kind, ExprKind::Call { clauses: Some(_), .. }) {
            return Err(SqlError::invalid(
                name.span,
                format!("{name} is a module: instead of FILTER, DISTINCT or ORDER BY, use an inner query"),
            ));
        }
        if is_in_lambda {
            return Err(SqlError::invalid(name.span, format!("{name} is a module: call it outside the lambda")));
        }
        if arguments.len() != module.parameters.len() {
            let detail = format!("wrong number of arguments: expected {name}({})", List(&module.parameters));
            return Err(SqlError::invalid(name.span, detail));
        }
        // The planner of the aggregation says more about the arguments of a result.
        inner.context = if has_groups { self.context } else { ExprContext::Condition };
        for (argument, parameter) in arguments.iter().zip(&module.parameters) {
            bind_as(argument, parameter, &mut inner)?;
        }
        Ok(Some(module.returns.clone()))
    }
}

impl Scope for Typing<'_> {
    fn resolve(&mut self, expr: &Expr, is_in_lambda: bool) -> Result<Option<(usize, Type)>, SqlError> {
        let sql_type = match &expr.kind {
            ExprKind::Column { name, .. } => self.names.origin(name).map(|origin| origin.sql_type.clone()),
            ExprKind::Call { name, arguments, .. } => self.call(expr, name, arguments, is_in_lambda)?,
            ExprKind::Over(call) if self.names.module(&call.name).is_some() => {
                return Err(SqlError::invalid(
                    call.name.span,
                    format!("{} is a module, which cannot have OVER: use GROUP BY", call.name),
                ));
            }
            ExprKind::Over(call) if self.context == ExprContext::Result => {
                Some(over_type(call, expr.span, &mut Typing { names: self.names, context: ExprContext::InOver })?)
            }
            ExprKind::Query(subquery) => self.names.subquery_type(subquery),
            _ => None,
        };
        Ok(sql_type.map(|sql_type| (0, sql_type)))
    }
}
