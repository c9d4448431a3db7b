//! Turns the calls of modules in expressions into steps, because a module gets a whole batch.
//!
//! A call under `CASE`, `IF`, `COALESCE`, `AND` or `OR` keeps its *guards*: the tests that a row passes before the
//! expression needs the call. A missing guard only gives the module more rows, so a test that the step cannot repeat is
//! left out.

use levada_api::CallStep;

use super::names::Names;
use super::trees;
use crate::error::SqlError;
use crate::functions::{Evaluates, is_reserved_function};
use crate::plan::catalog::{self, Catalog};
use crate::plan::clauses::outputs::{Outputs, short_text};
use crate::plan::planner::Mode;
use crate::syntax::{Expr, ExprKind, Name};

/// The limit on the parts in the guards of one call. Each branch of a `CASE` repeats the tests before it, so the text
/// could grow quadratically.
const GUARD_PARTS_MAX: usize = 2_000;

/// Replaces each call by a new column beside the `carried` ones, and returns the steps. The values are for rows that
/// meet the conditions.
pub(in crate::plan) fn lift_calls(
    values: Vec<&mut Expr>,
    conditions: &mut [Expr],
    carried: Outputs,
    names: &Names<'_>,
) -> Result<Vec<CallStep>, SqlError> {
    let mut lifter = CallLifter { names, carried, guards: Vec::new(), calls: Vec::new() };
    for condition in conditions {
        lifter.lift(condition)?;
        lifter.guards.push(test(None, condition, true));
    }
    values.into_iter().try_for_each(|value| lifter.lift(value))?;
    Ok(lifter.calls.into_iter().map(LiftedCall::into_step).collect())
}

/// Whether a select list with `EXPLODE` calls modules after it, so that each element has its own random numbers.
///
/// A stored statement must give its stored document again. So a persistent query without a script calls them before,
/// and warns.
pub(in crate::plan) fn calls_for_each_element(values: &[&Expr], names: &Names<'_>) -> bool {
    let called: Vec<&Name> = values.iter().flat_map(|value| modules_beside_explode(value, names)).collect();
    let Some(first) = called.first() else { return false };
    let has_script =
        called.iter().filter_map(|name| names.module(name)).any(|module| module.declaration.script.is_some());
    if has_script || names.planner.mode != Mode::Persistent {
        return true;
    }
    names.planner.warn(format!(
        "{first} is called once for all rows of EXPLODE: if it draws random numbers, use CROSS JOIN UNNEST instead"
    ));
    false
}

/// Rejects module calls in a value that the planner computes itself, without a step. `clause` is for the error.
pub(in crate::plan) fn reject_calls(value: &Expr, clause: &str, catalog: &dyn Catalog) -> Result<(), SqlError> {
    for part in value.parts() {
        if let ExprKind::Call { name, .. } = &part.kind
            && !is_reserved_function(&name.text)
            && catalog::find_function(name, catalog)?.is_some()
        {
            let detail = format!(
                "{clause} can call only built-in functions, and {name} is a module: SELECT its result first, and pass that as a ?"
            );
            return Err(SqlError::invalid(part.span, detail));
        }
    }
    Ok(())
}

pub(in crate::plan) fn is_explode(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { name, .. } if name.is("EXPLODE"))
}

fn modules_beside_explode<'e>(expr: &'e Expr, names: &Names<'_>) -> Vec<&'e Name> {
    if is_explode(expr) {
        return Vec::new();
    }
    let mut found: Vec<&Name> =
        expr.children().into_iter().flat_map(|child| modules_beside_explode(child, names)).collect();
    if let ExprKind::Call { name, .. } = &expr.kind
        && names.module(name).is_some()
    {
        found.push(name);
    }
    found
}

struct CallLifter<'a, 'n> {
    names: &'a Names<'n>,
    carried: Outputs,
    /// The guards of the current expression. They are never NULL.
    guards: Vec<Expr>,
    calls: Vec<LiftedCall>,
}

struct LiftedCall {
    text: String,
    step: CallStep,
    /// The row condition of each occurrence of this call, or `None` if one of them needs all rows.
    conditions: Option<Vec<Expr>>,
}

impl CallLifter<'_, '_> {
    fn lift(&mut self, expr: &mut Expr) -> Result<(), SqlError> {
        if self.names.find_module_call(expr).is_none() {
            return Ok(());
        }
        let outer_guards = self.guards.len();
        let evaluates = match &expr.kind {
            ExprKind::Call { name, .. } => self.names.built_in(name).map(|function| function.traits.evaluates),
            _ => None,
        };
        match (&mut expr.kind, evaluates) {
            (ExprKind::Case { operand, branches, otherwise }, _) => {
                operand.iter_mut().try_for_each(|operand| self.lift(operand))?;
                branches.iter_mut().try_for_each(|(when, then)| self.lift_branch(operand.as_deref(), when, then))?;
                otherwise.iter_mut().try_for_each(|otherwise| self.lift(otherwise))?;
            }
            (ExprKind::Call { arguments, .. }, Some(Evaluates::OneBranch)) => {
                if let [when, then, otherwise] = &mut arguments[..] {
                    self.lift_branch(None, when, then)?;
                    self.lift(otherwise)?;
                }
            }
            (ExprKind::Call { arguments, .. }, Some(Evaluates::UntilNotNull)) => {
                // The conversion to the common type can give NULL too.
                let nulls: Vec<_> =
                    arguments.iter().map(|argument| self.null_like(argument)).collect::<Result<_, _>>()?;
                self.lift_in_order(arguments, |argument| {
                    let all = [argument].into_iter().chain(&nulls).cloned().collect();
                    let value = Expr::call("COALESCE", all, argument.span).into();
                    Expr::new(ExprKind::IsNull { value, is_negated: false }, argument.span)
                })?;
            }
            (ExprKind::And(operands), _) => self.lift_in_order(operands, |operand| {
                test(None, &Expr::new(ExprKind::Not(operand.clone().into()), operand.span), false)
            })?,
            (ExprKind::Or(operands), _) => self.lift_in_order(operands, |operand| test(None, operand, false))?,
            _ => expr.children_mut().into_iter().try_for_each(|child| self.lift(child))?,
        }
        self.guards.truncate(outer_guards);
        self.replace_call(expr)
    }

