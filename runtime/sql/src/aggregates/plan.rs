//! The checks and types of a query's aggregates, and of the expressions over their results.

use std::sync::Arc;

use levada_api::SqlAggregate;
use levada_extension::Aggregator;
use levada_model::json;

use super::aggregator::SqlAggregator;
use super::call::AggregateCall;
use super::module::{CalledModules, ModuleCall};
use super::site::{bind_call, check_repeatable};
use super::state::Layout;
use crate::binder::{Scope, bind, bind_as};
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::functions;
use crate::interner::Interner;
use crate::limits::SQL_MODULE_AGGREGATES_MAX;
use crate::rows::RowDecoder;
use crate::syntax::{
    Expr, ExprKind, Name, SelectItem, parse_columns, parse_expression, parse_expressions, parse_select_list, parse_type,
};
use crate::types::Type;

/// The aggregation of a query, with its aggregates inside the expressions.
#[derive(Default)]
pub(crate) struct AggregateQuery {
    /// The columns of the rows that it gets.
    pub(crate) input: Vec<(String, Type)>,
    /// The input columns that form the group key, in key order.
    pub(crate) keys: Vec<String>,
    /// Expressions of keys, aggregates, `WINDOWSTART` and `WINDOWEND`.
    pub(crate) columns: Vec<SelectItem>,
    /// The condition for a group to have a row.
    pub(crate) having: Option<Expr>,
    /// Whether groups have windows.
    pub(crate) is_windowed: bool,
    /// Whether it gets the old and the new rows of a table.
    pub(crate) subtracts: bool,
    /// The functions of aggregator modules that the expressions call.
    pub(crate) modules: Vec<AggregateModule>,
}

/// An aggregate function that is a module.
pub(crate) struct AggregateModule {
    /// The name of the function.
    pub(crate) name: String,
    /// `NAME` or `NAME@2`.
    pub(crate) module: String,
    /// The types of its arguments.
    pub(crate) parameters: Vec<Type>,
    /// The type of its result.
    pub(crate) returns: Type,
}

/// An aggregation that has been checked. A clone is cheap.
#[derive(Clone)]
pub struct AggregatePlan(pub(super) Arc<Plan>);

pub(super) struct Plan {
    pub(super) input: Input,
    /// The expressions over a row of [`Input::slots`].
    pub(super) columns: Vec<OutputColumn>,
    pub(super) having: Option<Bound>,
    types: Vec<(String, Type)>,
}

pub(super) struct OutputColumn {
    /// The column's name in JSON, with the colon.
    pub(super) member: Vec<u8>,
    pub(super) value: Bound,
}

/// What is computed from the rows of a group.
pub(super) struct Input {
    pub(super) decoder: RowDecoder,
    pub(super) keys: Vec<(String, Type)>,
    /// The only key, if it has the type `JSON`.
    pub(super) json_key: Option<Bound>,
    pub(super) calls: Vec<AggregateCall>,
    pub(super) module_calls: Vec<ModuleCall>,
    pub(super) layout: Layout,
    /// The values that the results use, after the keys.
    pub(super) slots: Vec<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Slot {
    WindowStart,
    WindowEnd,
    Call(usize),
    Module(usize),
}

impl AggregatePlan {
    /// Checks the aggregation of a statement.
    pub(crate) fn new(query: &AggregateQuery) -> Result<Self, SqlError> {
        let mut scope = GroupScope::new(&query.input, &query.keys, query.is_windowed, query.subtracts)?;
        scope.modules = &query.modules;
        scope.finish(&query.columns, query.having.as_ref())
    }

