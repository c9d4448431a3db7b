//! Requests about inlets. Not here: the requests of their senders.

use levada_api::{Inlet, InletDeliveries, InletList, PutInlet};
use reqwest::Method;

use crate::{Client, ClientError};

const INLETS: &str = "inlets";

impl Client {
    /// Creates or replaces an inlet. A document without a secret keeps the stored one.
    pub async fn put_inlet(&self, name: &str, document: &PutInlet) -> Result<Inlet, ClientError> {
        self.send_for_json(self.request(Method::PUT, &["v1", INLETS, name])?.json(document)).await
    }

    /// Whether [`put_inlet`](Self::put_inlet) would change anything, also the secret.
    pub async fn would_change_inlet(&self, name: &str, document: &PutInlet) -> Result<bool, ClientError> {
        let request = self.request(Method::PUT, &["v1", INLETS, name])?.query(&[("dry_run", "true")]);
        let inlet: Inlet = self.send_for_json(request.json(document)).await?;
        Ok(inlet.changed != Some(false))
    }

    /// The inlets whose topics the client may describe.
    pub async fn inlets(&self) -> Result<Vec<Inlet>, ClientError> {
        Ok(self.inlet_list().await?.inlets)
    }

    /// Like [`inlets`](Self::inlets), but also lists the nodes whose requests are missing from the inlets' health.
    pub async fn inlet_list(&self) -> Result<InletList, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", INLETS])?).await
    }

    /// An inlet, without its secret.
    ///
    /// # Errors
    /// See [`ClientError`]; `inlet-not-found`.
    pub async fn inlet(&self, name: &str) -> Result<Inlet, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", INLETS, name])?).await
    }

    /// The last requests to an inlet, at all nodes.
    pub async fn inlet_deliveries(&self, name: &str) -> Result<InletDeliveries, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", INLETS, name, "deliveries"])?).await
    }

    /// Deletes an inlet. Its topic stays.
    pub async fn delete_inlet(&self, name: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", INLETS, name])?).await.map(drop)
    }
}
