//! The statements of the files: their names, and the order in which they are planned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_api::SqlFile;
use levada_model::CollectTree;
use levada_sql::limits::SQL_DECLARATIONS_MAX;
use levada_sql::plan::{Catalog as _, ObjectKind};
use levada_sql::syntax::{Outline, Statement, check_text_to_store, parse_statements};
use levada_sql::{Span, SqlError};
use levada_threads::{CpuWork, run_for};

use crate::error::{ApplyError, QueryCause, QueryError};
use crate::statements::Attempt;
use crate::statements::texts::{StoredText, kind_word};

/// A `CREATE OR REPLACE`, or an `INSERT … SELECT` with a name.
#[derive(Clone)]
pub(super) struct Definition {
    /// The index of its file. None for a stored text.
    pub(super) file: Option<usize>,
    /// The text of the whole file.
    pub(super) text: Arc<str>,
    pub(super) statement: Arc<Statement>,
    pub(super) outline: Outline,
    /// Whether the statement is an `INSERT` whose text has no name.
    pub(super) is_unnamed: bool,
}

impl Attempt<'_> {
    pub(super) async fn read_files(
        &self,
        files: &[SqlFile],
        stored: &[StoredText],
    ) -> Result<Vec<Definition>, ApplyError> {
        let mut definitions: Vec<Definition> = Vec::new();
        for (index, file) in files.iter().enumerate() {
            let text = Arc::from(file.sql.as_str());
            let parsed =
                run_for(self.who, CpuWork::Unpack, file.sql.len(), move || Definition::parse(Some(index), &text)).await;
            for new in parsed.map_err(|error| in_file(index, QueryError::in_text(error.into(), &file.sql, false)))? {
                if let Some(first) = definitions.iter().find(|first| first.collides_with(&new)) {
                    return Err(new.repetition_of(first, files));
                }
                if definitions.len() == SQL_DECLARATIONS_MAX {
                    let detail = format!("the files may have {SQL_DECLARATIONS_MAX} statements: apply them in parts");
                    return Err(new.failure(QueryCause::too_large(detail)));
                }
                definitions.push(new);
            }
        }
        self.name_inserts(&mut definitions, stored);
        Ok(definitions)
    }

    /// Sorts the definitions, and gives each one the new indexes of those that it needs.
    pub(super) fn in_order(&self, definitions: &[Definition]) -> Result<Vec<(Definition, Vec<usize>)>, ApplyError> {
        let mut aliases = self.aliases();
        aliases.retain(|name, _| {
            definitions
                .iter()
                .all(|definition| !definition.name().eq_ignore_ascii_case(name) || definition.is_function())
        });
        let needs: Vec<_> = (0..definitions.len()).map(|index| needs_of(index, definitions, &aliases)).collect();
        let mut positions = vec![None; definitions.len()];
        let mut ordered = Vec::new();
        while let Some(mut next) = positions.iter().position(Option::is_none) {
            let mut path = BTreeSet::new();
            while let Some(needed) = needs[next].iter().find(|needed| positions[**needed].is_none()) {
                if !path.insert(next) {
                    let [own, other] = [next, *needed].map(|index| definitions[index].name());
                    let detail = format!("{own} needs {other}, which is made from {own}: remove this cycle");
                    return Err(definitions[next].failure(SqlError::invalid(Span::default(), detail).into()));
                }
                next = *needed;
            }
            positions[next] = Some(ordered.len());
            ordered.push((
                definitions[next].clone(),
                needs[next].iter().filter_map(|needed| positions[*needed]).collect(),
            ));
        }
        Ok(ordered)
    }

    /// What the stored names stand for: the sources of each view, and the topic of each stream and table.
    fn aliases(&self) -> BTreeMap<String, Vec<String>> {
        let catalog = self.catalog();
        let views = catalog.views().map(|(name, view)| (name.as_str().to_lowercase(), view.reads));
        views
            .chain(catalog.declarations().map(|declaration| (declaration.name.to_lowercase(), vec![declaration.topic])))
            .collect_tree()
    }

    /// An `INSERT` without a name gets that of the stored one with its target and its sources, or else a free one.
    fn name_inserts(&self, definitions: &mut [Definition], stored: &[StoredText]) {
        let inserts = stored.iter().filter(|text| text.kind.is_none());
        let inserts: Vec<_> = inserts.filter_map(|text| Definition::of_stored(text).ok()).collect();
        let mut taken: BTreeSet<_> =
            definitions.iter().filter_map(|definition| definition.outline.query_id.clone()).collect_tree();
        for definition in definitions.iter_mut().filter(|definition| definition.is_unnamed) {
            let running = inserts.iter().filter(|old| old.ends() == definition.ends()).map(|old| old.name().to_owned());
            let free = (1_u32..).map(|number| format!("{}.insert-{number}", definition.outline.name.text));
            let free = free.filter(|name| !self.catalog().has_processor(name));
            let name = running.chain(free).find(|name| !taken.contains(name)).unwrap_or_default();
            Arc::make_mut(&mut definition.statement).set_query_id(&name);
            definition.outline.query_id = Some(name.clone());
            taken.insert(name);
        }
    }
}

impl Definition {
    pub(super) fn of_stored(stored: &StoredText) -> Result<Self, SqlError> {
        Self::of_text(&stored.name, &stored.statement)
    }

    pub(super) fn of_text(name: &str, statement: &str) -> Result<Self, SqlError> {
        let definition = Self::parse(None, &Arc::from(statement))?.pop();
        definition.ok_or_else(|| SqlError::syntax(Span::default(), format!("{name} has no stored text")))
    }