    /// Checks `aggregate.sql` of a document. Its state depends only on `input`, `calls`, the calls of its module, and
    /// `subtract`.
    ///
    /// # Errors
    /// When a field is invalid. The error's span refers to the text of that field.
    pub fn of_document(sql: &SqlAggregate, is_windowed: bool) -> Result<Self, SqlError> {
        static PLANS: Interner<String, Plan> = Interner::empty();
        let definitions = parse_columns(&sql.input)?;
        let keys = definitions.iter().filter(|column| column.role.is_key());
        let keys: Vec<_> = keys.map(|column| column.name.text.clone()).collect();
        let input: Vec<_> = definitions.into_iter().map(|column| (column.name.text, column.sql_type)).collect();
        let mut scope = GroupScope::new(&input, &keys, is_windowed, sql.subtract)?;
        for (index, item) in parse_select_list(&sql.calls)?.iter().enumerate() {
            let (name, call) = named_value(item, index)?;
            let slot = scope.built_in_call(call)?;
            let slot =
                slot.ok_or_else(|| SqlError::invalid(call.span, "expected an aggregate, such as COUNT(*) AS n"))?;
            scope.named.push((name, slot));
        }
        if sql.module.as_ref().is_some_and(|call| call.when.is_some()) {
            return Err(SqlError::invalid(Span::default(), "an aggregator module gets all rows: remove `when`"));
        }
        let first = sql.module.iter().map(|call| (&call.arguments, &call.returns, &call.column));
        let further = sql.further_calls.iter().map(|call| (&call.arguments, &call.returns, &call.column));
        for (arguments, returns, column) in first.chain(further) {
            let arguments = parse_expressions(arguments)?;
            let arguments = arguments.iter().map(|argument| scope.module_argument(argument, None));
            let arguments = arguments.collect::<Result<_, _>>()?;
            let returns = parse_type(returns)?;
            let slot =
                scope.add_module_call(ModuleCall { text: column.clone(), arguments, returns }, Span::default())?;
            scope.named.push((column.clone(), slot));
        }
        scope.has_all_calls = true;
        let columns = match &sql.columns {
            Some(columns) => parse_select_list(columns)?,
            None => {
                let names = keys.iter().chain(scope.named.iter().map(|(name, _)| name));
                names
                    .map(|name| SelectItem::Value { value: Expr::column(name, Span::default()), alias: None })
                    .collect()
            }
        };
        let having = sql.having.as_deref().map(parse_expression).transpose()?;
        let source = serde_json::to_string(&(sql, is_windowed)).expect("plain data has a JSON form");
        Ok(Self(PLANS.intern(source, scope.finish(&columns, having.as_ref())?.0)))
    }

    /// The names and types of the result.
    pub fn columns(&self) -> &[(String, Type)] {
        &self.0.types
    }

    /// An aggregator for one task or query.
    ///
    /// # Panics
    /// Unless it gets a module for each call of one.
    pub fn aggregator(&self, modules: impl IntoIterator<Item = Arc<dyn Aggregator>>) -> Arc<SqlAggregator> {
        let modules: Vec<_> = modules.into_iter().collect();
        assert_eq!(
            modules.len(),
            self.0.input.module_calls.len(),
            "the caller loads the module that the document names"
        );
        Arc::new(SqlAggregator::new(Arc::clone(&self.0), CalledModules(modules)))
    }
}

/// The names that the results of a group may use. It collects the aggregates that it finds in them.
struct GroupScope<'a> {
    input: Input,
    input_columns: &'a [(String, Type)],
    is_windowed: bool,
    modules: &'a [AggregateModule],
    /// The calls that a document has named.
    named: Vec<(String, Slot)>,
    /// Another aggregate would change the state.
    has_all_calls: bool,
}

impl<'a> GroupScope<'a> {
    fn new(
        columns: &'a [(String, Type)],
        keys: &[String],
        is_windowed: bool,
        subtracts: bool,
    ) -> Result<Self, SqlError> {
        let mut decoder = RowDecoder::new(columns);
        let keys = keys.iter().map(|key| {
            let found = columns.iter().find(|column| column.0 == *key).cloned();
            found.ok_or_else(|| Name::exact(key).unknown("column", columns.iter().map(|column| &*column.0)))
        });
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        let json_key = match &keys[..] {
            [(name, Type::Json)] => Some(bind(&Expr::column(name, Span::default()), &mut decoder)?),
            _ => None,
        };
        let calls = Vec::new();
        let slots = Vec::new();
        let layout = Layout { subtracts, ..Layout::default() };
        let input = Input { decoder, keys, json_key, calls, module_calls: Vec::new(), layout, slots };
        let named = Vec::new();
        Ok(Self { input, input_columns: columns, is_windowed, modules: &[], named, has_all_calls: false })
    }

