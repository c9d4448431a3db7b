//! Requests to the schema registry. They follow Confluent's API, so all but the dry run also work with other
//! registries.

use std::collections::BTreeSet;

use levada_api::registry::{AlterRegistryConfig, ModeBody, RegisteredSchema, SchemaBody, SchemaContent, SubjectSchema};
use levada_api::{DryRunSchema, SchemaDryRun};
use levada_model::RegistryMode;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;

use crate::{Client, ClientError};

/// Which versions [`Client::schemas`] returns.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchemaQuery<'a> {
    /// How the names of their subjects begin.
    pub prefix: &'a str,
    /// Whether softly deleted versions count.
    pub with_deleted: bool,
    /// Selects only the latest version of each subject.
    pub latest_only: bool,
}

impl Client {
    /// Versions of all subjects, in the order of subjects and versions.
    pub async fn schemas(&self, query: SchemaQuery<'_>) -> Result<Vec<SubjectSchema>, ClientError> {
        let request = self.request(Method::GET, &["schemas"])?.query(&[("subjectPrefix", query.prefix)]);
        self.send_for_json(request.query(&[("deleted", query.with_deleted), ("latestOnly", query.latest_only)])).await
    }

    /// The schema of an id.
    pub async fn schema(&self, id: u32) -> Result<SchemaContent, ClientError> {
        self.send_for_json(self.request(Method::GET, &["schemas", "ids", &id.to_string()])?).await
    }

    /// The highest id that a registry has given, if it reports that. The request needs the id of any of its schemas.
    pub async fn highest_schema_id(&self, any_id: u32) -> Result<Option<u32>, ClientError> {
        let request = self.request(Method::GET, &["schemas", "ids", &any_id.to_string()])?;
        let found = self.send_unless_missing(request.query(&[("fetchMaxId", true)])).await?;
        Ok(found.and_then(|schema: SchemaContent| schema.max_id))
    }

    /// The contexts of a registry. The default one is `.`, and Levada has no other.
    pub async fn schema_contexts(&self) -> Result<Vec<String>, ClientError> {
        Ok(self.send_unless_missing(self.request(Method::GET, &["contexts"])?).await?.unwrap_or_default())
    }

    /// The names of all subjects, also of softly deleted ones.
    pub async fn subjects(&self) -> Result<BTreeSet<String>, ClientError> {
        let mut subjects = BTreeSet::new();
        // A registry may limit a page, and may not know `offset`.
        loop {
            let known = subjects.len();
            let request = self.request(Method::GET, &["subjects"])?.query(&[("deleted", true)]);
            subjects.extend(self.send_for_json::<Vec<String>>(request.query(&[("offset", known)])).await?);
            if subjects.len() == known {
                return Ok(subjects);
            }
        }
    }

    /// The numbers of a subject's versions; none if the subject does not exist.
    pub async fn subject_versions(&self, subject: &str, with_deleted: bool) -> Result<BTreeSet<u32>, ClientError> {
        let request = self.request(Method::GET, &["subjects", subject, "versions"])?;
        Ok(self.send_unless_missing(request.query(&[("deleted", with_deleted)])).await?.unwrap_or_default())
    }

    /// A version of a subject, which may be softly deleted; without a number, the latest one that is not. `T` is a
    /// [`SubjectSchema`], or any JSON.
    pub async fn subject_version<T: DeserializeOwned>(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<T, ClientError> {
        let name = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
        let request = self.request(Method::GET, &["subjects", subject, "versions", &name])?;
        self.send_for_json(request.query(&[("deleted", version.is_some())])).await
    }

    /// Makes a schema the next version of a subject, unless the subject has it.
    pub async fn register_schema(&self, subject: &str, schema: &SchemaBody) -> Result<RegisteredSchema, ClientError> {
        self.send_for_json(self.request(Method::POST, &["subjects", subject, "versions"])?.json(schema)).await
    }

    /// The version of a subject that has a schema; none if the subject lacks it, or does not exist.
    pub async fn find_schema(&self, subject: &str, schema: &SchemaBody) -> Result<Option<SubjectSchema>, ClientError> {
        self.send_unless_missing(self.request(Method::POST, &["subjects", subject])?.json(schema)).await
    }

    /// Tries a schema on stored records, queries and tables. It stores nothing.
    pub async fn dry_run_schema(&self, subject: &str, schema: &DryRunSchema) -> Result<SchemaDryRun, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "subjects", subject, "dry-run"])?.json(schema)).await
    }

    /// Deletes one version of a subject, or all, and returns their numbers. Only softly deleted versions can be deleted
    /// permanently.
    pub async fn delete_versions(
        &self,
        subject: &str,
        version: Option<u32>,
        is_permanent: bool,
    ) -> Result<Vec<u32>, ClientError> {
        let query = [("permanent", is_permanent)];
        let Some(version) = version else {
            return self.send_for_json(self.request(Method::DELETE, &["subjects", subject])?.query(&query)).await;
        };
        let request = self.request(Method::DELETE, &["subjects", subject, "versions", &version.to_string()])?;
        Ok(vec![self.send_for_json(request.query(&query)).await?])
    }

    /// The config of the registry, or the own one of a subject if it has one. `T` is a
    /// [`RegistryConfig`](levada_api::registry::RegistryConfig), or any JSON.
    pub async fn registry_config<T: DeserializeOwned>(&self, subject: Option<&str>) -> Result<Option<T>, ClientError> {
        self.send_unless_missing(self.setting_request(Method::GET, "config", subject)?).await
    }

    /// Changes the config of the registry or of a subject. None removes it.
    pub async fn set_registry_config(
        &self,
        subject: Option<&str>,
        change: Option<&AlterRegistryConfig>,
    ) -> Result<(), ClientError> {
        let request = match change {
            Some(change) => self.setting_request(Method::PUT, "config", subject)?.json(change),
            None => self.setting_request(Method::DELETE, "config", subject)?,
        };
        self.send(request).await.map(drop)
    }

    /// The mode of the registry, or the own one of a subject if it has one. Other registries have more modes than
    /// Levada.
    pub async fn registry_mode(&self, subject: Option<&str>) -> Result<Option<String>, ClientError> {
        let found = self.send_unless_missing(self.setting_request(Method::GET, "mode", subject)?).await?;
        Ok(found.map(|ModeBody { mode }| mode))
    }

    /// Sets the mode of the registry or of a subject. None removes that of a subject. Where schemas exist, `IMPORT`
    /// needs `force`.
    pub async fn set_registry_mode(
        &self,
        subject: Option<&str>,
        mode: Option<RegistryMode>,
        force: bool,
    ) -> Result<(), ClientError> {
        let request = match mode {
            Some(mode) => {
                self.setting_request(Method::PUT, "mode", subject)?.json(&ModeBody { mode: mode.to_string() })
            }
            None => self.setting_request(Method::DELETE, "mode", subject)?,
        };
        self.send(request.query(&[("force", force)])).await.map(drop)
    }

    fn setting_request(
        &self,
        method: Method,
        name: &str,
        subject: Option<&str>,
    ) -> Result<RequestBuilder, ClientError> {
        self.request(method, &[name].into_iter().chain(subject).collect::<Vec<_>>())
    }

    async fn send_unless_missing<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<Option<T>, ClientError> {
        match self.send_for_json(request).await {
            Err(ClientError::Registry { status: 404, .. } | ClientError::Unexpected { status: 404, .. }) => Ok(None),
            other => other.map(Some),
        }
    }
}
