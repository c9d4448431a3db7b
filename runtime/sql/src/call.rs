//! How a scalar function checks its arguments, and gives its type and its body. Not here: the functions (`functions`).

use std::ops::Range;

use crate::coercion::{Operand, unify};
use crate::error::{Span, SqlError};
use crate::expression::{Body, Bound, Node};
use crate::faults::excerpt;
use crate::syntax::{Expr, ExprKind, List, Name};
use crate::types::Type;
use crate::value::{Failure, Value};

pub(crate) use crate::expression::Arguments;

/// Binds the body of a lambda, with these names and types of its parameters.
pub(crate) type BindLambda<'a> = dyn FnMut(&Expr, &[Name], &[Type]) -> Result<Operand, SqlError> + 'a;

/// A call whose types are being checked. Its arguments are bound, except for lambdas, which count as NULL until then.
pub(crate) struct Call<'a> {
    pub(crate) name: &'a Name,
    pub(crate) span: Span,
    pub(crate) syntax: &'a [Expr],
    pub(crate) operands: Vec<Operand>,
    /// The lambdas that no function has taken yet.
    pub(crate) open_lambdas: Vec<usize>,
    pub(crate) bind_lambda: &'a mut BindLambda<'a>,
}

/// A function for arguments of known types.
pub(crate) struct Function {
    ty: Type,
    body: Box<Body>,
}

impl Function {
    /// The evaluator checks each result's size and range, and rounds a `DECIMAL` to its type.
    pub(crate) fn new(
        ty: Type,
        body: impl for<'a> Fn(&mut Arguments<'a, '_>) -> Result<Value<'a>, Failure> + Send + Sync + 'static,
    ) -> Self {
        Self { ty, body: Box::new(body) }
    }

    pub(crate) fn with_arguments(self, operands: Vec<Operand>) -> (Type, Node) {
        (self.ty, Node::Call(self.body, operands.into_iter().map(|operand| operand.bound).collect()))
    }
}

impl Operand {
    /// Replaces it by the result of a function of it alone.
    pub(crate) fn apply(&mut self, function: Function) {
        let argument = std::mem::replace(self, Self::null(self.span));
        let label = argument.bound.label().to_owned();
        let is_constant = argument.bound.constant().is_some();
        let (ty, node) = function.with_arguments(vec![argument]);
        let result = Bound::new(ty, node, label);
        self.bound = if is_constant { result.folded(self.span) } else { result };
    }
}

impl Call<'_> {
    /// Returns the function's name as it is written in the query.
    pub(crate) fn name(&self) -> &str {
        &self.name.text
    }

    /// The start of its text, for a warning.
    pub(crate) fn label(&self) -> String {
        excerpt(&format_args!("{}({})", self.name, List(self.syntax)))
    }

    pub(crate) fn len(&self) -> usize {
        self.operands.len()
    }

    pub(crate) fn ty(&self, index: usize) -> &Type {
        self.operands[index].ty()
    }

    /// Converts an argument, or the result of a bound lambda, if that needs no `CAST`.
    pub(crate) fn expect(&mut self, index: usize, ty: &Type) -> Result<(), SqlError> {
        self.operands[index].expect(ty)
    }

    /// Expects an array, and returns the type of its elements.
    pub(crate) fn expect_array(&mut self, index: usize) -> Result<Type, SqlError> {
        match self.ty(index).clone() {
            Type::Array(element) => Ok(*element),
            ty @ (Type::Json | Type::Null) => self.expect(index, &Type::Array(ty.clone().into())).map(|()| ty),
            _ => Err(self.operands[index].error("an ARRAY is expected")),
        }
    }

    /// Expects a map, and returns the type of its values.
    pub(crate) fn expect_map(&mut self, index: usize) -> Result<Type, SqlError> {
        match self.ty(index).clone() {
            Type::Map(value) => Ok(*value),
            ty @ (Type::Json | Type::Null) => self.expect(index, &Type::Map(ty.clone().into())).map(|()| ty),
            _ => Err(self.operands[index].error("a MAP is expected")),
        }
    }

    /// Converts these arguments to their common type, and returns it.
    pub(crate) fn unify(&mut self, range: Range<usize>) -> Result<Type, SqlError> {
        unify(&mut self.operands[range])
    }

    /// The value of an argument that is the same for all records.
    pub(crate) fn constant(&self, index: usize) -> Option<&Value<'static>> {
        self.operands[index].bound.constant()
    }

    /// The number of parameters, if the argument is a lambda.
    pub(crate) fn lambda_arity(&self, index: usize) -> Option<usize> {
        if let ExprKind::Lambda { parameters, .. } = &self.syntax[index].kind { Some(parameters.len()) } else { None }
    }

    /// Binds a lambda with parameters of these types, and returns the type of its result.
    pub(crate) fn lambda(&mut self, index: usize, types: &[Type]) -> Result<Type, SqlError> {
        match &self.syntax[index].kind {
            ExprKind::Lambda { parameters, body } if parameters.len() == types.len() => {
                self.operands[index] = (self.bind_lambda)(body, parameters, types)?;
                self.open_lambdas.retain(|open| *open != index);
                Ok(self.ty(index).clone())
            }
            _ => {
                let example = ["x", "(a, b)", "(a, b, c)"][types.len().clamp(1, 3) - 1];
                Err(self.error(Some(index), format!("{} expects a lambda here: write {example} => …", self.name)))
            }
        }
    }

    /// An error at an argument, or at the whole call.
    pub(crate) fn error(&self, index: Option<usize>, detail: impl Into<String>) -> SqlError {
        SqlError::invalid(index.map_or(self.span, |index| self.syntax[index].span), detail)
    }
}
