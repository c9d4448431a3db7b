//! Requests about the login: who the client is, tokens, tickets and links to the dashboard. Not here: sessions, which
//! are for browsers.

use levada_api::{
    CreateTicket, CreateToken, CreatedTicket, CreatedToken, LoginCode, LoginInfo, RotateToken, Token, TokenList, Whoami,
};
use reqwest::Method;

use crate::{Client, ClientError};

const TOKENS: &str = "tokens";

impl Client {
    /// Whether the server needs a login. This request needs none.
    pub async fn login_info(&self) -> Result<LoginInfo, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "login"])?).await
    }

    /// The principal of this client, and what it may do.
    pub async fn whoami(&self) -> Result<Whoami, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "whoami"])?).await
    }

    /// Creates the code of a link that logs a browser in once, as this client.
    pub async fn create_login_code(&self) -> Result<LoginCode, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "login-codes"])?).await
    }

    /// Creates a token, and its principal if that does not exist.
    pub async fn create_token(&self, token: &CreateToken) -> Result<CreatedToken, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", TOKENS])?.json(token)).await
    }

    /// The tokens that this client may manage: all of them, or those of one principal.
    pub async fn tokens(&self, principal: Option<&str>) -> Result<Vec<Token>, ClientError> {
        let filter = principal.map(|name| ("principal", name));
        self.pages_where(&["v1", TOKENS], filter, |page: TokenList| (page.tokens, page.next_cursor)).await
    }

    /// Creates a token that replaces another one.
    pub async fn rotate_token(&self, id: &str, rotation: RotateToken) -> Result<CreatedToken, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", TOKENS, id, "rotate"])?.json(&rotation)).await
    }

    /// Revokes a token, with the sessions and tickets that were made with it.
    pub async fn revoke_token(&self, id: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", TOKENS, id])?).await.map(drop)
    }

    /// Creates a ticket, with which a web page reads some topics, runs some queries or writes some values for a short
    /// time.
    pub async fn create_ticket(&self, ticket: &CreateTicket) -> Result<CreatedTicket, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "tickets"])?.json(ticket)).await
    }
}
