//! Who the client of one connection is: its certificate, its exchanges of SASL, and the end of its login.
//!
//! SASL wins over a certificate. A further exchange renews the login of the same principal (KIP-368).

use std::net::SocketAddr;

use bytes::Bytes;
use levada_access::{ExternalIdentity, LoginError, SCRAM_ITERATIONS, ScramKeys, ScramMechanism};
use levada_engine::{Engine, Presented};
use levada_model::{CredentialId, DenialCause, Denied, Login, Operation, Principal, RequestSource, Resource};
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use crate::failure::{ConnectionError, LoginFailure};
use crate::sasl::{self, ScramChallenge, ScramStart};

const MECHANISMS: [Mechanism; 4] = [
    Mechanism::Scram(ScramMechanism::Sha256),
    Mechanism::Scram(ScramMechanism::Sha512),
    Mechanism::OAuthBearer,
    Mechanism::Plain,
];
/// The salts of Kafka's tools have about this many characters of 0-9 a-z.
const USUAL_SALT_CHARS: usize = 25;

/// The login of one connection.
pub(crate) struct ClientLogin {
    is_tls: bool,
    /// The principal of the client's certificate, or else anonymous.
    first: Principal,
    /// Why the certificate names no principal. It matters only if the client does not use SASL.
    certificate_error: Option<LoginError>,
    /// The principal of the first successful exchange.
    proven: SetOnce<Principal>,
    /// Set if the last successful exchange was one of SCRAM.
    password: Mutex<Option<ProvenPassword>>,
    step: Mutex<Step>,
}

/// A new password has the id of the old one, so only its keys tell the connections of the two apart.
struct ProvenPassword {
    user: String,
    mechanism: ScramMechanism,
    /// The keys that the client knows: those of its proof, and those with which it replaces them.
    known: [Option<ScramKeys>; 2],
}

/// What an exchange of SASL returns for a message.
pub(crate) struct Reply {
    pub(crate) message: Bytes,
    /// Whether the client has logged in.
    pub(crate) is_last: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
}

/// How far the exchange is. With `is_raw` its messages are whole frames without a header, as before Kafka 1.0.
#[derive(Default)]
enum Step {
    #[default]
    Idle,
    Selected {
        mechanism: Mechanism,
        is_raw: bool,
    },
    /// The server has sent its SCRAM challenge. `keys` is `None` if the user is unknown.
    Challenged {
        mechanism: ScramMechanism,
        challenge: Box<ScramChallenge>,
        keys: Option<ScramKeys>,
        is_raw: bool,
    },
    Failed(LoginFailure),
}

impl ClientLogin {
    pub(crate) fn new(
        engine: &Engine,
        peer: SocketAddr,
        is_tls: bool,
        certificate: Option<Result<ExternalIdentity, LoginError>>,
    ) -> Self {
        let source = RequestSource { address: Some(peer.ip().to_canonical()), request_id: None };
        let certified =
            certificate.map(|identity| engine.authenticate(Presented::External(&identity?), source.clone()));
        let (first, certificate_error) = match certified {
            Some(Ok(who)) => (who, None),
            other => {
                let anonymous = Principal::new(Principal::anonymous().as_str(), Login::default(), source);
                (anonymous, other.and_then(Result::err))
            }
        };
        Self {
            is_tls,
            first,
            certificate_error,
            proven: SetOnce::new(),
            password: Mutex::default(),
            step: Mutex::default(),
        }
    }

