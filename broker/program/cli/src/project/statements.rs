//! The `*.sql` files of a project. The broker plans them.

use anyhow::bail;
use levada_api::strict::pointer_token;
use levada_api::{ApplySql, Assumed, ChangeAction, FieldError, SqlFile, SqlLine, SqlPlan, SqlRequest, Topic};
use levada_client::{Client, ClientError};
use levada_model::{CollectTree, DefinitionKind};
use levada_sql::Position;
use levada_sql::syntax::{split_statements, terminated};
use serde::Deserialize;

use super::folder::TextFile;
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use super::processors::Documents;
use crate::output::note;
use crate::rebuild::{follow, rebuilt_tables};
use crate::sql::caret;

/// The files, and the request for them.
pub(super) struct Statements<'a> {
    context: &'a Context<'a>,
    files: &'a [TextFile],
    request: ApplySql,
}

/// A row of `SHOW CREATE`.
#[derive(Deserialize)]
struct Definition {
    name: String,
    kind: String,
    statement: String,
}

impl<'a> Statements<'a> {
    pub(super) fn new(context: &'a Context<'a>, files: &'a [TextFile]) -> Self {
        let texts = files.iter().map(|file| SqlFile { name: file.path.display().to_string(), sql: file.text.clone() });
        Self { context, files, request: ApplySql { files: texts.collect(), ..context.options.clone() } }
    }

    /// Plans the statements. With `waits`, it plans after the rebuild that an interrupted run has left.
    pub(super) async fn dry_run(&self, assume: &Assumed, waits: bool) -> anyhow::Result<SqlPlan> {
        loop {
            let request = ApplySql { dry_run: true, assume: assume.clone(), ..self.request.clone() };
            let plan = self.context.client.apply_sql(&request).await.map_err(|error| self.explain(&request, error))?;
            let Some(query) = plan.rebuilding.first() else { return Ok(plan) };
            note(format!("an earlier rebuild of {query} is still running"));
            if !waits {
                return Ok(plan);
            }
            follow(self.context.client, query).await?;
        }
    }

    /// Announces the plan first. After a module or schema has changed, nothing else would show that its queries differ.
    pub(super) fn announce(&self, assume: &Assumed, sql: &SqlPlan, plan: &mut Plan<'a>) {
        let has_cause = !assume.modules.is_empty() || sql.changes.iter().any(|change| change.kind == "schema");
        let has_change =
            sql.changes.iter().any(|change| matches!(change.action, ChangeAction::Rebuild | ChangeAction::Replace));
        // The notes of a processor say that its sink gets or loses a flaw.
        let marks_sink = sql.changes.iter().any(|change| change.kind == "processor" && !change.notes.is_empty());
        if (has_cause && has_change) || marks_sink {
            let request = ApplySql { announce: true, assume: assume.clone(), ..self.request.clone() };
            let client = self.context.client;
            plan.add_first(async move { Ok(client.apply_sql(&request).await.map(drop)?) });
        }
    }

    /// The work runs after the user has confirmed `sql`. The broker rejects a loss that has come up since then.
    pub(super) fn plan(mut self, processors: &Documents, sql: &SqlPlan, plan: &mut Plan<'a>) {
        let rebuilt =
            sql.changes.iter().filter(|change| change.kind == "processor" && change.action == ChangeAction::Rebuild);
        self.request.assume.processors =
            rebuilt.map(|change| (change.name.clone(), processors[&change.name].clone())).collect_tree();
        let own = sql.changes.iter().filter(|change| !["schema", "processor"].contains(&change.kind.as_str()));
        for change in own.clone() {
            self.request.accept_repeats |= !change.repeats.is_empty();
            if !change.losses.is_empty() {
                self.request.accept_loss.push(change.name.clone());
            }
        }
        // A result behind a materialized view waits for the rebuild of that view's sources, and so for the next
        // request.
        let rebuilds_max = sql.changes.iter().filter(|change| change.action != ChangeAction::Keep).count();
        plan.changes.extend(own.cloned());
        plan.add_work(async move {
            for _ in 0..=rebuilds_max {
                let queries = self.send(&self.request).await?.rebuilding;
                let Some(query) = queries.first() else { return Ok(()) };
                follow(self.context.client, query).await?;
                for table in rebuilt_tables(self.context.client, &queries).await {
                    note(format!("rebuilt {table}"));
                }
            }
            bail!("the definitions still differ after their rebuilds: does another apply run at the same time?")
        });
    }