    /// Checks that its text has all values. Releases up to feature level 16 have stored queries with their `?`.
    pub(super) fn check_values(&self) -> Result<(), ApplyError> {
        if self.statement.parameters == 0 {
            return Ok(());
        }
        let detail = match (self.file, self.outline.kind) {
            (Some(_), _) => format!("a file has no parameters: in {}, write the value in place of ?", self.name()),
            (None, kind) => format!(
                "the {} {name} is stored with ? and without its values, so it cannot be planned again: run its statement once more \
                 with {}, which keeps its rows, or add it to the files with the values",
                kind_word(kind),
                if kind.is_some() { "OR REPLACE".to_owned() } else { format!("WITH (QUERY_ID='{}')", self.name()) },
                name = self.name()
            ),
        };
        let cause = QueryCause::from(SqlError::invalid(Span::default(), detail));
        Err(if self.file.is_some() { self.failure(cause) } else { cause.into() })
    }

    pub(super) fn name(&self) -> &str {
        self.outline.query_id.as_ref().unwrap_or(&self.outline.name.text)
    }

    pub(super) fn is_function(&self) -> bool {
        self.outline.kind == Some(ObjectKind::Function)
    }

    pub(super) fn replaces(&self, stored: &StoredText) -> bool {
        self.outline.kind == stored.kind && self.name() == stored.name
    }

    pub(super) fn own_text(&self) -> &str {
        &self.text[self.statement.span.start as usize..self.statement.span.end as usize]
    }

    /// The error at its place in the file, or at the name.
    pub(super) fn failure(&self, cause: QueryCause) -> ApplyError {
        match (self.file, cause) {
            (Some(index), cause) => {
                let mut error = QueryError::in_text(cause, &self.text, false);
                error.position = error.position.or_else(|| self.outline.name.span.position(&self.text));
                in_file(index, error)
            }
            (None, QueryCause::Sql(error)) => {
                let kind = kind_word(self.outline.kind);
                let detail =
                    format!("the stored text of the {kind} {} no longer fits, so change it too: {error}", self.name());
                QueryCause::from(SqlError { detail, ..error }).into()
            }
            (None, cause) => cause.into(),
        }
    }

    fn parse(file: Option<usize>, text: &Arc<str>) -> Result<Vec<Self>, SqlError> {
        if file.is_some() {
            check_text_to_store(text)?;
        }
        let statements = parse_statements(text)?.into_iter().map(Statement::replacing).map(Arc::new);
        statements
            .map(|statement| {
                let outline = statement.outline()?;
                let is_unnamed = outline.kind.is_none() && outline.query_id.is_none();
                Ok(Self { file, text: text.clone(), statement, outline, is_unnamed })
            })
            .collect()
    }

    /// The target and the sources of an `INSERT`.
    fn ends(&self) -> (String, BTreeSet<String>) {
        (
            self.outline.name.text.to_lowercase(),
            self.outline.reads.iter().map(|name| name.text.to_lowercase()).collect_tree(),
        )
    }

    fn collides_with(&self, other: &Self) -> bool {
        match (self.is_unnamed, other.is_unnamed) {
            (true, true) => self.ends() == other.ends(),
            (false, false) => self.name() == other.name() && self.is_function() == other.is_function(),
            _ => false,
        }
    }

    fn repetition_of(&self, first: &Self, files: &[SqlFile]) -> ApplyError {
        let line = first.statement.span.position(&first.text).map_or(1, |at| at.line);
        let location = format!("line {line} of {}", files[first.file.unwrap_or_default()].name);
        let detail = match self.is_unnamed {
            true => {
                format!(
                    "the INSERT in {location} has the same target and sources: name each, as in WITH (QUERY_ID='a')"
                )
            }
            false => format!("{location} defines {} too: remove one", self.name()),
        };
        self.failure(SqlError::name_conflict(Span::default(), detail).into())
    }
}

/// A reader needs the declaration and all writers of its source. Any query may call a function.
fn needs_of(index: usize, definitions: &[Definition], aliases: &BTreeMap<String, Vec<String>>) -> Vec<usize> {
    let own = &definitions[index].outline;
    let named = own.reads.iter().map(|name| &name.text);
    let mut sources: Vec<_> =
        named.clone().chain(named.filter_map(|name| aliases.get(&name.to_lowercase())).flatten()).collect();
    let has_query = !sources.is_empty() || matches!(own.kind, Some(ObjectKind::View | ObjectKind::MaterializedView));
    sources.sort_unstable();
    sources.dedup();
    let needed = definitions.iter().enumerate().filter(|(_, other)| {
        let Outline { kind, name, topic, reads, .. } = &other.outline;
        if other.is_function() {
            return has_query;
        }
        let mut names = [&name.text].into_iter().chain(topic);
        let is_target =
            own.kind.is_none() && kind.is_some() && names.clone().any(|name| name.eq_ignore_ascii_case(&own.name.text));
        let writes_topic = !has_query && !reads.is_empty() && topic.is_some() && *topic == own.topic;
        is_target || writes_topic || names.any(|name| sources.iter().any(|source| source.eq_ignore_ascii_case(name)))
    });
    needed.map(|(other, _)| other).filter(|other| *other != index).collect()
}

fn in_file(index: usize, error: QueryError) -> ApplyError {
    ApplyError { error: error.into(), pointer: Some(format!("/files/{index}/sql")) }
}
