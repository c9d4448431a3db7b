//! The calls of clients: requests with SQL, look-ups, and dry runs of schemas. Not here: what a statement does (`statements`, `query`).

use std::sync::Arc;
use std::time::Duration;

use levada_api::{DryRunSchema, SchemaDryRun, SqlChunk, SqlRequest};
use levada_engine::{FetchError, Fetched};
use levada_model::{DenialCause, Denied, Operation, Principal, Resource, Subject, TopicName};
use levada_replication::RELEASE_4_LEVEL;
use levada_sql::limits::SQL_WAIT_MS_MAX;
use levada_sql::plan::{Plan, Settings, topics_to_sample};
use levada_sql::syntax::{Statement, parse_statements};
use levada_threads::{CpuWork, boxed, run_for};

use crate::catalog::{self, Catalog, Planned};
use crate::error::{QueryCause, QueryError};
use crate::lines::SqlLines;
use crate::lookup::look_up;
use crate::sample::sample_if_readable;
use crate::script::{Script, check_fields, check_order};
use crate::service::QueryService;
use crate::{dry_run, query, statements};

impl QueryService {
    /// Parses all statements, and runs them in order. Returns when the last one is planned.
    ///
    /// # Errors
    /// See [`QueryCause`]. The statements before the one that failed have run.
    #[boxed]
    pub async fn run(self: &Arc<Self>, who: &Principal, request: SqlRequest) -> Result<SqlLines, QueryError> {
        self.run_request(who, request, false).await
    }

    /// As [`run`](Self::run), for a request that must change nothing: one `SELECT`, after any `SET`.
    #[boxed]
    pub async fn query(self: &Arc<Self>, who: &Principal, request: SqlRequest) -> Result<SqlLines, QueryError> {
        self.run_request(who, request, true).await
    }

    /// The last committed record of a key, as a read of one record; none if the key is missing or deleted. First waits at most
    /// `wait` for the processors that write the topic.
    ///
    /// # Errors
    /// See [`QueryCause`]. It is [`QueryCause::Busy`] while the topic's key index is being built.
    #[boxed]
    pub async fn lookup(
        self: &Arc<Self>,
        who: &Principal,
        topic: &TopicName,
        key: &[u8],
        wait: Duration,
    ) -> Result<Option<Fetched>, QueryError> {
        let topic = self.engine.readable_topic(who, topic).await.map_err(QueryCause::from)?;
        let found = async {
            if !wait.is_zero() {
                let wait = wait.min(Duration::from_millis(SQL_WAIT_MS_MAX));
                // After the wait, the answer is what the topic has.
                let _ = self.processors.wait_for_writers(std::slice::from_ref(topic.name()), wait).await;
            }
            look_up(self, who, &topic, key).await
        };
        let check = &|| self.engine.check_access(who, Operation::Read, Resource::Topic(topic.name()));
        let found = tokio::select! {
            biased;
            found = found => found?,
            denied = self.engine.access().until_denied(who, check) => return Err(QueryCause::from(self.engine.access().reject(denied)).into()),
        };
        // The waits can be long, and no result outlives the permission.
        self.engine.readable_topic(who, topic.name()).await.map_err(QueryCause::from)?;
        Ok(found)
    }

