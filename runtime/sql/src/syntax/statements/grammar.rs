//! The grammar of statements. Not here: `SELECT` (`queries`), and those that change rows (`changes`).

use levada_api::EmitWord;

use super::{
    ControlAction, Create, CreateView, IfExists, ObjectKind, Property, RebuildStatement, ShowKind, Statement,
    StatementKind,
};
use crate::error::{Span, SqlError};
use crate::syntax::columns::{Item, check_unique, columns_and_keys};
use crate::syntax::lexer::TokenKind;
use crate::syntax::name::Name;
use crate::syntax::parser::{Parser, Rule};
use crate::syntax::tree::Expr;

const CONNECTORS: (&str, &str) = ("connectors are", "run Kafka Connect against the broker");
const TYPES: (&str, &str) = ("named types are", "write the STRUCT in each column");
const ALL: (&str, &str) = ("ALL is", "name each query, as SHOW QUERIES lists them");
const EXTENDED: (&str, &str) =
    ("EXTENDED is", "leave it out. SHOW STREAMS and SHOW TABLES have the formats, and SHOW QUERIES the counts");
const TEMPORARY: (&str, &str) = ("TEMPORARY is", "leave it out, and DROP the name later. For one query, write WITH");
/// How statements of other products begin, each with its feature and what to do instead.
const UNSUPPORTED: [(&str, (&str, &str)); 19] = [
    ("VALUES", ("VALUES as a statement is", "write SELECT * FROM (VALUES …)")),
    ("REFRESH MATERIALIZED", ("REFRESH is", "a materialized view keeps itself up to date; RESUME computes it at once")),
    ("CREATE TEMPORARY", TEMPORARY),
    ("CREATE OR REPLACE TEMPORARY", TEMPORARY),
    ("CREATE TEMP", TEMPORARY),
    ("ALTER", ("ALTER is", "write CREATE OR REPLACE with all columns")),
    ("PRINT", ("PRINT is", "write SELECT ROWKEY, ROWVALUE FROM the topic")),
    ("DESCRIBE EXTENDED", EXTENDED),
    ("PAUSE ALL", ALL),
    ("RESUME ALL", ALL),
    ("TERMINATE ALL", ALL),
    ("CREATE TYPE", TYPES),
    ("DROP TYPE", TYPES),
    ("SHOW TYPES", TYPES),
    ("CREATE SOURCE CONNECTOR", CONNECTORS),
    ("CREATE SINK CONNECTOR", CONNECTORS),
    ("CREATE CONNECTOR", CONNECTORS),
    ("DROP CONNECTOR", CONNECTORS),
    ("SHOW CONNECTORS", CONNECTORS),
];

impl<'a> Parser<'a> {
    pub(in crate::syntax) fn statements(&mut self) -> Result<Vec<Statement>, SqlError> {
        let mut statements = Vec::new();
        loop {
            while self.take(";") {}
            if self.is_at_end() {
                return Ok(statements);
            }
            self.begin_statement();
            let statement = self.statement()?;
            let span =
                self.tokens_of_statement().last().map_or(statement.span, |last| statement.span.to(last.with_hash()));
            statements.push(Statement { span, warnings: self.end_statement(), ..statement });
            self.reject(&[("EXTENDED", EXTENDED)])?;
            if !self.is_at_end() && !self.is_at(";") {
                return Err(self.unexpected("; or another clause"));
            }
        }
    }

