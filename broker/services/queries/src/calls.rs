//! The calls of clients: requests with SQL, look-ups, and dry runs of schemas. Not here: what a statement does
//! (`statements`, `query`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::{ApplySql, DryRunSchema, SchemaDryRun, SqlPlan, SqlRequest};
use levada_engine::FetchError;
use levada_metadata::MirrorImage;
use levada_model::{DenialCause, Denied, Operation, Principal, Resource, Subject, TopicName, Warning};
use levada_sql::limits::SQL_WAIT_MS_MAX;
use levada_sql::plan::Plan;
use levada_sql::syntax::{Statement, parse_request, parse_statements};
use levada_threads::{CpuWork, boxed, run_for};

use crate::changes::Returning;
use crate::error::{ApplyError, QueryCause, QueryError};
use crate::lines::SqlLines;
use crate::lookup::{LookedUp, look_up};
use crate::query::MirrorStart;
use crate::request_context::{RequestContext, check_fields, check_order};
use crate::service::QueryService;
use crate::statements::{Answer, QueryCosts, SqlWriteOptions, is_change};
use crate::{changes, dry_run, live, query, statements, stored_params};

impl QueryService {
    /// Parses all statements, and runs them in order. Returns when the last one is planned.
    ///
    /// # Errors
    /// See [`QueryCause`]. The statements before the one that failed have run.
    #[boxed]
    pub async fn run(self: &Arc<Self>, who: &Principal, request: SqlRequest) -> Result<SqlLines, QueryError> {
        self.run_with(who, request, SqlWriteOptions::default()).await
    }

    /// Runs a request as [`run`](Self::run) does. A statement that cannot honour one of the options fails.
    #[boxed]
    pub async fn run_with(
        self: &Arc<Self>,
        who: &Principal,
        request: SqlRequest,
        options: SqlWriteOptions,
    ) -> Result<SqlLines, QueryError> {
        self.run_request(RequestContext { options, ..RequestContext::new(who, request) }, false).await
    }

    /// Runs a read-only request as [`run`](Self::run) does: one `SELECT`, after any `SET`.
    #[boxed]
    pub async fn query(self: &Arc<Self>, who: &Principal, request: SqlRequest) -> Result<SqlLines, QueryError> {
        self.run_request(RequestContext::new(who, request), true).await
    }

    /// Makes the stored definitions equal to those of some files. Returns the plan, and does not wait for a rebuild.
    ///
    /// # Errors
    /// See [`QueryCause`]. An error in a file changes nothing.
    #[boxed]
    pub async fn apply(&self, who: &Principal, request: ApplySql) -> Result<SqlPlan, ApplyError> {
        self.admit(who)?;
        let _permit = self.take_permit(who).await?;
        statements::apply_files(self, who, request).await
    }

