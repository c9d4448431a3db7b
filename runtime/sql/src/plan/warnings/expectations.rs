//! What a query expects of the records of a source, and gets NULL or no row without: nested fields, and keys in their
//! format.
//! Not here: whether the records have them (`sample`).

use levada_model::json;

use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Name, Operator, Provenance};
use crate::types::Type;

/// A field of the value, or `ROWVALUE`, and then the names of the fields inside it. The elements of an array count as
/// the array.
pub type FieldPath = Vec<Name>;

/// Finds the paths into the JSON of one source.
struct PathFinder<'a> {
    names: &'a Names<'a>,
    source: usize,
    /// The variables of the enclosing lambdas, each with its path if it has one.
    variables: Vec<(Name, Option<FieldPath>)>,
    found: Vec<FieldPath>,
}

/// The nested fields of a source that resolved expressions name, and that no declaration has.
pub(in crate::plan) fn paths(values: &[&Expr], source: usize, names: &Names<'_>) -> Vec<FieldPath> {
    let mut finder = PathFinder { names, source, variables: Vec::new(), found: Vec::new() };
    for value in values {
        finder.add(value);
    }
    finder.found
}

/// The fields that a value of this type has at a path.
pub(in crate::plan) fn paths_in(path: &[Name], sql_type: &Type) -> Vec<FieldPath> {
    match sql_type {
        Type::Array(element) => paths_in(path, element),
        Type::Struct(fields) => {
            let mut paths = Vec::new();
            for (name, sql_type) in fields.iter() {
                let field = [path, &[Name { is_quoted: false, ..Name::exact(name) }]].concat();
                paths.extend(paths_in(&field, sql_type));
                paths.push(field);
            }
            paths
        }
        _ => Vec::new(),
    }
}

/// Whether a resolved condition tests a key column of a source for equality. `ROWKEY` does not count where the user
/// means its exact text: beside another `ROWKEY`, or beside a constant that is JSON.
pub(in crate::plan) fn compares_key(condition: &Expr, source: usize, names: &Names<'_>) -> bool {
    let operands = match &condition.kind {
        ExprKind::Binary { operator: Operator::Equal, .. } | ExprKind::In { .. } => condition.children(),
        _ => return condition.children().into_iter().any(|child| compares_key(child, source, names)),
    };
    let origins: Vec<_> = operands.iter().filter_map(|operand| names.origin(operand.as_column()?)).collect();
    let mut own = origins.iter().filter(|origin| origin.source == Some(source));
    let keys: Vec<_> = names.sources[source].columns.iter().filter(|column| column.is_key).collect();
    if !keys.is_empty() {
        return own.any(|origin| keys.iter().any(|key| key.name == origin.name.text));
    }
    let has_json =
        operands.iter().any(|operand| matches!(&operand.kind, ExprKind::String(text) if text.starts_with(['{', '"'])));
    let is_alone = origins.iter().filter(|origin| origin.name.is("ROWKEY")).count() == 1;
    own.any(|origin| origin.name.is("ROWKEY")) && is_alone && !has_json
}

