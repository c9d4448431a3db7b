//! The type check: it turns the syntax of an expression into one that can be evaluated. A [`Scope`] gives the columns.
//! Not here: the types of each operator (`operators`) and function (`functions`).

use crate::call::Call;
use crate::coercion::{Operand, Typed};
use crate::error::SqlError;
use crate::expression::{Bound, Node};
use crate::faults::excerpt;
use crate::functions::{bind_scalar, is_aggregate};
use crate::intervals::wants_intervals;
use crate::limits::{SQL_DEPTH_MAX, SQL_TEXT_BYTES_MAX};
use crate::operators::{bind_operator, is_short_quotient};
use crate::syntax::{Expr, ExprKind, Name};
use crate::types::Type;

/// The number of bytes of a type that count as one more visit.
const TYPE_BYTES_PER_VISIT: usize = 16;

/// What the names in an expression mean.
pub(crate) trait Scope {
    /// The position in the row and the type of an expression that the row has. Each subexpression is offered, from the
    /// outside. A column needs an answer or an error. An aggregate or a module's function may get one.
    fn resolve(&mut self, expr: &Expr, is_in_lambda: bool) -> Result<Option<(usize, Type)>, SqlError>;

    /// Gets each quotient that has fewer decimals than it needs.
    fn note_short_quotient(&mut self, _: &Expr) {}
}

struct Binder<'a> {
    scope: &'a mut dyn Scope,
    /// The parameters of the lambdas around the expression, from the outside.
    variables: Vec<(String, Type)>,
    /// A function may bind its lambda several times, so nested ones multiply.
    visits: usize,
}

pub(crate) fn bind(expr: &Expr, scope: &mut dyn Scope) -> Result<Bound, SqlError> {
    let mut binder = Binder { scope, variables: Vec::new(), visits: 0 };
    Ok(binder.bind(expr, false)?.bound)
}

/// Binds an expression where this type is expected.
pub(crate) fn bind_as(expr: &Expr, ty: &Type, scope: &mut dyn Scope) -> Result<Bound, SqlError> {
    let mut operand = Operand { bound: bind(expr, scope)?, span: expr.span };
    operand.expect(ty)?;
    Ok(operand.bound)
}

