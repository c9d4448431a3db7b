//! The grammar of expressions, by precedence climbing. Another spelling of a form, such as `::`, gives the tree of that
//! form.

use super::calls::AggregateClauses;
use super::lexer::{Token, TokenKind};
use super::name::Name;
use super::parser::Parser;
use super::postgres::POSTGRES_OPERATORS;
use super::provenance::{Provenance, WrittenType};
use super::tree::{Expr, ExprKind, Operator, Precedence};
use crate::error::{Span, SqlError};
use crate::limits::{SQL_DEPTH_MAX, SQL_PATTERNS_MAX};
use crate::types::Type;

const OPERATORS: [(&str, Operator); 13] = [
    ("+", Operator::Add),
    ("-", Operator::Subtract),
    ("*", Operator::Multiply),
    ("/", Operator::Divide),
    ("%", Operator::Remainder),
    ("||", Operator::Concat),
    ("=", Operator::Equal),
    ("<>", Operator::NotEqual),
    ("!=", Operator::NotEqual),
    ("<", Operator::Less),
    ("<=", Operator::LessOrEqual),
    (">", Operator::Greater),
    (">=", Operator::GreaterOrEqual),
];
const SIMILAR: (&str, &str) =
    ("SIMILAR TO is", "write LIKE, or REGEXP_LIKE(text, '^(a|b).*$') with .* for % and . for _");

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr, SqlError> {
        self.operators(Precedence::Or)
    }

    /// An expression whose operators hold at least so tightly.
    pub(super) fn operators(&mut self, loosest: Precedence) -> Result<Expr, SqlError> {
        if self.nesting - self.parentheses == SQL_DEPTH_MAX || self.parentheses > SQL_DEPTH_MAX {
            return Err(self.too_deep());
        }
        self.nesting += 1;
        let siblings = std::mem::take(&mut self.depth);
        let start = self.peek().span;
        let mut expr = self.operand()?;
        let mut is_operand = true;
        while let Some(precedence) = self.next_precedence().filter(|next| *next >= loosest) {
            expr = if self.take("::") {
                self.cast_to_type(expr.into(), start)?
            } else {
                let takes_comparison = !is_operand && self.binds_tighter_in_postgres(&expr);
                let kind = self.operation(expr, precedence)?;
                let differs = takes_comparison || self.concatenates_json_part(&kind);
                self.node(kind, start)?.with(if differs { Provenance::OtherPrecedence } else { Provenance::Plain })
            };
            is_operand = false;
        }
        self.nesting -= 1;
        self.depth = self.depth.max(siblings);
        Ok(expr)
    }

    /// Ends an expression, one level above those that were parsed for it.
    pub(super) fn node(&mut self, kind: ExprKind, start: Span) -> Result<Expr, SqlError> {
        self.depth += 1;
        if self.depth > SQL_DEPTH_MAX {
            return Err(self.too_deep().at(self.since(start)));
        }
        Ok(Expr::new(kind, self.since(start)))
    }

    pub(super) fn next_operator(&self) -> Option<Operator> {
        let token = self.peek();
        OPERATORS.iter().find(|(symbol, _)| token.is(symbol)).map(|found| found.1)
    }

    /// Returns the precedence of the next operator, if any. `->*` is not an operator: it belongs to the select list.
    fn next_precedence(&self) -> Option<Precedence> {
        let token = self.peek();
        match token.kind {
            TokenKind::Symbol("[" | "::" | "->>") => Some(Precedence::Operand),
            TokenKind::Symbol("->") => (!self.ahead(1).is("*")).then_some(Precedence::Operand),
            TokenKind::Symbol(symbol) if POSTGRES_OPERATORS.contains(&symbol) => Some(Precedence::Concat),
            TokenKind::Symbol(_) => self.next_operator().map(Operator::precedence),
            _ if self.is_at("AT TIME ZONE") => Some(Precedence::Operand),
            _ if token.is("ILIKE") => self.is_value_ahead(1).then_some(Precedence::Comparison),
            _ if self.is_at("SIMILAR TO") => Some(Precedence::Comparison),
            _ if token.is("OR") => Some(Precedence::Or),
            _ if token.is("AND") => Some(Precedence::And),
            _ => ["IS", "NOT", "BETWEEN", "IN", "LIKE", "ISNULL", "NOTNULL"]
                .iter()
                .any(|word| token.is(word))
                .then_some(Precedence::Comparison),
        }
    }

    /// Whether a value begins `count` tokens ahead. Otherwise the word before it is an alias.
    fn is_value_ahead(&self, count: usize) -> bool {
        let token = self.ahead(count);
        matches!(token.kind, TokenKind::String | TokenKind::Symbol("(" | "?"))
            || token.is("NULL")
            || token.is("CASE")
            || self.is_alias_ahead(count)
            || (self.is_name_ahead(count) && self.ahead(count + 1).is("("))
    }

    /// The operator that comes next, with its other operands.
    fn operation(&mut self, left: Expr, precedence: Precedence) -> Result<ExprKind, SqlError> {
        if let Some(operator) = self.next_operator() {
            self.advance();
            return self.binary(operator, left.into());
        }
        self.reject(&[("SIMILAR TO", SIMILAR), ("NOT SIMILAR TO", SIMILAR)])?;
        match precedence {
            Precedence::Or => self.conditions(left, "OR", Precedence::And).map(ExprKind::Or),
            Precedence::And => self.conditions(left, "AND", Precedence::Not).map(ExprKind::And),
            Precedence::Comparison => self.predicate(left.into()),
            Precedence::Concat => self.postgres_operation(left),
            _ => self.access(left.into()),
        }
    }

    fn binary(&mut self, operator: Operator, left: Box<Expr>) -> Result<ExprKind, SqlError> {
        if self.is_at_quantifier() {
            return self.quantified(vec![*left], operator);
        }
        let has_list = match operator {
            Operator::Equal => self.is_at("ANY ( ? )") || self.is_at("SOME ( ? )"),
            Operator::NotEqual => self.is_at("ALL ( ? )"),
            _ => false,
        };
        if has_list {
            self.advance();
            return Ok(ExprKind::In {
                value: left,
                list: self.row_values()?,
                is_negated: operator == Operator::NotEqual,
            });
        }
        let right = self.operators(operator.precedence().tighter())?.into();
        Ok(ExprKind::Binary { operator, left, right })
    }

    fn conditions(&mut self, first: Expr, word: &str, each: Precedence) -> Result<Vec<Expr>, SqlError> {
        let mut list = vec![first];
        while self.take(word) {
            list.push(self.operators(each)?);
        }
        Ok(list)
    }

    fn access(&mut self, value: Box<Expr>) -> Result<ExprKind, SqlError> {
        if self.take("[") {
            let mut index = Box::new(self.expression()?);
            if matches!(index.kind, ExprKind::Number(_)) {
                index.provenance = Provenance::Subscript;
            }
            self.expect("]").and(Ok(ExprKind::Index { value, index }))
        } else if self.take("->") {
            self.field(value)
        } else if self.take("->>") {
            self.field_as_text(value)
        } else {
            self.take("AT TIME ZONE");
            self.at_time_zone(*value)
        }
    }

    /// What follows `->`. As in PostgreSQL, a string is an exact name, and a number is a position from 0, or
    /// from the end if it is negative.
    fn field(&mut self, value: Box<Expr>) -> Result<ExprKind, SqlError> {
        let Token { kind, span, .. } = self.peek();
        if self.is_at("-") && self.ahead(1).kind == TokenKind::Number && self.ahead(1).text != "0" {
            return Ok(ExprKind::Index { value, index: Expr::new(self.signed()?, span).into() });
        }
        if !matches!(kind, TokenKind::String | TokenKind::Number) {
            return Ok(ExprKind::Field { value, name: self.member()? });
        }
        if kind == TokenKind::Number {
            let position = ExprKind::Number(self.whole_number()?.saturating_add(1).to_string());
            return Ok(ExprKind::Index { value, index: Expr::new(position, span).into() });
        }
        match self.string()? {
            path if path.starts_with("$.") || path.starts_with("$[") => {
                Ok(Expr::call("EXTRACTJSONFIELD", vec![*value, Expr::new(ExprKind::String(path), span)], span).kind)
            }
            text => Ok(ExprKind::Field { value, name: Name { text, is_quoted: true, span } }),
        }
    }

    fn field_as_text(&mut self, value: Box<Expr>) -> Result<ExprKind, SqlError> {
        let start = value.span;
        let field = self.field(value)?;
        Ok(ExprKind::Cast { value: self.node(field, start)?.into(), to: Type::String })
    }

    pub(super) fn cast_to_type(&mut self, value: Box<Expr>, start: Span) -> Result<Expr, SqlError> {
        let span = value.span;
        let mut provenance = self.written_type().map_or(Provenance::Plain, Provenance::Cast);
        let kind = if self.take("INTERVAL") {
            Expr::call("INTERVAL", vec![*value], span).kind
        } else if self.is_at_named_type() {
            self.cast_to_named_type(*value)?
        } else {
            let to = self.sql_type()?;
            if (to == Type::Json || to == Type::Array(Type::Json.into())) && !self.is_stored() {
                provenance = Provenance::Cast(WrittenType::ComparedJson);
            }
            ExprKind::Cast { value, to }
        };
        Ok(self.node(kind, start)?.with(provenance))
    }

    /// The text of a `CREATE` is stored, and must mean the same when it is parsed again.
    fn is_stored(&self) -> bool {
        !self.is_request || self.tokens_of_statement().iter().take(2).any(|word| word.is("CREATE"))
    }

    fn predicate(&mut self, value: Box<Expr>) -> Result<ExprKind, SqlError> {
        // PostgreSQL and SQLite have these two. As aliases they would give the value instead of the test.
        if self.is_at("ISNULL") || self.is_at("NOTNULL") {
            return Ok(ExprKind::IsNull { value, is_negated: self.advance().is("NOTNULL") });
        }
        let is_test = self.take("IS");
        let is_negated = self.take("NOT");
        if is_test {
            return self.test(value, is_negated);
        }
        if self.take("BETWEEN") {
            let low = self.compared()?;
            self.expect("AND")?;
            Ok(ExprKind::Between { value, low, high: self.compared()?, is_negated })
        } else if self.take("IN") {
            if self.is_at_subquery() {
                return self.in_query(vec![*value], is_negated);
            }
            self.expect("(")?;
            let list = self.list(Self::expression)?;
            self.close(")").and(Ok(ExprKind::In { value, list, is_negated }))
        } else if self.take("LIKE") {
            let pattern = self.compared()?;
            Ok(ExprKind::Like { value, pattern, escape: self.after("ESCAPE", Self::character)?, is_negated })
        } else if self.take("ILIKE") {
            self.like_in_any_case(value, is_negated)
        } else {
            Err(self.none_of(&["BETWEEN", "IN", "LIKE", "ILIKE"]))
        }
    }

    /// What follows `IS` or `IS NOT`.
    fn test(&mut self, value: Box<Expr>, is_negated: bool) -> Result<ExprKind, SqlError> {
        let span = self.peek().span;
        if self.take("NULL") || self.take("UNKNOWN") {
            return Ok(ExprKind::IsNull { value, is_negated });
        }
        if self.take("DISTINCT FROM") {
            return self.binary(if is_negated { Operator::IsNotDistinctFrom } else { Operator::IsDistinctFrom }, value);
        }
        let Some(truth) = ["FALSE", "TRUE"].iter().position(|word| self.take(word)) else {
            return Err(self.none_of(&["NULL", "TRUE", "FALSE", "DISTINCT FROM"]));
        };
        let operator = if is_negated { Operator::IsDistinctFrom } else { Operator::IsNotDistinctFrom };
        Ok(ExprKind::Binary { operator, left: value, right: Expr::new(ExprKind::Boolean(truth == 1), span).into() })
    }

    /// `ILIKE` is `LIKE` on small letters. A literal stays one, so that its pattern is compiled only once.
    fn like_in_any_case(&mut self, value: Box<Expr>, is_negated: bool) -> Result<ExprKind, SqlError> {
        let [value, pattern] = [value, self.compared()?].map(|text| {
            let span = text.span;
            Box::new(match text.kind {
                ExprKind::String(text) => Expr::new(ExprKind::String(text.to_lowercase()), span),
                _ => Expr::call("LCASE", vec![*text], span),
            })
        });
        self.depth += 1;
        let escape = self.after("ESCAPE", Self::character)?.map(|escape| escape.to_ascii_lowercase());
        Ok(ExprKind::Like { value, pattern, escape, is_negated })
    }

    pub(super) fn compared(&mut self) -> Result<Box<Expr>, SqlError> {
        self.operators(Precedence::Comparison.tighter()).map(Box::new)
    }

    fn character(&mut self) -> Result<char, SqlError> {
        let span = self.peek().span;
        self.string()?.parse().map_err(|_| SqlError::syntax(span, "ESCAPE takes one character, such as '!'"))
    }

    /// An expression that does not begin with another one.
    fn operand(&mut self) -> Result<Expr, SqlError> {
        let start = self.peek().span;
        if !self.is_at_subquery() && self.take("(") {
            return self.parenthesized();
        }
        let rule = match self.peek().kind {
            TokenKind::Symbol("(") => Self::subquery,
            TokenKind::Word
                if ["EXISTS ( SELECT", "EXISTS ( WITH", "EXISTS ( ( SELECT", "EXISTS ( ( WITH"]
                    .iter()
                    .any(|word| self.is_at(word)) =>
            {
                Self::subquery
            }
            TokenKind::Symbol("+") if self.ahead(1).kind != TokenKind::Number => return self.positive(),
            TokenKind::Symbol("-" | "+") => Self::signed,
            TokenKind::Word if self.is_at("NOT") => Self::negated,
            TokenKind::Word if self.is_at("CASE") => Self::case,
            TokenKind::Word if self.is_at("CAST (") => return self.cast(),
            TokenKind::Word if self.is_at("CUBE_EXPLODE (") => Self::cube_explode,
            TokenKind::Word if self.is_at_interval() => Self::interval,
            TokenKind::Word if self.is_at_escape_string() => Self::escape_string,
            TokenKind::Word if let Some(words) = self.typed_literal_words() => return self.typed_literal(words),
            TokenKind::Word if self.is_at_worded_call() => Self::worded_call,
            TokenKind::Word if self.is_at("ARRAY [") || self.is_at("MAP (") || self.is_at("STRUCT (") => {
                Self::collection
            }
            _ if self.is_at_name() && self.ahead(1).is("(") => Self::call,
            _ if self.is_at_name() => Self::column_or_time,
            _ => Self::literal,
        };
        let is_local_time = self.is_at("TIMESTAMP") && self.ahead(1).kind == TokenKind::String;
        let provenance = if is_local_time { Provenance::Cast(WrittenType::LocalTime) } else { Provenance::Plain };
        let kind = rule(self)?;
        Ok(self.node(kind, start)?.with(provenance))
    }

    fn parenthesized(&mut self) -> Result<Expr, SqlError> {
        self.parentheses += 1;
        let inner = self.expression()?;
        self.parentheses -= 1;
        if self.take(",") {
            return self.row(inner);
        }
        self.expect(")").and(Ok(inner))
    }

    fn literal(&mut self) -> Result<ExprKind, SqlError> {
        let token = self.peek();
        let kind = match token.kind {
            TokenKind::Number => ExprKind::Number(token.text.to_owned()),
            TokenKind::String => ExprKind::String(token.unquoted()),
            TokenKind::Body => ExprKind::String(token.code().to_owned()),
            TokenKind::Symbol("?") => {
                self.parameters += 1;
                ExprKind::Parameter(self.parameters - 1)
            }
            _ if token.is("NULL") => ExprKind::Null,
            _ if token.is("TRUE") || token.is("FALSE") => ExprKind::Boolean(token.is("TRUE")),
            _ if token.is("SELECT") => {
                let detail = "a query as a value needs its own parentheses: write (SELECT …), IN (SELECT …) or EXISTS (SELECT …)";
                return Err(SqlError::syntax(token.span, detail));
            }
            _ => return Err(self.no_name("an expression")),
        };
        self.advance();
        Ok(kind)
    }

    /// The minus is a part of a number, because the smallest `BIGINT` has no positive counterpart.
    fn signed(&mut self) -> Result<ExprKind, SqlError> {
        let sign = if self.advance().is("-") { "-" } else { "" };
        match self.peek().kind {
            TokenKind::Number => Ok(ExprKind::Number(format!("{sign}{}", self.advance().text))),
            _ => Ok(ExprKind::Negate(self.operators(Precedence::Negate)?.into())),
        }
    }

    /// A unary plus has no node of its own.
    fn positive(&mut self) -> Result<Expr, SqlError> {
        let start = self.advance().span;
        let Expr { kind, provenance, .. } = self.operators(Precedence::Negate)?;
        let is_string = matches!(kind, ExprKind::String(_)) && provenance == Provenance::Plain;
        Ok(self.node(kind, start)?.with(if is_string { Provenance::SignedString } else { provenance }))
    }

    fn negated(&mut self) -> Result<ExprKind, SqlError> {
        self.advance();
        Ok(ExprKind::Not(self.operators(Precedence::Not)?.into()))
    }

    fn column_or_time(&mut self) -> Result<ExprKind, SqlError> {
        self.skip_schema();
        let name = self.name()?;
        let is_moment = name.is("TIMESTAMPTZ") && self.peek().kind == TokenKind::String;
        if is_moment || (name.is("TIMESTAMP") && self.take("WITH TIME ZONE")) {
            return Ok(ExprKind::Cast { value: self.operand()?.into(), to: Type::Timestamp });
        }
        let types = [("TIMESTAMP", Type::Timestamp), ("DATE", Type::Date), ("TIME", Type::Time)];
        if self.peek().kind == TokenKind::String
            && let Some((_, to)) = types.into_iter().find(|(word, _)| name.is(word))
        {
            return Ok(ExprKind::Cast { value: self.operand()?.into(), to });
        }
        if !self.take(".") {
            return Ok(ExprKind::Column { source: None, name });
        }
        let kind = ExprKind::Column { source: Some(name), name: self.member()? };
        if self.is_at(".") {
            return Err(SqlError::syntax(self.peek().span, "a point only follows a source: write -> before a field"));
        }
        Ok(kind)
    }

    fn case(&mut self) -> Result<ExprKind, SqlError> {
        self.advance();
        let operand = if self.is_at("WHEN") { None } else { Some(self.expression()?.into()) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.is_at("WHEN") {
            self.expect("WHEN")?;
            let when = self.expression()?;
            self.expect("THEN")?;
            branches.push((when, self.expression()?));
        }
        let otherwise = self.after("ELSE", Self::expression)?.map(Box::new);
        self.expect("END").and(Ok(ExprKind::Case { operand, branches, otherwise }))
    }

    fn cast(&mut self) -> Result<Expr, SqlError> {
        let start = self.peek().span;
        self.expect("CAST (")?;
        let value = self.expression()?.into();
        self.expect("AS")?;
        let cast = self.cast_to_type(value, start)?;
        self.expect(")")?;
        Ok(Expr { span: self.since(start), ..cast })
    }

    fn collection(&mut self) -> Result<ExprKind, SqlError> {
        if self.take("ARRAY [") {
            self.list_until("]", Self::expression).map(ExprKind::Array)
        } else if self.take("MAP (") {
            self.list_until(")", |parser| Ok((parser.expression()?, parser.assigned()?))).map(ExprKind::Map)
        } else {
            self.expect("STRUCT (")?;
            self.list_until(")", |parser| Ok((parser.name()?, parser.assigned()?))).map(ExprKind::Struct)
        }
    }

    fn assigned(&mut self) -> Result<Expr, SqlError> {
        self.expect(":=")?;
        self.expression()
    }

    fn call(&mut self) -> Result<ExprKind, SqlError> {
        let mut name = self.name()?;
        self.advance();
        self.count_pattern(&name)?;
        let mut clauses = AggregateClauses::default();
        if name.is("COUNT") && self.is_at("* )") {
            self.advance();
        } else if self.take_all() {
        } else if self.take("DISTINCT") {
            match name.is("COUNT") {
                true => "COUNT_DISTINCT".clone_into(&mut name.text),
                false => clauses.is_distinct = true,
            }
        }
        let arguments: Vec<_> = self.leading_unit(&name)?.into_iter().collect();
        self.rest_of_call(name, arguments, clauses)
    }

    fn cube_explode(&mut self) -> Result<ExprKind, SqlError> {
        let start = self.advance().span;
        self.expect("(")?;
        let cube = Expr::call("ARRAY_CUBE", self.list_until(")", Self::expression)?, start);
        Ok(Expr::call("EXPLODE", vec![self.node(cube.kind, start)?], start).kind)
    }

    pub(super) fn count_pattern(&mut self, function: &Name) -> Result<(), SqlError> {
        self.patterns += usize::from(function.text.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("REGEXP_")));
        if self.patterns > SQL_PATTERNS_MAX {
            let detail = format!("a statement has at most {SQL_PATTERNS_MAX} regular expressions: combine some with |");
            return Err(SqlError::too_large(function.span, detail));
        }
        Ok(())
    }

    pub(super) fn argument(&mut self) -> Result<Expr, SqlError> {
        if !self.is_at_lambda() {
            return self.expression();
        }
        let start = self.peek().span;
        let parameters = if self.take("(") { self.list_until(")", Self::name)? } else { vec![self.name()?] };
        self.expect("=>")?;
        let siblings = std::mem::take(&mut self.depth);
        let body = self.expression()?.into();
        let lambda = self.node(ExprKind::Lambda { parameters, body }, start);
        self.depth = self.depth.max(siblings);
        lambda
    }

    /// Whether `x =>` or `(x, …) =>` comes next.
    fn is_at_lambda(&self) -> bool {
        if !self.is_at("(") {
            return self.ahead(1).is("=>");
        }
        let last = (1..).step_by(2).find(|name| !self.ahead(name + 1).is(",")).unwrap_or(1);
        self.ahead(last + 1).is(")") && self.ahead(last + 2).is("=>")
    }
}