    /// Tries a schema as the next version of a subject, on the stored records of a topic. It stores nothing.
    ///
    /// # Errors
    /// See [`QueryCause`]. A schema that is only incompatible is no error.
    #[boxed]
    pub async fn dry_run_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        request: DryRunSchema,
    ) -> Result<SchemaDryRun, QueryError> {
        Ok(dry_run::run(self, who, subject, request).await?)
    }

    async fn run_request(
        self: &Arc<Self>,
        who: &Principal,
        request: SqlRequest,
        is_read_only: bool,
    ) -> Result<SqlLines, QueryError> {
        let who = who.clone();
        let request = Arc::new(request);
        let mut script = Script { who, request, lines: SqlChunk::default(), is_partial: false, start: None };
        let lines = self.run_script(&mut script, is_read_only).await;
        lines.map_err(|cause| QueryError::in_text(cause, &script.request.sql, script.is_partial))
    }

    async fn run_script(self: &Arc<Self>, script: &mut Script, is_read_only: bool) -> Result<SqlLines, QueryCause> {
        self.engine.access().check_login(&script.who)?;
        // A ticket without topics runs only its named queries.
        if script.who.read_login(|login| login.ticket_topics.as_ref().is_some_and(Vec::is_empty)) {
            let denied = Denied::new(&script.who, Operation::Read, Resource::Cluster, DenialCause::Ticket);
            return Err(self.engine.access().reject(denied).into());
        }
        if self.engine.is_closing() {
            return Err(FetchError::Closing.into());
        }
        let request = script.request.clone();
        let mut statements =
            run_for(&script.who, CpuWork::Unpack, request.sql.len(), move || parse_statements(&request.sql)).await?;
        check_order(&statements, is_read_only)?;
        check_fields(&script.request, &statements)?;
        if script.who.acts_for_ticket() {
            statements.iter_mut().for_each(Statement::put_equalities_first);
        }
        for statement in statements.into_iter().map(Arc::new) {
            // A statement is planned again if the metadata change under it.
            loop {
                let (planned, slips) = self.plan(script, &statement).await?;
                match planned.plan {
                    Plan::Query(plan) => return query::start(self, script, *plan, slips).await,
                    Plan::Set { start } => script.set(start),
                    _ => {
                        match statements::run(self, &script.who, planned, &script.request.sql, statement.span).await? {
                            Some((answer, warnings)) => script.add(answer, [slips, warnings].concat()),
                            None => continue,
                        }
                    }
                }
                break;
            }
        }
        Ok(SqlLines::complete(std::mem::take(&mut script.lines)))
    }

    /// Plans with all that any node has declared before the call. The plan comes with the warnings about the statement's text.
    pub(crate) async fn plan(
        &self,
        script: &Script,
        statement: &Arc<Statement>,
    ) -> Result<(Planned, Vec<String>), QueryCause> {
        self.engine.catch_up().await?;
        let fields = self.sampled_fields(&script.who, statement).await;
        let engine = self.engine.clone();
        let who = script.who.clone();
        let request = script.request.clone();
        let statement = statement.clone();
        let set = script.start.clone();
        let plan = move || {
            let params = &request.params;
            let start = request.from.clone();
            let idle_ms = request.idle_ms;
            let has_older_node = engine.image().nodes.feature_level() < RELEASE_4_LEVEL;
            let settings =
                Settings { params, start, idle_ms, now_ms: engine.now().0, sampled_fields: &fields, has_older_node };
            let planned = catalog::plan(&engine, &who, &statement, &settings)?;
            // `SET` does not apply to a bounded query, which would have no row after `latest`.
            let planned = match set.filter(|_| !matches!(&planned.plan, Plan::Query(query) if !query.is_push)) {
                Some(start) => catalog::plan(&engine, &who, &statement, &Settings { start: Some(start), ..settings })?,
                None => planned,
            };
            // The holder of a ticket would take a warning about the text for missing records.
            if who.acts_for_ticket() {
                return Ok((planned, Vec::new()));
            }
            let warnings = [&statement.warnings, &statement.slips(), planned.plan.warnings()].concat();
            Ok((planned, warnings))
        };
        self.processors.slices(&script.who).run(plan).await
    }

    /// See [`Settings::sampled_fields`]. A topic that cannot be read has none.
    #[boxed]
    async fn sampled_fields(&self, who: &Principal, statement: &Arc<Statement>) -> Vec<(String, Vec<String>)> {
        let engine = self.engine.clone();
        let principal = who.clone();
        let statement = statement.clone();
        let find = move || topics_to_sample(&statement, &Catalog::new(&engine, &principal, &engine.image()));
        // That may have to compile a schema, or to parse views.
        let image = self.engine.image();
        let is_slow = !image.registry.schemas.is_empty() || catalog::has_views(&image);
        let topics = if is_slow { self.processors.slices(who).run(find).await } else { find() };
        let mut fields = Vec::new();
        for topic in topics {
            let names = sample_if_readable(self, who, &topic).await.unwrap_or_default().names;
            fields.push((topic, names));
        }
        fields
    }
}