impl Binder<'_> {
    /// Binds an expression. It recurses for each level, so it leaves all work to functions that return before the next
    /// level. With `wants_interval`, a difference is the interval between two times.
    fn bind(&mut self, expr: &Expr, wants_interval: bool) -> Result<Operand, SqlError> {
        levada_model::cancellation_point();
        if let Some(known) = self.resolve(expr)? {
            return self.finish(expr, known);
        }
        check_place(expr)?;
        let mut operands = Vec::new();
        let wants_intervals = wants_intervals(expr, wants_interval);
        for child in expr.children() {
            let is_packed = matches!(expr.kind, ExprKind::In { .. }) && child.as_packed_list().is_some();
            operands.push(if is_lambda(child) || is_packed {
                Operand::null(child.span)
            } else {
                self.bind(child, wants_intervals)?
            });
        }
        if is_short_quotient(expr, &operands) {
            self.scope.note_short_quotient(expr);
        }
        let typed = match &expr.kind {
            ExprKind::Call { name, arguments, .. } => self.bind_call(expr, name, arguments, operands),
            _ => bind_operator(expr, operands, wants_interval),
        };
        self.finish(expr, typed?)
    }

    /// A parameter of a lambda, or what the scope has.
    fn resolve(&mut self, expr: &Expr) -> Result<Option<(Type, Node)>, SqlError> {
        if is_lambda(expr) {
            return Err(misplaced_lambda(expr));
        }
        Ok(match self.variable(expr)? {
            Some(index) => Some((self.variables[index].1.clone(), Node::Variable(index))),
            None => self.scope.resolve(expr, !self.variables.is_empty())?.map(|(slot, ty)| (ty, Node::Slot(slot))),
        })
    }

    /// Checks the limits, and folds a constant.
    fn finish(&mut self, expr: &Expr, (ty, node): (Type, Node)) -> Result<Operand, SqlError> {
        // Each lambda can double a type, or add many levels to it.
        let Some(room) = ty.room_after(SQL_TEXT_BYTES_MAX, SQL_DEPTH_MAX) else {
            return Err(SqlError::too_large(expr.span, "its type is too large or too deep: nest fewer values"));
        };
        self.visits += 1 + (SQL_TEXT_BYTES_MAX - room) / TYPE_BYTES_PER_VISIT;
        if self.visits > SQL_TEXT_BYTES_MAX {
            let detail = "the expression has too many nested lambdas or large types: divide the query";
            return Err(SqlError::too_large(expr.span, detail));
        }
        // A function can depend on the time, also inside a `CAST` that changes nothing.
        let is_constant = match &expr.kind {
            ExprKind::Call { name, .. } => name.is("INTERVAL") && has_only_constants(&node),
            ExprKind::Cast { .. } => false,
            _ => has_only_constants(&node),
        };
        let bound = Bound::new(ty, node, excerpt(expr));
        Ok(Operand { bound: if is_constant { bound.folded(expr.span) } else { bound }, span: expr.span })
    }

    /// The innermost parameter of a lambda with this name.
    fn variable(&self, expr: &Expr) -> Result<Option<usize>, SqlError> {
        let ExprKind::Column { source: None, name } = &expr.kind else { return Ok(None) };
        let found = name.find(self.variables.iter().map(|variable| &*variable.0))?;
        Ok(found.and_then(|found| self.variables.iter().rposition(|variable| variable.0 == self.variables[found].0)))
    }

    /// A lambda is NULL among the operands, until the function gives it the types of its parameters.
    fn bind_call(&mut self, expr: &Expr, name: &Name, syntax: &[Expr], operands: Vec<Operand>) -> Typed {
        let open_lambdas = (0..syntax.len()).filter(|index| is_lambda(&syntax[*index])).collect();
        let bind_lambda = &mut |body: &Expr, names: &[Name], types: &[Type]| self.bind_lambda(body, names, types);
        let mut call = Call { name, span: expr.span, syntax, operands, open_lambdas, bind_lambda };
        let function = bind_scalar(&mut call)?;
        let Call { operands, open_lambdas, .. } = call;
        match open_lambdas.first() {
            Some(index) => Err(misplaced_lambda(&syntax[*index])),
            None => Ok(function.with_arguments(operands)),
        }
    }

    fn bind_lambda(&mut self, body: &Expr, names: &[Name], types: &[Type]) -> Result<Operand, SqlError> {
        let outer = self.variables.len();
        self.variables.extend(names.iter().map(|name| name.text.clone()).zip(types.iter().cloned()));
        let body = self.bind(body, false);
        self.variables.truncate(outer);
        body
    }
}

/// Rejects what only a scope can give a value.
fn check_place(expr: &Expr) -> Result<(), SqlError> {
    let detail = match &expr.kind {
        ExprKind::Over(_) => {
            "OVER is not allowed here: use it in the columns of SELECT, in QUALIFY or in ORDER BY".to_owned()
        }
        ExprKind::Query(_) => {
            "a query is not allowed here: use it in the columns of SELECT, in WHERE or in HAVING".to_owned()
        }
        ExprKind::Call { name, clauses: Some(_), .. } if !is_aggregate(name) => {
            format!("{name} is no built-in aggregate: remove DISTINCT, ORDER BY and FILTER from its call")
        }
        ExprKind::Call { name, clauses: Some(_), .. } => {
            format!(
                "{name} is not allowed here: use it in the columns of SELECT or in HAVING, and not inside another aggregate"
            )
        }
        _ => return Ok(()),
    };
    Err(SqlError::invalid(expr.span, detail))
}

fn is_lambda(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Lambda { .. })
}

fn misplaced_lambda(lambda: &Expr) -> SqlError {
    SqlError::invalid(lambda.span, "a lambda is not expected here: only TRANSFORM, FILTER and REDUCE take one")
}

/// Whether it is an operation, and all its operands are constants.
fn has_only_constants(node: &Node) -> bool {
    !matches!(node, Node::Constant(_) | Node::Slot(_) | Node::Variable(_) | Node::Case { .. })
        && node.operands().iter().all(|operand| operand.constant().is_some())
}