    /// The last committed record of a key, as a read of one record; none if the key is missing or deleted. First waits
    /// at most `wait` for the mirror or the processors that write the topic.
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
    ) -> Result<LookedUp, QueryError> {
        let topic = self.engine.readable_topic(who, topic).await.map_err(QueryCause::from)?;
        let found = async {
            let topics = std::slice::from_ref(topic.name());
            let wait = wait.min(Duration::from_millis(SQL_WAIT_MS_MAX));
            let mirror_start = MirrorStart::reach(self, who, None, topics, wait).await?;
            if !wait.is_zero() {
                // After the wait, the answer is what the topic has.
                let _ = self.processors.wait_for_writers(topics, mirror_start.rest_of(wait)).await;
            }
            self.wait_for_publishing(topics).await?;
            let mut found = look_up(self, who, &topic, key).await?;
            found.warnings.extend(mirror_start.all_warnings().cloned());
            Ok::<_, QueryCause>(found)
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

    /// Returns the last committed value of a key in a mirror's internal topic. The caller is the mirror's task, which
    /// has fenced its predecessor.
    ///
    /// # Errors
    /// See [`QueryCause`].
    #[boxed]
    pub async fn last_mirror_record(&self, mirror: &MirrorImage, key: &[u8]) -> Result<Option<Bytes>, QueryError> {
        Ok(self.mirrors.last_record(mirror, key).await?)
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

    pub(crate) async fn run_request(
        self: &Arc<Self>,
        mut context: RequestContext,
        is_read_only: bool,
    ) -> Result<SqlLines, QueryError> {
        let lines = self.run_statements(&mut context, is_read_only).await;
        lines.map_err(|cause| QueryError::in_text(cause, &context.request.sql, context.is_partial))
    }

    fn admit(&self, who: &Principal) -> Result<(), QueryCause> {
        self.engine.access().check_login(who)?;
        // A ticket without topics runs only its named queries.
        if who.read_login(|login| login.ticket_topics.as_ref().is_some_and(Vec::is_empty)) {
            let denied = Denied::new(who, Operation::Read, Resource::Cluster, DenialCause::Ticket);
            return Err(self.engine.access().reject(denied).into());
        }
        if self.engine.is_closing() {
            return Err(FetchError::Closing.into());
        }
        Ok(())
    }

    async fn run_statements(
        self: &Arc<Self>,
        context: &mut RequestContext,
        is_read_only: bool,
    ) -> Result<SqlLines, QueryCause> {
        self.admit(&context.who)?;
        let request = context.request.clone();
        // The query of a ticket is a stored text.
        let parse = if context.page_params.is_some() { parse_statements } else { parse_request };
        let statements = run_for(&context.who, CpuWork::Unpack, request.sql.len(), move || parse(&request.sql)).await?;
        check_order(&statements, is_read_only)?;
        context.options.check(&statements)?;
        check_fields(&context.request, &statements)?;
        let change_count = statements.iter().filter(|statement| is_change(statement)).count();
        let mut begun_changes = 0;
        for statement in statements.into_iter().map(Arc::new) {
            if statement.is_live {
                return live::start(self, context, &statement).await;
            }
            if statement.is_query() {
                return query::start(self, context, &statement).await;
            }
            let options = context.options.for_change(begun_changes);
            begun_changes += usize::from(is_change(&statement));
            // A statement is planned again if the metadata change under it.
            loop {
                let (planned, slips) = self.plan(context, &statement).await?;
                changes::check_named_keys(self, context, &statement, &planned, &slips).await?;
                let mut returning = Returning::prepare(self, context, &statement).await?;
                match planned.plan {
                    Plan::Explain(stages) => {
                        let inner = statement.explained().expect("the statement is an EXPLAIN");
                        if inner.is_query() {
                            let costs = self.explain_costs(context, inner).await?;
                            context.add(statements::explain(stages, Some(costs)), slips);
                        } else {
                            let warnings = self.explain_effects(context, inner).await?;
                            let costs = match inner.view_query() {
                                Some(select) => Some(self.explain_costs(context, &select).await?),
                                None => None,
                            };
                            context.add(statements::explain(stages, costs), [slips, warnings].concat());
                        }
                    }
                    Plan::Set { start } => context.set(start),
                    Plan::Change(_) => {
                        options.check_selecting(&statement, begun_changes < change_count)?;
                        let returning = returning.as_deref_mut();
                        match changes::run(self, context, &statement, (planned, slips), &options.once, returning)
                            .await?
                        {
                            Some((answer, warnings)) => context.add(answer, warnings),
                            None => continue,
                        }
                    }
                    _ => match stored_params::run_in_request(self, context, &statement, planned, &options).await? {
                        Some((answer, warnings)) => {
                            if let (Some(returning), Answer::Inserted(_, rows)) = (&mut returning, &answer) {
                                returning.add_stored(rows.iter().filter_map(|row| Some((row.partition, row.offset?))));
                            }
                            context.add(answer, [slips, warnings].concat());
                        }
                        None => continue,
                    },
                }
                if let Some(returning) = returning {
                    let (rows, warnings) = returning.run(self, &context.who).await?;
                    context.add(rows, warnings);
                }
                break;
            }
        }
        Ok(SqlLines::complete(std::mem::take(&mut context.lines)))
    }

    /// What a `CREATE` or an `INSERT` would do to the queries and results that exist.
    #[boxed]
    async fn explain_effects(
        &self,
        context: &RequestContext,
        statement: &Statement,
    ) -> Result<Vec<Warning>, QueryCause> {
        let (planned, _) = self.plan_with_own_image(context, &Arc::new(statement.clone())).await?;
        Ok(statements::preview(self, &context.who, planned, context.text_of(statement), statement.span).await)
    }

    /// Whether a `SELECT` is routed, shared and indexed.
    async fn explain_costs(
        self: &Arc<Self>,
        context: &RequestContext,
        select: &Statement,
    ) -> Result<QueryCosts, QueryCause> {
        let (planned, _) = self.plan_with_own_image(context, &Arc::new(select.clone())).await?;
        let Plan::Query(plan) = planned.plan else { unreachable!("the statement is a SELECT") };
        let text = context.text_of(select).to_owned();
        let is_live = select.is_live;
        let service = self.clone();
        let who = context.who.clone();
        let slices = self.processors.slices(&context.who);
        Ok(slices.run(move || query::explain(&plan, &planned.image, &service, &who, &text, is_live)).await?)
    }
}
