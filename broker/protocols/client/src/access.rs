//! Requests about principals, grants and quotas. Not here: their tokens (`login.rs`).

use levada_api::{
    AlterPrincipal, AlterQuotas, ChangeGrants, ChangedGrants, Grant, GrantList, Principal, PrincipalList, QuotaList,
    Quotas, StorageQuota, StorageQuotas,
};
use reqwest::Method;

use crate::{Client, ClientError};

const PRINCIPALS: &str = "principals";
const GRANTS: &str = "grants";
const STORAGE_QUOTAS: &str = "storage-quotas";

impl Client {
    /// All principals in the order of their names.
    pub async fn principals(&self) -> Result<Vec<Principal>, ClientError> {
        self.pages(&["v1", PRINCIPALS], |page: PrincipalList| (page.principals, page.next_cursor)).await
    }

    /// Describes a principal.
    pub async fn principal(&self, name: &str) -> Result<Principal, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", PRINCIPALS, name])?).await
    }

    /// Changes a principal, or creates it.
    pub async fn alter_principal(&self, name: &str, change: &AlterPrincipal) -> Result<Principal, ClientError> {
        self.send_for_json(self.request(Method::PATCH, &["v1", PRINCIPALS, name])?.json(change)).await
    }

    /// Deletes a principal with its tokens, grants and quotas.
    pub async fn delete_principal(&self, name: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", PRINCIPALS, name])?).await.map(drop)
    }

    /// All grants, or those to one principal, to `group:NAME` or to `everyone`.
    pub async fn grants(&self, to: Option<&str>) -> Result<Vec<Grant>, ClientError> {
        let filter = to.map(|name| ("to", name));
        self.pages_where(&["v1", GRANTS], filter, |page: GrantList| (page.grants, page.next_cursor)).await
    }

    /// Adds grants. Returns the operations that are new.
    pub async fn add_grants(&self, grants: &ChangeGrants) -> Result<ChangedGrants, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", GRANTS])?.json(grants)).await
    }

    /// Revokes grants about exactly the same resources. Returns the operations that were removed.
    pub async fn revoke_grants(&self, grants: &ChangeGrants) -> Result<ChangedGrants, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", GRANTS, "revoke"])?.json(grants)).await
    }

    /// The limits of all principals and groups that have one.
    pub async fn quotas(&self) -> Result<Vec<Quotas>, ClientError> {
        self.pages(&["v1", "quotas"], |page: QuotaList| (page.quotas, page.next_cursor)).await
    }

    /// Sets or removes limits of a principal, of `group:NAME` or of `everyone`. Returns all its limits.
    pub async fn alter_quotas(&self, subject: &str, change: &AlterQuotas) -> Result<Quotas, ClientError> {
        self.send_for_json(self.request(Method::PATCH, &["v1", "quotas", subject])?.json(change)).await
    }

    /// All storage quotas.
    pub async fn storage_quotas(&self) -> Result<StorageQuotas, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", STORAGE_QUOTAS])?).await
    }

    /// Sets or removes one storage quota. Returns all of them.
    pub async fn alter_storage_quota(&self, quota: StorageQuota) -> Result<StorageQuotas, ClientError> {
        let change = StorageQuotas { quotas: vec![quota] };
        self.send_for_json(self.request(Method::PATCH, &["v1", STORAGE_QUOTAS])?.json(&change)).await
    }
}
