//! DescribeUserScramCredentials and AlterUserScramCredentials: passwords, which work only with SCRAM. Not here: tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;

use levada_access::{AccessChange, AccessImage, Credential, ScramKeys, ScramMechanism, Subject, SubjectKind, Verifier};
use levada_model::limits::{SCRAM_PASSWORD_ITERATIONS, SCRAM_SALT_BYTES};

use super::access::{Planned, begin_change, describe_access, store};
use super::names::distinct;
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message};
use crate::messages::{alter_user_scram_credentials as alter, describe_user_scram_credentials as describe};

const MECHANISMS: [(i8, ScramMechanism); 2] = [(1, ScramMechanism::Sha256), (2, ScramMechanism::Sha512)];

/// What a request does to the passwords of one user: the number of a mechanism, and its new password or none.
type Changes<'a> = Vec<(i8, Option<&'a alter::ScramCredentialUpsertion>)>;

pub(super) async fn describe_user_scram_credentials(call: &Call<'_>, request: describe::Request) -> describe::Response {
    let mut users: Vec<_> = request.users.into_iter().flatten().map(|user| user.name).collect();
    let image = match describe_access(call).await {
        Ok(image) => image,
        Err(Failure { code, .. }) => {
            // As in Kafka, each requested user gets the error too, and there is no message.
            let entry = describe::ResponseEntry { error_code: code, ..Default::default() };
            let results = users.into_iter().map(|user| describe::ResponseEntry { user, ..entry.clone() }).collect();
            return describe::Response { error_code: code, results, ..Default::default() };
        }
    };
    if users.is_empty() {
        let passwords = image.credentials.values().filter(|stored| matches!(stored.verifier, Verifier::Scram(_)));
        users.extend(passwords.map(|stored| stored.principal.clone()));
    }
    let results = distinct(users).into_iter().map(|user| {
        let infos = MECHANISMS.into_iter().filter_map(|(number, mechanism)| {
            let iterations = image.password(&user, mechanism)?.iterations.get().cast_signed();
            Some(describe::CredentialInfo { mechanism: number, iterations })
        });
        let credential_infos: Vec<_> = infos.collect();
        let (error_code, error_message) = code_and_message(&credential_infos.first().ok_or_else(no_password));
        describe::ResponseEntry { user, error_code, error_message, credential_infos }
    });
    describe::Response { results: results.collect(), ..Default::default() }
}

/// The changes of one user succeed or fail together.
pub(super) async fn alter_user_scram_credentials(call: &Call<'_>, request: alter::Request) -> alter::Response {
    let mut by_user = BTreeMap::<&str, Changes<'_>>::new();
    for deletion in &request.deletions {
        by_user.entry(&deletion.name).or_default().push((deletion.mechanism, None));
    }
    for upsertion in &request.upsertions {
        by_user.entry(&upsertion.name).or_default().push((upsertion.mechanism, Some(upsertion)));
    }
    let image = begin_change(call, request.deletions.len() + request.upsertions.len()).await;
    let planned = by_user.iter().map(|(user, changes)| plan(call, &*image.clone()?, user, changes)).collect();
    let results = store(call, planned).await.into_iter().zip(by_user.keys()).map(|(result, user)| {
        let (error_code, error_message) = code_and_message(&result);
        alter::ResponseEntry { user: (*user).to_owned(), error_code, error_message }
    });
    alter::Response { results: results.collect(), ..Default::default() }
}

fn plan(call: &Call<'_>, image: &AccessImage, user: &str, changes: &Changes<'_>) -> Planned {
    if Subject::new(user).map_err(unacceptable)?.kind() != SubjectKind::Local {
        return Err(unacceptable(format!("{user} cannot have a password; choose a name of a-z 0-9 . _ -")));
    }
    let mut seen = BTreeSet::new();
    let mut planned = Vec::new();
    for (number, new) in changes {
        let Some((_, mechanism)) = MECHANISMS.into_iter().find(|(known, _)| known == number) else {
            return Err(Failure::new(ErrorCode::UNSUPPORTED_SASL_MECHANISM, "expected SCRAM-SHA-256 or SCRAM-SHA-512"));
        };
        if !seen.insert(mechanism) {
            return Err(Failure::new(ErrorCode::DUPLICATE_RESOURCE, "the request changes this password twice"));
        }
        let id = Credential::id_of_password(user, mechanism);
        planned.push(match new {
            Some(new) => {
                let keys = keys(mechanism, new)?;
                call.session.login.note_new_password(call.engine, user, &keys);
                let verifier = Verifier::Scram(keys);
                let created_at = call.engine.now();
                let credential = Credential { principal: user.to_owned(), created_at, expires: None, verifier };
                AccessChange::PutCredential(id, Arc::new(credential))
            }
            None if image.password(user, mechanism).is_some() => AccessChange::RevokeCredential(id),
            None => return Err(no_password()),
        });
    }
    Ok(planned)
}

fn keys(mechanism: ScramMechanism, new: &alter::ScramCredentialUpsertion) -> Result<ScramKeys, Failure> {
    let iterations = NonZeroU32::new(new.iterations.cast_unsigned())
        .filter(|count| SCRAM_PASSWORD_ITERATIONS.contains(&count.get()));
    let Some(iterations) = iterations else {
        let (min, max) = SCRAM_PASSWORD_ITERATIONS.into_inner();
        return Err(unacceptable(format!("invalid number {} of iterations: expected {min} to {max}", new.iterations)));
    };
    let digest_bytes = mechanism.hash(&[]).len();
    if !SCRAM_SALT_BYTES.contains(&new.salt.len()) || new.salted_password.len() != digest_bytes {
        let (min, max) = SCRAM_SALT_BYTES.into_inner();
        return Err(unacceptable(format!("expected a salt of {min} to {max} bytes, and a digest of {digest_bytes}")));
    }
    Ok(ScramKeys::new(mechanism, new.salt.clone(), iterations, &new.salted_password))
}

fn no_password() -> Failure {
    Failure::new(ErrorCode::RESOURCE_NOT_FOUND, "the user has no such password")
}

fn unacceptable(message: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message)
}