    fn statement(&mut self) -> Result<Statement, SqlError> {
        let start = self.peek().span;
        let earlier = self.parameters;
        let is_live = self.take("LIVE");
        self.reject(&UNSUPPORTED)?;
        if is_live && !self.is_at_query() {
            return Err(self.none_of(&["SELECT", "WITH"]));
        }
        let rules: [(&str, Rule<'a, StatementKind>); 17] = [
            ("SELECT", |parser| Ok(StatementKind::Select(parser.query()?.into()))),
            ("CREATE", Self::create),
            ("INSERT", Self::insert),
            ("UPDATE", Self::update),
            ("DELETE", Self::delete),
            ("DROP", Self::drop),
            ("SHOW", Self::show),
            ("LIST", Self::show),
            ("DESCRIBE", |parser| parser.after_word(Self::object_name).map(StatementKind::Describe)),
            ("EXPLAIN", Self::explain),
            ("PAUSE", |parser| parser.control(ControlAction::Pause)),
            ("RESUME", |parser| parser.control(ControlAction::Resume)),
            ("TERMINATE", |parser| parser.control(ControlAction::Terminate)),
            ("REBUILD", Self::rebuild),
            ("CANCEL", Self::cancel_rebuild),
            ("ACCEPT", Self::accept_warnings),
            ("SET", Self::set),
        ];
        let Some((_, rule)) =
            rules.iter().find(|(word, _)| self.is_at(word) || (*word == "SELECT" && self.is_at_query()))
        else {
            return Err(self.none_of(&rules.map(|(word, _)| word)));
        };
        let kind = rule(self)?;
        let returning = self.returning(&kind)?;
        if is_live
            && let StatementKind::Select(query) = &kind
            && let Some((_, span)) = query.emit
        {
            let detail = "LIVE keeps the whole result up to date, and EMIT sends each change: remove one of them";
            return Err(SqlError::syntax(span, detail));
        }
        Ok(Statement {
            span: self.since(start),
            parameters: self.parameters - earlier,
            warnings: Vec::new(),
            is_live,
            kind,
            returning,
        })
    }

    /// Parses what follows the first word of a statement.
    fn after_word<T>(&mut self, rule: Rule<'a, T>) -> Result<T, SqlError> {
        self.advance();
        rule(self)
    }

    fn object_kind(&mut self) -> Result<ObjectKind, SqlError> {
        self.choose(&[
            ("STREAM", ObjectKind::Stream),
            ("TABLE", ObjectKind::Table),
            ("VIEW", ObjectKind::View),
            ("MATERIALIZED VIEW", ObjectKind::MaterializedView),
            ("FUNCTION", ObjectKind::Function),
        ])
    }

    fn create(&mut self) -> Result<StatementKind, SqlError> {
        let start = self.advance().span;
        let replaces = self.after("OR REPLACE", |_| Ok(()))?.is_some();
        let is_read_only = self.take("SOURCE");
        let is_aggregate = !is_read_only && self.take("AGGREGATE");
        if is_aggregate && !self.is_at("FUNCTION") {
            return Err(self.unexpected("FUNCTION"));
        }
        if is_read_only && (self.is_at("FUNCTION") || self.is_at("VIEW") || self.is_at("MATERIALIZED")) {
            return Err(self.unexpected("STREAM or TABLE"));
        }
        let kind = self.object_kind()?;
        let if_exists = match (replaces, self.take("IF NOT EXISTS")) {
            (true, true) => {
                let detail = "OR REPLACE and IF NOT EXISTS contradict each other: remove one";
                return Err(SqlError::syntax(self.since(start), detail));
            }
            (true, false) => IfExists::Replace,
            (false, true) => IfExists::Keep,
            (false, false) => IfExists::Fail,
        };
        let name = self.object_name()?;
        if kind == ObjectKind::Function {
            return self.function(name, is_aggregate, if_exists).map(StatementKind::CreateFunction);
        }
        if kind == ObjectKind::View {
            return self.view(name, if_exists).map(|view| StatementKind::CreateView(view.into()));
        }
        if kind == ObjectKind::MaterializedView {
            return self.materialized_view(name, if_exists).map(|view| StatementKind::Create(view.into()));
        }
        Ok(StatementKind::Create(Box::new(Create {
            name,
            is_table: kind == ObjectKind::Table,
            is_read_only,
            if_exists,
            columns: self.after("(", Self::declared_columns)?.unwrap_or_default(),
            properties: self.properties()?,
            query: self.after("AS", Self::query)?,
            view_key: None,
        })))
    }

    fn view(&mut self, name: Name, if_exists: IfExists) -> Result<CreateView, SqlError> {
        let columns = if self.is_at("(") { self.names_in_parentheses()? } else { Vec::new() };
        self.expect("AS")?;
        if let Some(placeholder) = self.tokens_of_statement().iter().find(|token| token.is("?")) {
            return Err(SqlError::invalid(placeholder.span, "a view has no parameters: write the value in place of ?"));
        }
        Ok(CreateView { name, if_exists, query: self.query()?.with_column_names(columns) })
    }

    /// What follows the name of a materialized view. Its tree is that of a table with a query.
    fn materialized_view(&mut self, name: Name, if_exists: IfExists) -> Result<Create, SqlError> {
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

    /// The list after a `(`, and its `)`.
    pub(in crate::syntax) fn in_parentheses<T>(&mut self, rule: Rule<'a, T>) -> Result<Vec<T>, SqlError> {
        let items = self.short_list(rule)?;
        self.close(")").and(Ok(items))
    }

    pub(in crate::syntax) fn placed_string(&mut self) -> Result<(String, Span), SqlError> {
        let span = self.peek().span;
        Ok((self.string()?, span))
    }

    pub(in crate::syntax) fn properties(&mut self) -> Result<Vec<Property>, SqlError> {
        if self.is_at_query() {
            return Ok(Vec::new());
        }
        Ok(self.after("WITH (", |parser| parser.in_parentheses(Self::property))?.unwrap_or_default())
    }

    fn property(&mut self) -> Result<Property, SqlError> {
        let name = self.member()?;
        self.expect("=")?;
        let token = self.peek();
        let value = match token.kind {
            TokenKind::Number | TokenKind::Word => self.advance().text.to_owned(),
            _ => self.string()?,
        };
        Ok(Property { name, value, span: token.span })
    }

    pub(in crate::syntax) fn values(&mut self) -> Result<(Vec<Expr>, Span), SqlError> {
        let start = self.peek().span;
        Ok((self.row_values()?, self.since(start)))
    }

    fn drop(&mut self) -> Result<StatementKind, SqlError> {
        let kind = self.after_word(Self::object_kind)?;
        let may_be_missing = self.take("IF EXISTS");
        let name = self.object_name()?;
        let has_topic = matches!(kind, ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView);
        let delete_topic = has_topic && self.after("DELETE TOPIC", |_| Ok(()))?.is_some();
        Ok(StatementKind::Drop { kind, name, may_be_missing, delete_topic })
    }

    fn show(&mut self) -> Result<StatementKind, SqlError> {
        self.advance();
        if self.take("CREATE") {
            if self.take("ALL") {
                return Ok(StatementKind::ShowCreate(None, None));
            }
            let words = ["STREAM", "TABLE", "VIEW", "MATERIALIZED VIEW", "FUNCTION"];
            let has_kind = words.iter().any(|word| self.is_at(word));
            let kind = if has_kind { Some(self.object_kind()?) } else { None };
            return Ok(StatementKind::ShowCreate(kind, Some(self.object_name()?)));
        }
        let kinds = [
            ("STREAMS", ShowKind::Streams),
            ("TABLES", ShowKind::Tables),
            ("VIEWS", ShowKind::Views),
            ("MATERIALIZED VIEWS", ShowKind::MaterializedViews),
            ("TOPICS", ShowKind::Topics),
            ("QUERIES", ShowKind::Queries),
            ("FUNCTIONS", ShowKind::Functions),
        ];
        self.choose(&kinds).map(StatementKind::Show)
    }

    fn explain(&mut self) -> Result<StatementKind, SqlError> {
        self.advance();
        if !self.is_at_query() && !["LIVE", "CREATE", "INSERT", "UPDATE", "DELETE"].iter().any(|word| self.is_at(word))
        {
            return Err(self.none_of(&["SELECT", "CREATE", "INSERT", "UPDATE", "DELETE"]));
        }
        Ok(StatementKind::Explain(self.statement()?.into()))
    }

    fn control(&mut self, action: ControlAction) -> Result<StatementKind, SqlError> {
        Ok(StatementKind::Control { action, name: self.after_word(Self::object_name)? })
    }

    fn rebuild(&mut self) -> Result<StatementKind, SqlError> {
        let name = self.after_word(Self::object_name)?;
        let mut statement =
            RebuildStatement { name, accepts_repeats: false, accepted_losses: Vec::new(), accepted_errors: Vec::new() };
        while self.take("ACCEPT") {
            if self.take("REPEATS") {
                statement.accepts_repeats = true;
            } else if self.take("LOSS OF") {
                statement.accepted_losses.extend(self.list(Self::object_name)?);
            } else if self.take("ERRORS OF") {
                statement.accepted_errors.extend(self.list(Self::object_name)?);
            } else {
                return Err(self.none_of(&["REPEATS", "LOSS OF", "ERRORS OF"]));
            }
        }
        Ok(StatementKind::Rebuild(statement))
    }

    fn cancel_rebuild(&mut self) -> Result<StatementKind, SqlError> {
        self.expect("CANCEL REBUILD")?;
        self.object_name().map(StatementKind::CancelRebuild)
    }

    fn accept_warnings(&mut self) -> Result<StatementKind, SqlError> {
        self.expect("ACCEPT WARNINGS OF")?;
        self.object_name().map(StatementKind::AcceptWarnings)
    }

    fn set(&mut self) -> Result<StatementKind, SqlError> {
        let (setting, span) = self.after_word(Self::placed_string)?;
        if !["auto.offset.reset", "ksql.streams.auto.offset.reset"].contains(&setting.as_str()) {
            return Err(SqlError::invalid(span, "no such setting: the only one is 'auto.offset.reset'"));
        }
        self.expect("=")?;
        let (value, span) = self.placed_string()?;
        let start = value.to_ascii_lowercase();
        if start != "earliest" && start != "latest" {
            return Err(SqlError::invalid(span, "invalid auto.offset.reset: expected 'earliest' or 'latest'"));
        }
        Ok(StatementKind::Set { start })
    }
}