impl PathFinder<'_> {
    fn add(&mut self, expr: &Expr) {
        let path = self.follow(expr);
        self.found.extend(path.filter(|path| path.len() > 1));
    }

    /// The path of an expression that only picks a part of the JSON. It adds the paths in all its other operands.
    fn follow(&mut self, expr: &Expr) -> Option<FieldPath> {
        match &expr.kind {
            ExprKind::Column { name, .. } => self.column(name),
            ExprKind::Field { value, name } => Some([self.follow(value)?, vec![name.clone()]].concat()),
            ExprKind::Index { value, index } => {
                self.add(index);
                match &index.kind {
                    // A string with a number can also be a position in an array.
                    ExprKind::String(text) if text.parse::<i32>().is_err() => {
                        Some([self.follow(value)?, vec![Name::exact(text)]].concat())
                    }
                    ExprKind::Number(_) | ExprKind::Negate(_) => self.follow(value),
                    _ => self.add_all(&[value]),
                }
            }
            ExprKind::Cast { value, to } => {
                let path = self.follow(value)?;
                self.found.extend(paths_in(&path, to));
                Some(path)
            }
            ExprKind::Call { name, arguments, .. } => self.call(name, arguments),
            _ => self.add_all(&expr.children()),
        }
    }

    fn add_all(&mut self, operands: &[&Expr]) -> Option<FieldPath> {
        operands.iter().for_each(|operand| self.add(operand));
        None
    }

    fn call(&mut self, name: &Name, arguments: &[Expr]) -> Option<FieldPath> {
        if (name.is("ARRAY_CONTAINS") || name.is("ARRAY_ANY"))
            && let [keys, Expr { kind: ExprKind::String(field), .. }]
            | [Expr { kind: ExprKind::String(field), .. }, _, keys] = arguments
            && let ExprKind::Call { name: function, arguments: objects, .. } = &keys.kind
            && function.is("JSON_KEYS")
        {
            let path = [self.follow(objects.first()?)?, vec![Name::exact(field)]].concat();
            self.found.push(path);
            return None;
        }
        let (first, others) = arguments.split_first()?;
        let path = self.follow(first);
        match others {
            [] if name.is("EXPLODE") => return path,
            [Expr { kind: ExprKind::String(text), .. }] if name.is("EXTRACTJSONFIELD") => {
                let fields = text.strip_prefix("$.").into_iter().flat_map(|fields| fields.split('.')).map(Name::exact);
                return Some(path?.into_iter().chain(fields.take_while(|field| !field.is_quoted)).collect());
            }
            [contained]
                if name.is("CONTAINS_ALL")
                    && let Some(path) = &path =>
            {
                self.add_contained(path, contained)
            }
            _ => (),
        }
        for argument in others {
            let ExprKind::Lambda { parameters, body } = &argument.kind else {
                self.add(argument);
                continue;
            };
            // A single variable is an element of the first argument.
            let outer = self.variables.len();
            let element = if parameters.len() == 1 { path.as_ref() } else { None };
            self.variables.extend(parameters.iter().map(|variable| (variable.clone(), element.cloned())));
            self.add(body);
            self.variables.truncate(outer);
        }
        self.found.extend(path.filter(|path| path.len() > 1));
        None
    }

    /// Adds the fields of a constant on the right side of `@>`, which may be JSON in a string.
    fn add_contained(&mut self, path: &[Name], contained: &Expr) {
        match &contained.kind {
            ExprKind::Cast { value, to: Type::Json } => self.add_contained(path, value),
            ExprKind::String(text) => {
                if let Ok(spelled) = json::check(text.as_bytes())
                    && let Ok(value) = trees::literal(spelled, contained.span, Provenance::Plain)
                {
                    self.add_fields(path, &value);
                }
            }
            _ => self.add_fields(path, contained),
        }
    }

    fn add_fields(&mut self, path: &[Name], value: &Expr) {
        match &value.kind {
            ExprKind::Struct(fields) => {
                for (name, field) in fields {
                    let path = [path, std::slice::from_ref(name)].concat();
                    self.add_fields(&path, field);
                    self.found.push(path);
                }
            }
            ExprKind::Cast { .. } | ExprKind::Array(_) => {
                value.children().into_iter().for_each(|part| self.add_fields(path, part));
            }
            _ => (),
        }
    }

    fn column(&self, name: &Name) -> Option<FieldPath> {
        if let Some((_, path)) = self.variables.iter().rfind(|(variable, _)| name.means(&variable.text)) {
            return path.clone();
        }
        let origin = self
            .names
            .origin(name)
            .filter(|origin| origin.source == Some(self.source) && has_json(&origin.sql_type))?;
        let source = &self.names.sources[self.source];
        let format = source.stored.as_ref()?.declaration.row.format;
        let is_key = source.columns.iter().any(|column| column.is_key && column.name == origin.name.text);
        if is_key || format.reads_stored()[1] {
            return None;
        }
        Some(vec![if format.unwrapped { Name::exact("ROWVALUE") } else { origin.name.clone() }])
    }
}

/// Whether a value of this type can have fields that the type does not name. The keys of a map are data, and no fields.
fn has_json(sql_type: &Type) -> bool {
    match sql_type {
        Type::Array(element) => has_json(element),
        Type::Struct(fields) => fields.iter().any(|(_, sql_type)| has_json(sql_type)),
        other => *other == Type::Json,
    }
}