    fn finish(mut self, items: &[SelectItem], having: Option<&Expr>) -> Result<AggregatePlan, SqlError> {
        let mut columns = Vec::new();
        let mut types = Vec::<(String, Type)>::new();
        for (index, item) in items.iter().enumerate() {
            let (name, expr) = named_value(item, index)?;
            if types.iter().any(|column| column.0 == name) {
                return Err(SqlError::invalid(
                    expr.span,
                    format!("two columns have the name {name}: rename one with AS"),
                ));
            }
            let value = bind(expr, &mut self)?;
            let mut member = Vec::new();
            json::write_string(&name, &mut member);
            member.push(b':');
            types.push((name, value.ty().clone()));
            columns.push(OutputColumn { member, value });
        }
        let having = having.map(|having| bind_as(having, &Type::Boolean, &mut self)).transpose()?;
        Ok(AggregatePlan(Arc::new(Plan { input: self.input, columns, having, types })))
    }

    /// Binds a call of a built-in aggregate, or returns `None` for other expressions. Equal calls share their state.
    fn built_in_call(&mut self, call: &Expr) -> Result<Option<Slot>, SqlError> {
        let ExprKind::Call { name, arguments, .. } = &call.kind else { return Ok(None) };
        let Some(function) = functions::aggregate(name, arguments.len(), call.span)? else { return Ok(None) };
        let Input { decoder, calls, layout, .. } = &mut self.input;
        let text = call.to_string();
        if let Some(index) = calls.iter().position(|known| known.text == text) {
            return Ok(Some(Slot::Call(index)));
        }
        if self.has_all_calls {
            return Err(SqlError::invalid(
                call.span,
                format!("{text} is not in `calls`: add it there, and use its name"),
            ));
        }
        if layout.subtracts {
            check_repeatable(call)?;
        }
        calls.push(bind_call(function, call, decoder, layout)?);
        Ok(Some(Slot::Call(calls.len() - 1)))
    }

    /// Binds a call of a module's aggregate, or returns `None` for other expressions.
    fn module_call(&mut self, call: &Expr) -> Result<Option<Slot>, SqlError> {
        let ExprKind::Call { name, arguments, clauses } = &call.kind else { return Ok(None) };
        let modules = self.modules;
        let Some(index) = name.find(modules.iter().map(|module| &*module.name))? else { return Ok(None) };
        let module = &modules[index];
        let text = call.to_string();
        let problem = match self.input.module_calls.iter().position(|known| known.text == text) {
            _ if clauses.is_some() => format!("{name} is a module: remove DISTINCT, ORDER BY and FILTER from its call"),
            Some(known) => return Ok(Some(Slot::Module(known))),
            // The state has the version of one module, and migrates with it.
            None if module.module != modules[0].module => format!(
                "one aggregation can call one aggregator module, but {name} is {} and {} is {}: join two queries, or give one module two configs",
                module.module, modules[0].name, modules[0].module
            ),
            None if arguments.len() != module.parameters.len() => {
                format!("wrong number of arguments for {name}: expected {}", module.parameters.len())
            }
            None => {
                let arguments = arguments
                    .iter()
                    .zip(&module.parameters)
                    .map(|(argument, ty)| self.module_argument(argument, Some(ty)));
                let arguments = arguments.collect::<Result<_, _>>()?;
                let returns = module.returns.clone();
                return self.add_module_call(ModuleCall { text, arguments, returns }, call.span).map(Some);
            }
        };
        Err(SqlError::invalid(call.span, problem))
    }