    /// Leaves the guard for the later branches.
    fn lift_branch(&mut self, operand: Option<&Expr>, when: &mut Expr, then: &mut Expr) -> Result<(), SqlError> {
        self.lift(when)?;
        self.guards.push(test(operand, when, true));
        self.lift(then)?;
        self.guards.pop();
        self.guards.push(test(operand, when, false));
        Ok(())
    }

    /// Each operand gives a guard for the later ones.
    fn lift_in_order(&mut self, operands: &mut [Expr], guard: impl Fn(&Expr) -> Expr) -> Result<(), SqlError> {
        let mut parts = 0;
        for operand in operands {
            self.lift(operand)?;
            if parts < GUARD_PARTS_MAX {
                let guard = guard(operand);
                parts += guard.parts().len();
                self.guards.push(guard);
            }
        }
        Ok(())
    }

    /// NULL with the type of a value. It calls no module.
    fn null_like(&self, value: &Expr) -> Result<Expr, SqlError> {
        let mut value = value.clone();
        trees::rewrite(&mut value, &mut |expr, _| {
            let ExprKind::Call { name, .. } = &expr.kind else { return Ok(false) };
            let Some(module) = self.names.module(name) else { return Ok(false) };
            *expr = trees::cast(Expr::new(ExprKind::Null, expr.span), &module.returns);
            Ok(true)
        })?;
        Ok(trees::only_if(Expr::new(ExprKind::Boolean(false), value.span), value))
    }

    /// Equal calls share a step, unless the guards of the later one need a result that comes after this step.
    fn replace_call(&mut self, expr: &mut Expr) -> Result<(), SqlError> {
        let names = self.names;
        let ExprKind::Call { name, arguments, .. } = &expr.kind else { return Ok(()) };
        let Some(module) = names.module(name) else { return Ok(()) };
        let text = expr.to_string();
        let condition = self.condition();
        let known = self.calls.iter().rposition(|call| call.text == text);
        let index = match known {
            Some(index) if self.calls[index].covers(condition.as_ref()) => index,
            Some(index)
                if !condition.as_ref().is_some_and(|condition| uses_results(condition, &self.calls[index..])) =>
            {
                self.calls[index].add_occurrence(condition);
                index
            }
            _ => {
                let wanted = known.map_or_else(|| short_text(expr), |index| self.calls[index].step.column.clone());
                let column = self.carried.unused_name(wanted);
                self.carried.push(column.clone(), expr.clone())?;
                let step = module.step(arguments, &column, names);
                self.calls.push(LiftedCall { text, step, conditions: condition.map(|condition| vec![condition]) });
                self.calls.len() - 1
            }
        };
        *expr = Expr::column(&self.calls[index].step.column, expr.span);
        Ok(())
    }

    /// The present guards as one condition.
    fn condition(&self) -> Option<Expr> {
        let mut parts = 0;
        let guards = self.guards.iter().take_while(|guard| {
            parts += guard.parts().len();
            parts <= GUARD_PARTS_MAX
        });
        trees::all(guards.filter(|guard| is_repeatable(guard)).cloned().collect())
    }
}

impl LiftedCall {
    /// Whether the module already gets all rows that meet a condition, because that begins with the guards of an
    /// earlier place.
    fn covers(&self, condition: Option<&Expr>) -> bool {
        let guards = condition.map(guard_texts).unwrap_or_default();
        self.conditions.as_ref().is_none_or(|known| known.iter().any(|known| guards.starts_with(&guard_texts(known))))
    }

    fn add_occurrence(&mut self, condition: Option<Expr>) {
        match (&mut self.conditions, condition) {
            (Some(known), Some(new)) if known.iter().flat_map(Expr::parts).count() < GUARD_PARTS_MAX => known.push(new),
            _ => self.conditions = None,
        }
    }

    fn into_step(self) -> CallStep {
        let when = self.conditions.map(|all| all.iter().map(Expr::to_string).collect::<Vec<_>>().join(" OR "));
        CallStep { when, ..self.step }
    }
}

/// Whether a branch of `CASE` is chosen, or with `is_chosen` false, whether it is not.
fn test(operand: Option<&Expr>, when: &Expr, is_chosen: bool) -> Expr {
    let [then, otherwise] = [is_chosen, !is_chosen].map(|truth| Expr::new(ExprKind::Boolean(truth), when.span));
    let operand = operand.cloned().map(Box::new);
    let kind = ExprKind::Case { operand, branches: vec![(when.clone(), then)], otherwise: Some(otherwise.into()) };
    Expr::new(kind, when.span)
}

/// Two resolved expressions are the same if their texts are.
fn guard_texts(condition: &Expr) -> Vec<String> {
    trees::conjuncts(condition.clone()).iter().map(Expr::to_string).collect()
}

fn is_repeatable(guard: &Expr) -> bool {
    !guard.reads_clock() && !guard.parts().into_iter().any(is_explode)
}

fn uses_results(condition: &Expr, calls: &[LiftedCall]) -> bool {
    trees::columns(condition).iter().any(|name| calls.iter().any(|call| call.step.column == name.text))
}