    /// The entries exist only after the other work, so they join the project with a last request. The first grant may
    /// have turned the login on.
    pub(super) fn store_members(self, plan: &mut Plan<'a>) {
        if !self.request.members.is_empty() && plan.changes.iter().any(|change| change.action != ChangeAction::Keep) {
            plan.add_work(async move { Ok(self.context.logged_in.apply_sql(&self.request).await.map(drop)?) });
        }
    }

    async fn send(&self, request: &ApplySql) -> anyhow::Result<SqlPlan> {
        self.context.client.apply_sql(request).await.map_err(|error| self.explain(request, error))
    }

    fn explain(&self, request: &ApplySql, error: ClientError) -> anyhow::Error {
        self.locate(request, &error).unwrap_or_else(|| error.into())
    }

    fn locate(&self, request: &ApplySql, error: &ClientError) -> Option<anyhow::Error> {
        let problem = error.problem()?;
        let FieldError { pointer, detail } = problem.errors.first()?;
        let manifest = self.context.manifest;
        let tokens: Vec<_> = pointer.split('/').collect();
        match tokens[1..] {
            ["files", index, "sql"] => {
                let file = self.files.get(index.parse::<usize>().ok()?)?;
                let numbers = [problem.members.line, problem.members.column, problem.members.length];
                let [line, column, length] = numbers.map(|number| number.unwrap_or(1) as u32);
                let at = Position { line, column, length };
                Some(file.error(at, format_args!("{detail}\n{}", caret::mark(&file.text, at))))
            }
            ["assume", "schemas", index] => {
                let subject = &request.assume.schemas.get(index.parse::<usize>().ok()?)?.subject;
                Some(manifest.error(&format!("/schemas/{}/file", pointer_token(subject)), detail))
            }
            _ => Some(manifest.error(pointer.strip_prefix("/assume")?, detail)),
        }
    }
}

pub(super) async fn export(client: &Client, topics: &[Topic], folder: &mut NewFolder) -> anyhow::Result<()> {
    let mut lines = client.sql(&SqlRequest::new("SHOW CREATE ALL")).await?;
    while let Some(line) = lines.next().await? {
        if let SqlLine::Warning(warning) = &line {
            note(format!("warning: the files may be incomplete: {}", warning.detail));
        }
        let SqlLine::Row { row, .. } = line else { continue };
        let Definition { name, kind, statement } = serde_json::from_str(row.get())?;
        let kind = match kind.as_str() {
            "function" => DefinitionKind::Function,
            "query" => DefinitionKind::Processor,
            _ => DefinitionKind::Declaration,
        };
        let is_mirrored = kind == DefinitionKind::Declaration
            && topics.iter().any(|topic| topic.name == name && topic.mirror.is_some());
        if is_mirrored || !folder.takes(kind, &name) {
            continue;
        }
        let path = folder.add_file("sql", &name, "sql", format!("{}\n", terminated(&statement)).into());
        if split_statements(&statement).iter().any(|text| text.parameters > 0) {
            note(format!("warning: the query {name} is stored without the values of its ?: write them into {path}"));
        }
        if statement.to_uppercase().contains("_SCHEMA_ID") {
            note(format!(
                "warning: {path} names the id of a schema; `levada schema import` keeps ids at another broker"
            ));
        }
    }
    Ok(())
}