    fn module_argument(&mut self, argument: &Expr, ty: Option<&Type>) -> Result<Bound, SqlError> {
        if self.input.layout.subtracts {
            check_repeatable(argument)?;
        }
        match ty {
            Some(ty) => bind_as(argument, ty, &mut self.input.decoder),
            None => bind(argument, &mut self.input.decoder),
        }
    }

    fn add_module_call(&mut self, call: ModuleCall, span: Span) -> Result<Slot, SqlError> {
        let index = self.input.module_calls.len();
        if index == SQL_MODULE_AGGREGATES_MAX {
            let detail =
                format!("one aggregation can call its module {index} times: let one call return several values");
            return Err(SqlError::too_large(span, detail));
        }
        self.input.module_calls.push(call);
        self.input.layout.has_module = true;
        Ok(Slot::Module(index))
    }

    fn column(&mut self, name: &Name) -> Result<(usize, Type), SqlError> {
        let keys = &self.input.keys;
        let names = keys.iter().map(|key| &*key.0).chain(self.named.iter().map(|call| &*call.0));
        let problem = match name.find(names.clone())? {
            Some(index) if index < keys.len() => return Ok((index, keys[index].1.clone())),
            Some(index) => return Ok(self.slot_column(self.named[index - keys.len()].1)),
            None if self.is_windowed && name.is("WINDOWSTART") => return Ok(self.slot_column(Slot::WindowStart)),
            None if self.is_windowed && name.is("WINDOWEND") => return Ok(self.slot_column(Slot::WindowEnd)),
            None if name.is("WINDOWSTART") || name.is("WINDOWEND") => {
                format!("{name} needs a window: add a WINDOW clause")
            }
            None if name.find(self.input_columns.iter().map(|column| &*column.0))?.is_some() => {
                format!(
                    "{name} has several values in a group: add it to GROUP BY, or use an aggregate such as MAX({name})"
                )
            }
            None => return Err(name.unknown("column", names)),
        };
        Err(SqlError::invalid(name.span, problem))
    }

    /// Returns the slot's index in the row of a group, and its type.
    fn slot_column(&mut self, slot: Slot) -> (usize, Type) {
        let Input { keys, calls, module_calls, slots, .. } = &mut self.input;
        let index = slots.iter().position(|known| *known == slot).unwrap_or_else(|| {
            slots.push(slot);
            slots.len() - 1
        });
        let ty = match slot {
            Slot::WindowStart | Slot::WindowEnd => Type::BigInt,
            Slot::Call(call) => calls[call].ty.clone(),
            Slot::Module(call) => module_calls[call].returns.clone(),
        };
        (keys.len() + index, ty)
    }
}

impl Scope for GroupScope<'_> {
    // An aggregate may be in a lambda: its arguments do not see the lambda's variables.
    fn resolve(&mut self, expr: &Expr, _: bool) -> Result<Option<(usize, Type)>, SqlError> {
        if let ExprKind::Column { source: None, name } = &expr.kind {
            return self.column(name).map(Some);
        }
        // A module may have been declared before a built-in function got its name.
        let slot = match self.module_call(expr)? {
            None => self.built_in_call(expr)?,
            slot => slot,
        };
        Ok(slot.map(|slot| self.slot_column(slot)))
    }
}

/// `index` is the item's place in its list.
fn named_value(item: &SelectItem, index: usize) -> Result<(String, &Expr), SqlError> {
    let span = match item {
        SelectItem::Value { value, alias: Some(name) }
        | SelectItem::Value { value: value @ Expr { kind: ExprKind::Column { name, .. }, .. }, .. } => {
            return Ok((name.text.clone(), value));
        }
        SelectItem::Value { value, .. } => return Ok((format!("col_{index}"), value)),
        SelectItem::All { span, .. } => *span,
        SelectItem::Fields { value, .. } => value.span,
    };
    Err(SqlError::invalid(span, "the result of an aggregation cannot have *: name its columns"))
}
