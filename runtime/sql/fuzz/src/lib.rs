//! Parses and plans any text against a small catalog, and checks the results. The fuzz target and the ordinary tests
//! share this crate.

use std::sync::LazyLock;

use levada_model::{RecordPart, SchemaType};
use levada_sql::plan::{
    Catalog, Declaration, FunctionDeclaration, NamedSchema, Plan, SchemaFacts, Settings, TopicFacts, plan,
};
use levada_sql::syntax::{is_complete, parse_expression, parse_request, parse_statements, split_statements};
use levada_sql::{SqlError, Type};

const DECLARATIONS: &str = "
    CREATE STREAM orders (id INT KEY, customer STRING, total DOUBLE, tags ARRAY<STRING>, place STRUCT<city STRING, zip INT>);
    CREATE STREAM payments (order_id BIGINT, paid DECIMAL(10,2), at TIMESTAMP) WITH (TIMESTAMP='at');
    CREATE TABLE customers (id STRING PRIMARY KEY, name STRING, city STRING);
    CREATE TABLE cities (name STRING PRIMARY KEY, country STRING) WITH (KEY_FORMAT='JSON');
    CREATE TABLE stock (shop STRING PRIMARY KEY, item INT PRIMARY KEY, count INT);
    CREATE SOURCE STREAM lines (id INT KEY, a STRING, b INT) WITH (KEY_FORMAT='KAFKA', VALUE_FORMAT='DELIMITED');
    CREATE TABLE hourly AS SELECT customer, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY customer;
    CREATE FUNCTION energy(JSON) RETURNS DOUBLE AS MODULE 'quake-energy';
    CREATE FUNCTION scale(DOUBLE, INT) RETURNS DOUBLE AS MODULE 'scale@2' CONFIG '{\"a\": 1}';
    CREATE AGGREGATE FUNCTION median(DOUBLE) RETURNS DOUBLE AS MODULE 'median';";
/// The example topics, each with its partition count and whether it is compacted.
const TOPICS: [(&str, u32, bool); 7] = [
    ("orders", 3, false),
    ("customers", 6, true),
    ("quakes", 1, false),
    ("raw-events", 1, false),
    ("Logs", 1, false),
    ("settings", 1, true),
    ("parcels", 1, false),
];

static EXAMPLES: LazyLock<Examples> = LazyLock::new(|| {
    let mut examples = Examples { sources: Vec::new(), functions: Vec::new() };
    examples.run(DECLARATIONS, &Settings::default()).expect("the declarations are valid");
    examples
});

/// A catalog in memory.
#[derive(Clone)]
struct Examples {
    sources: Vec<Declaration>,
    functions: Vec<FunctionDeclaration>,
}

/// Plans the statements in order. Each sees the examples, and what those before it declare.
pub fn plans(text: &str, settings: &Settings<'_>) -> Result<Vec<Plan>, SqlError> {
    EXAMPLES.clone().run(text, settings)
}

/// Returns whether the text is valid.
pub fn check(text: &str) -> bool {
    if let Ok(expr) = parse_expression(text) {
        let printed = expr.to_string();
        match parse_expression(&printed) {
            Ok(again) => assert_eq!(again.to_string(), printed),
            Err(error) => assert!(printed.len() > levada_sql::limits::SQL_TEXT_BYTES_MAX, "{printed}: {error}"),
        }
    }
    if let Ok(statements) = parse_request(text) {
        let split = split_statements(text).into_iter().map(|piece| (piece.span, piece.parameters));
        assert!(split.eq(statements.iter().map(|statement| (statement.span, statement.parameters))), "{text}");
        assert!(is_complete(&format!("{text}\n;")), "{text}");
    }
    let Err(error) = plans(text, &Settings::default()) else { return true };
    assert!(!error.detail.is_empty() && !error.detail.contains(char::is_control), "{error:?}");
    assert!(error.position(text).is_some() || text.len() > levada_sql::limits::SQL_TEXT_BYTES_MAX, "{text}: {error:?}");
    false
}

impl Examples {
    fn run(&mut self, text: &str, settings: &Settings<'_>) -> Result<Vec<Plan>, SqlError> {
        let mut plans = Vec::new();
        for statement in parse_statements(text)? {
            let plan = plan(&statement, self, settings)?;
            match &plan {
                Plan::Create(create) => self.sources.insert(0, create.declaration.clone()),
                Plan::CreateFunction { declaration, .. } => self.functions.insert(0, declaration.clone()),
                _ => {}
            }
            plans.push(plan);
        }
        Ok(plans)
    }
}

impl Catalog for Examples {
    fn declaration(&self, name: &str) -> Option<Declaration> {
        self.sources.iter().find(|source| source.name == name).cloned()
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let (_, partitions, is_compacted) = TOPICS.into_iter().find(|topic| topic.0 == name)?;
        Some(TopicFacts { partitions, is_compacted })
    }

    fn source_names(&self) -> Vec<String> {
        self.sources.iter().map(|source| source.name.clone()).chain(TOPICS.map(|topic| topic.0.to_owned())).collect()
    }

    fn declared_like(&self, name: &str) -> Vec<String> {
        self.sources.iter().map(|source| source.name.clone()).filter(|known| known.eq_ignore_ascii_case(name)).collect()
    }

    fn function(&self, name: &str) -> Option<FunctionDeclaration> {
        self.functions.iter().find(|function| function.name == name).cloned()
    }

    fn function_names(&self) -> Vec<String> {
        self.functions.iter().map(|function| function.name.clone()).collect()
    }

    fn has_processor(&self, name: &str) -> bool {
        name == "orders.insert-1"
    }

    /// Only the topic `parcels` has a subject.
    fn schema(&self, topic: &str, part: RecordPart, named: &NamedSchema) -> Result<Option<SchemaFacts>, String> {
        match named.id {
            Some(2..) => return Err("there is no such schema".to_owned()),
            None if topic != "parcels" || part == RecordPart::Key => return Ok(None),
            _ => (),
        }
        let fields = [("id", Type::BigInt), ("weight", Type::Double), ("sent", Type::Timestamp)];
        let sql_type = Type::Struct(fields.map(|(name, sql_type)| (name.to_owned(), sql_type)).into());
        Ok(Some(SchemaFacts {
            id: 1,
            kind: SchemaType::Avro,
            message: None,
            stored_type: sql_type.clone(),
            sql_type,
            fine_times: Vec::new(),
        }))
    }
}
