//! The grammar of `CREATE MATERIALIZED VIEW`. Its tree is that of a table with a query.

use levada_api::EmitWord;

use super::columns::{Item, check_unique, columns_and_keys};
use super::name::Name;
use super::parser::Parser;
use super::statements::{Create, IfExists, Statement, StatementKind};
use crate::error::SqlError;

impl Statement {
    /// The `LIVE` query of a `CREATE MATERIALIZED VIEW`. Its places are those in the text of this statement.
    pub fn view_query(&self) -> Option<Self> {
        let StatementKind::Create(create) = &self.kind else { return None };
        create.view_key.as_ref()?;
        Some(Self { is_live: true, kind: StatementKind::Select(create.query.clone()?.into()), ..self.clone() })
    }
}

impl Parser<'_> {
    /// What follows the name.
    pub(super) fn materialized_view(&mut self, name: Name, if_exists: IfExists) -> Result<Create, SqlError> {
        let items = self.after("(", |parser| parser.in_parentheses(Self::view_item))?;
        let (columns, mut keys) = columns_and_keys(items.unwrap_or_default());
        keys.extend(self.after("PRIMARY KEY", Self::names_in_parentheses)?);
        if let Some(second) = keys.get(1) {
            return Err(SqlError::invalid(second[0].span, "the key is declared twice: remove one PRIMARY KEY"));
        }
        let key = keys.pop().unwrap_or_default();
        check_unique(&key.iter().collect::<Vec<_>>())?;
        let properties = self.properties()?;
        self.expect("AS")?;
        let mut query = self.query()?;
        if let Some((word, span)) = query.emit {
            let instead = if word == EmitWord::Final { ", or write CREATE TABLE for only closed windows" } else { "" };
            let detail = format!("a materialized view has the rows of a query that runs once: remove EMIT{instead}");
            return Err(SqlError::syntax(span, detail));
        }
        if !columns.is_empty() {
            query = query.with_column_names(columns);
        }
        Ok(Create {
            name,
            is_table: true,
            is_read_only: false,
            if_exists,
            columns: Vec::new(),
            properties,
            query: Some(query),
            view_key: Some(key),
        })
    }

    fn view_item(&mut self) -> Result<Item<Name>, SqlError> {
        match self.after("PRIMARY KEY", Self::names_in_parentheses)? {
            Some(key) => Ok(Item::PrimaryKey(key)),
            None => self.name().map(Item::Column),
        }
    }
}
