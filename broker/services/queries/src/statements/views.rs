//! `CREATE VIEW` and `DROP VIEW`. Not here: how a query reads a view (`levada_sql`).
//!
//! A view is stored among the streams and tables, so it shares their names, their permissions and their limits. It
//! grants nothing: each reader needs its own permissions for the sources.

use levada_metadata::{Command, QuerySpec};
use levada_model::{Operation, Resource, TopicName};
use levada_processors::{Dependency, StatementChange, StoredView, dependants, is_same_definition};
use levada_sql::plan::{IfExists, ObjectKind, Plan, QueryPlan, ViewPlan};
use levada_sql::{Span, SqlError};

use super::declarations::{check_existing, user_topic};
use super::{Answer, Attempt, Attempted, checked_name, done, kept};
use crate::catalog::stored_kind;
use crate::error::QueryCause;

impl Attempt<'_> {
    pub(super) async fn create_view(&self, ViewPlan { name, span, if_exists, query }: ViewPlan) -> Attempted {
        let done = done("CREATE VIEW", &name);
        let name = user_topic(&name, span)?;
        let replaces = self.image.declarations.contains_key(&name) && if_exists == IfExists::Replace;
        self.service.engine.authorize_put(self.who, Resource::Topic(&name), replaces)?;
        if let Some(old) = stored_kind(&self.image, &name, span)? {
            check_existing(&name, [old, ObjectKind::View], if_exists, span)?;
            if !replaces {
                let new = StoredView::text_of(Vec::new(), self.text);
                return Ok(Some(kept(done, is_same_definition(&self.image.declarations[&name], &new))));
            }
        } else {
            self.check_new_view(&name, span)?;
        }
        let declaration = Some(self.view_command(name, query, span)?);
        self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await
    }

    pub(super) fn check_new_view(&self, name: &TopicName, span: Span) -> Result<(), SqlError> {
        if self.image.topics.contains_key(name) {
            let detail = format!("the topic {name} exists, and the view would hide it: use another name");
            return Err(SqlError::name_conflict(span, detail));
        }
        self.check_case(name, span)?;
        self.check_hidden_topics(name, name, span)
    }

    pub(super) fn view_command(&self, name: TopicName, query: QueryPlan, span: Span) -> Result<Command, QueryCause> {
        let replaces = self.image.declarations.contains_key(&name);
        let mut reads: Vec<_> = query.sources.into_iter().map(|source| source.name).chain(query.views).collect();
        reads.sort_unstable();
        reads.dedup();
        let view = StoredView::text_of(reads, self.text);
        let declaration = Some(self.to_stored_source(Ok(view), replaces, span)?);
        Ok(Command::Declare { name, declaration })
    }

    pub(super) async fn drop_view(&self, name: &str, span: Span, exists: bool) -> Attempted {
        let done = done("DROP VIEW", name);
        let name = checked_name(TopicName::new(name), span)?;
        self.authorize(Operation::Delete, Resource::Topic(&name))?;
        if !exists {
            return Ok(Some(Answer::Done(done)));
        }
        if let Some(reader) = self.readers_of_view(&name).next() {
            return Err(self.in_the_way(reader, &format!("reads {name}"), span).into());
        }
        let declaration = Some(Command::Declare { name, declaration: None });
        self.apply(StatementChange { declaration, ..StatementChange::default() }, done).await
    }

    /// What a statement leaves behind: queries that keep the earlier definition of a view, and views that lose a
    /// source.
    pub(super) fn view_warning(&self, plan: &Plan) -> Option<String> {
        match plan {
            Plan::CreateView(view) if view.if_exists == IfExists::Replace => {
                let name = TopicName::new(&view.name).ok()?;
                let new = StoredView::text_of(Vec::new(), self.text);
                self.image.declarations.get(&name).filter(|old| !is_same_definition(old, &new))?;
                let (materialized, others): (Vec<_>, Vec<_>) =
                    self.readers_of_view(&name).partition(|query| self.is_materialized(query));
                let Some(other) = others.first() else { return self.new_topic_warning(&materialized, &view.query) };
                let query = self.describe_query(other);
                Some(format!(
                    "{query} keeps the earlier definition of {name}, as each persistent query that reads the view does: REBUILD or replace the query to \
                     use the new text"
                ))
            }
            Plan::Drop { kind, name, exists: true, .. } if *kind != ObjectKind::Function => {
                let catalog = self.catalog();
                let (view, _) = catalog.views().find(|(_, view)| view.reads.contains(name))?;
                Some(format!(
                    "the view {view} reads {name}, and fails or reads the topic {name} until that name is declared again: replace or \
                     DROP the view"
                ))
            }
            _ => None,
        }
    }

    /// A materialized view follows the new text of a view, but only within the topics that it has stored.
    fn new_topic_warning(&self, readers: &[&QuerySpec], new: &QueryPlan) -> Option<String> {
        readers.iter().find_map(|reader| {
            let mut topics = new.sources.iter().map(|source| &source.topic);
            let topic = topics.find(|topic| reader.topics.iter().all(|known| known.as_str() != *topic))?;
            Some(format!(
                "{} is a materialized view that did not read {topic} before, so it keeps its present rows until you REBUILD it",
                self.describe_query(reader)
            ))
        })
    }

    /// The persistent queries that read a view, except those that have stopped because their owners may not read its
    /// topics.
    fn readers_of_view<'a>(&'a self, name: &'a TopicName) -> impl Iterator<Item = &'a QuerySpec> {
        let readers = dependants(&self.image, &[Dependency::Reads(name.as_str())]).into_iter();
        readers.filter(|query| query.topics.iter().all(|topic| self.may_still(query, Operation::Read, topic)))
    }
}