    pub(crate) fn who(&self) -> &Principal {
        self.proven.get().unwrap_or(&self.first)
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Whether the client still has to log in.
    pub(crate) fn is_missing(&self, engine: &Engine) -> bool {
        self.who().is_anonymous() && engine.needs_login()
    }

    /// The error for a request that came before the login.
    pub(crate) fn missing_for(&self, request: &'static str) -> ConnectionError {
        let protocol = if self.is_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        self.certificate_error
            .clone()
            .map_or(ConnectionError::NoLogin { request, protocol }, ConnectionError::Certificate)
    }

    /// Whether the next frame is a message of SASL without a header.
    pub(crate) fn expects_raw_frame(&self) -> bool {
        matches!(*self.step.lock(), Step::Selected { is_raw: true, .. } | Step::Challenged { is_raw: true, .. })
    }

    /// Fails after a failed exchange: a connection has one attempt.
    pub(crate) fn check_exchange(&self) -> Result<(), LoginFailure> {
        if let Step::Failed(failure) = &*self.step.lock() { Err(failure.clone()) } else { Ok(()) }
    }

    /// The names of the mechanisms that this connection can use.
    pub(crate) fn mechanisms(&self) -> Vec<String> {
        let offered = MECHANISMS.into_iter().filter(|mechanism| self.is_tls || *mechanism != Mechanism::Plain);
        offered.map(|mechanism| mechanism.as_str().to_owned()).collect()
    }

    /// Begins an exchange.
    pub(crate) fn select(&self, name: &str, is_raw: bool) -> Result<(), LoginFailure> {
        self.advance(|step| match (step, MECHANISMS.into_iter().find(|mechanism| mechanism.as_str() == name)) {
            (Step::Idle, None) => Err(LoginFailure::Mechanism),
            (Step::Idle, Some(Mechanism::Plain)) if !self.is_tls => Err(LoginFailure::PlainWithoutTls),
            (Step::Idle, Some(mechanism)) => Ok((Step::Selected { mechanism, is_raw }, ())),
            _ => Err(LoginFailure::Order),
        })
    }

    /// Continues the exchange with a message of the client.
    pub(crate) async fn respond(&self, engine: &Engine, message: &[u8]) -> Result<Reply, LoginFailure> {
        let bearer = match *self.step.lock() {
            Step::Selected { mechanism: Mechanism::Plain, .. } => sasl::plain_password(message).ok(),
            Step::Selected { mechanism: Mechanism::OAuthBearer, .. } => sasl::bearer_token(message).ok(),
            _ => None,
        };
        if let Some(bearer) = bearer {
            engine.prepare_login(Presented::Bearer(bearer)).await;
        }
        self.advance(|step| {
            let (who, reply, password) = match step {
                Step::Selected { mechanism: Mechanism::Plain, .. } => {
                    (self.find_bearer(engine, sasl::plain_password(message)?)?, String::new(), None)
                }
                Step::Selected { mechanism: Mechanism::OAuthBearer, .. } => {
                    (self.find_bearer(engine, sasl::bearer_token(message)?)?, String::new(), None)
                }
                Step::Selected { mechanism: Mechanism::Scram(mechanism), is_raw } => {
                    let (challenge, keys) = challenge(engine, mechanism, ScramStart::parse(message)?);
                    let reply = Reply { message: challenge.message.clone().into(), is_last: false };
                    return Ok((Step::Challenged { mechanism, challenge: Box::new(challenge), keys, is_raw }, reply));
                }
                Step::Challenged { mechanism, challenge, keys, .. } => {
                    let (who, reply) = self.verify(engine, mechanism, &challenge, keys.as_ref(), message)?;
                    let user = challenge.start.user;
                    let password = keys.map(|keys| ProvenPassword { user, mechanism, known: [Some(keys), None] });
                    (who, reply, password)
                }
                Step::Idle | Step::Failed(_) => return Err(LoginFailure::Order),
            };
            match self.proven.get() {
                Some(old) => engine.access().renew(old, &who)?,
                None => self.proven.set(who).expect("the step is locked"),
            }
            *self.password.lock() = password;
            Ok((Step::Idle, Reply { message: reply.into(), is_last: true }))
        })
    }

    /// Notes that this client sets a password. If that is its own, the connection stays open, and so gets the response.
    pub(crate) fn note_new_password(&self, engine: &Engine, user: &str, new: &ScramKeys) {
        if let Some(own) = &mut *self.password.lock()
            && (own.user.as_str(), own.mechanism) == (user, new.mechanism)
        {
            own.known = [engine.access().scram_keys(user, own.mechanism), Some(new.clone())];
        }
    }

    /// Returns when the connection has to close: the client has not logged in by `deadline`, its credential has
    /// expired, was revoked or replaced, or the broker has begun to need a login.
    pub(crate) async fn until_ended(&self, engine: &Engine, deadline: Instant) -> ConnectionError {
        let is_missing = self.is_missing(engine);
        tokio::select! {
            biased;
            who = self.proven.wait() => self.until_invalid(engine, who).await,
            () = sleep_until(deadline), if is_missing => ConnectionError::LoginTooSlow,
            error = self.until_invalid(engine, &self.first), if !is_missing => error,
        }
    }

    async fn until_invalid(&self, engine: &Engine, who: &Principal) -> ConnectionError {
        ConnectionError::LoginEnded(engine.until_denied(who, &|| self.check(engine, who)).await)
    }

    fn check(&self, engine: &Engine, who: &Principal) -> Result<(), Denied> {
        engine.check_login(who)?;
        match &*self.password.lock() {
            Some(own) if !own.known.contains(&engine.access().scram_keys(&own.user, own.mechanism)) => {
                Err(Denied::new(who, Operation::Describe, Resource::Cluster, DenialCause::Revoked))
            }
            _ => Ok(()),
        }
    }

    fn advance<T>(&self, next: impl FnOnce(Step) -> Result<(Step, T), LoginFailure>) -> Result<T, LoginFailure> {
        let mut step = self.step.lock();
        let (new, result) =
            next(std::mem::take(&mut *step)).inspect_err(|failure| *step = Step::Failed(failure.clone()))?;
        *step = new;
        Ok(result)
    }

    fn find_bearer(&self, engine: &Engine, secret: &str) -> Result<Principal, LoginFailure> {
        let who = engine.authenticate(Presented::Bearer(secret), self.first.source().clone())?;
        // Every login may read the addresses of the nodes, which a stranger's browser must not.
        if who.read_login(|login| login.ticket_topics.is_some()) { Err(LoginFailure::Ticket) } else { Ok(who) }
    }

    /// The principal of a proof of SCRAM, and the server's last message.
    fn verify(
        &self,
        engine: &Engine,
        mechanism: ScramMechanism,
        challenge: &ScramChallenge,
        keys: Option<&ScramKeys>,
        message: &[u8],
    ) -> Result<(Principal, String), LoginFailure> {
        let proof = challenge.parse_proof(message);
        let signature =
            keys.zip(proof.as_ref().ok()).and_then(|(keys, proof)| keys.verify(proof.signed.as_bytes(), &proof.proof));
        // Also after an invalid message, so that the audit topic has the attempt.
        let proven = if signature.is_some() { keys } else { None };
        let who =
            engine.access().authenticate_scram(&challenge.start.user, mechanism, proven, self.first.source().clone());
        proof?;
        Ok((who?, sasl::scram_end(&signature.unwrap_or_default())))
    }
}

impl Mechanism {
    fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.as_str(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

fn challenge(engine: &Engine, mechanism: ScramMechanism, start: ScramStart) -> (ScramChallenge, Option<ScramKeys>) {
    let keys = engine.access().scram_keys(&start.user, mechanism);
    let invented = invent_salt(engine, mechanism, &start.user);
    let (salt, iterations) =
        keys.as_ref().map_or((&invented[..], SCRAM_ITERATIONS), |keys| (&keys.salt[..], keys.iterations));
    (start.challenge(&Uuid::new_v4().simple().to_string(), salt, iterations), keys)
}

/// The salt for an unknown user, who must not be told apart before the proof. It looks like a real one, and is the same
/// in each attempt and at each node. Only clients that have logged in know the id of the cluster.
fn invent_salt(engine: &Engine, mechanism: ScramMechanism, user: &str) -> Vec<u8> {
    if user.parse::<CredentialId>().is_ok() {
        // The salt of a token is its id.
        return user.into();
    }
    let digest = mechanism.sign(engine.cluster_id().to_string().as_bytes(), user.as_bytes());
    let digits = digest.iter().filter_map(|byte| char::from_digit(u32::from(byte % 36), 36));
    digits.take(USUAL_SALT_CHARS).collect::<String>().into()
}
