//! Requests about mirrors.

use levada_api::{DeletedMirror, Mirror, MirrorList, PutMirror};
use reqwest::Method;

use crate::{Client, ClientError};

const MIRRORS: &str = "mirrors";

impl Client {
    /// Checks the database, and creates or replaces a mirror. It does not wait for the copy.
    ///
    /// # Errors
    /// See [`ClientError`]; `mirror-check-failed` has the findings.
    pub async fn put_mirror(&self, name: &str, document: &PutMirror) -> Result<Mirror, ClientError> {
        self.send_for_json(self.request(Method::PUT, &["v1", MIRRORS, name])?.json(document)).await
    }

    /// What [`put_mirror`](Self::put_mirror) would return. Nothing changes.
    pub async fn check_mirror(&self, name: &str, document: &PutMirror) -> Result<Mirror, ClientError> {
        let request = self.request(Method::PUT, &["v1", MIRRORS, name])?.query(&[("dry_run", "true")]);
        self.send_for_json(request.json(document)).await
    }

    /// The mirrors that the client may describe.
    pub async fn mirrors(&self) -> Result<Vec<Mirror>, ClientError> {
        let list: MirrorList = self.send_for_json(self.request(Method::GET, &["v1", MIRRORS])?).await?;
        Ok(list.mirrors)
    }

    /// A mirror with its status, without its password.
    ///
    /// # Errors
    /// See [`ClientError`]; `mirror-not-found`.
    pub async fn mirror(&self, name: &str) -> Result<Mirror, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", MIRRORS, name])?).await
    }

    /// Begins to compare all tables of a mirror with the database's. Its status shows the progress.
    pub async fn copy_mirror(&self, name: &str) -> Result<Mirror, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", MIRRORS, name, "copy"])?).await
    }

    /// Stops a mirror, and drops its slot. Its tables stay.
    pub async fn pause_mirror(&self, name: &str) -> Result<Mirror, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", MIRRORS, name, "pause"])?).await
    }

    /// Resumes a mirror, which begins with a copy.
    pub async fn resume_mirror(&self, name: &str) -> Result<Mirror, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", MIRRORS, name, "resume"])?).await
    }

    /// Deletes a mirror, and drops its slot. Its tables stay.
    pub async fn delete_mirror(&self, name: &str) -> Result<DeletedMirror, ClientError> {
        self.send_for_json(self.request(Method::DELETE, &["v1", MIRRORS, name])?).await
    }
}
