//! The tree and the grammar of `CREATE FUNCTION`, after its name. Not here: calls of functions.

use super::lexer::TokenKind;
use super::name::Name;
use super::parser::Parser;
use super::statements::IfExists;
use crate::error::{Span, SqlError};
use crate::types::Type;

/// How other products promise that equal arguments give equal results. A plan does not depend on it.
const PROMISES: [&str; 2] = ["IMMUTABLE", "DETERMINISTIC"];
/// The second words of types, as in `DOUBLE PRECISION`.
const TYPE_ENDINGS: [&str; 4] = ["PRECISION", "VARYING", "WITH", "WITHOUT"];

#[derive(Clone, Debug)]
pub(crate) struct CreateFunction {
    pub(crate) name: Name,
    pub(crate) is_aggregate: bool,
    pub(crate) if_exists: IfExists,
    pub(crate) parameters: Vec<(Option<Name>, Type)>,
    pub(crate) returns: Type,
    pub(crate) code: FunctionCode,
}

/// What computes a function.
#[derive(Clone, Debug)]
pub(crate) enum FunctionCode {
    Module { module: (String, Span), config: Option<(String, Span)> },
    Script { body: String, is_strict: bool },
}

impl Parser<'_> {
    pub(super) fn function(
        &mut self,
        name: Name,
        is_aggregate: bool,
        if_exists: IfExists,
    ) -> Result<CreateFunction, SqlError> {
        self.expect("(")?;
        let parameters = if self.take(")") { Vec::new() } else { self.in_parentheses(Self::function_parameter)? };
        self.expect("RETURNS")?;
        if self.peek().is("TABLE") {
            let detail = "a function returns one value: return an ARRAY, and write CROSS JOIN UNNEST(…) in the query";
            return Err(SqlError::invalid(self.peek().span, detail));
        }
        let returns = self.sql_type()?;
        self.take_promise();
        let code = if self.take("AS MODULE") {
            FunctionCode::Module { module: self.placed_string()?, config: self.after("CONFIG", Self::placed_string)? }
        } else {
            self.function_script()?
        };
        self.take_promise();
        Ok(CreateFunction { name, is_aggregate, if_exists, parameters, returns, code })
    }

    /// The stored declaration does not have the word.
    fn take_promise(&mut self) -> bool {
        PROMISES.iter().any(|word| self.take(word))
    }

    fn function_parameter(&mut self) -> Result<(Option<Name>, Type), SqlError> {
        let second = self.ahead(1);
        let has_name = second.kind == TokenKind::Word && !TYPE_ENDINGS.iter().any(|word| second.is(word));
        let name = if has_name { Some(self.member()?) } else { None };
        Ok((name, self.sql_type()?))
    }

    /// The clauses have any order, as in PostgreSQL.
    fn function_script(&mut self) -> Result<FunctionCode, SqlError> {
        let mut body = None;
        let mut has_language = false;
        let mut is_strict = false;
        loop {
            if self.take("LANGUAGE") {
                has_language = self.choose(&[("JAVASCRIPT", true), ("JS", true)])?;
            } else if self.take("STRICT") || self.take("RETURNS NULL ON NULL INPUT") {
                is_strict = true;
            } else if body.is_none() && self.take("AS") {
                body = Some(match self.peek().kind {
                    TokenKind::Body => self.advance().code().to_owned(),
                    TokenKind::String => self.string()?,
                    _ if has_language => return Err(self.unexpected("the code between $$ and $$")),
                    _ => return Err(self.unexpected("MODULE, or the code between $$ and $$")),
                });
            } else if !self.take_promise() {
                return match body {
                    Some(body) if has_language => Ok(FunctionCode::Script { body, is_strict }),
                    Some(_) => Err(self.unexpected("LANGUAGE JAVASCRIPT")),
                    None if has_language => Err(self.unexpected("AS")),
                    None => Err(self.unexpected("AS MODULE or LANGUAGE JAVASCRIPT")),
                };
            }
        }
    }
}
