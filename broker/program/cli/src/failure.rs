//! Reports a failed command: its error, a hint, and the exit code.

use std::error::Error;
use std::fmt;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use levada_api::{ErrorCode, Problem};
use levada_client::ClientError;

use crate::mirror::report::note_findings;
use crate::output::note;

const LOGIN_HINT: &str = "give a token with --token-file or LEVADA_TOKEN. To get one, run `levada token create NAME` on the \
    broker's machine, as a user who can read its data directory; name that with LEVADA_DATA_DIR if it is not the default";
const DENIED_HINT: &str = "`levada whoami` shows what you may do";

/// The command line or the configuration is wrong, and the command has done nothing.
#[derive(Debug)]
pub(crate) struct Usage(pub(crate) String);

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Usage {}

/// Prints an error and returns the exit code. A closed pipe is not an error: its reader, such as `head`, needs no more
/// output.
pub(crate) fn report(error: &anyhow::Error) -> ExitCode {
    let io_error = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    if io_error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    let client_error = error.chain().find_map(client_error);
    match client_error {
        Some(ClientError::Refused { problem, .. }) if !problem.members.findings.is_empty() => {
            note_findings(&problem.members.findings);
            note(format!("error: {}the check of the database has failed ({})", context(error), problem.code));
        }
        Some(client_error) => {
            // Its text includes its causes. Its own lines are indented; any other line break is quoted from a user.
            let text = format!("error: {}{client_error}", context(error));
            for (index, line) in text.split("\n  ").enumerate() {
                note(format!("{}{line}", if index == 0 { "" } else { "  " }));
            }
        }
        None => format!("error: {error:#}").lines().for_each(note),
    }
    if let Some(hint) = client_error.and_then(hint) {
        note(format!("hint: {hint}"));
    }
    ExitCode::from(if error.is::<Usage>() { 2 } else { 1 })
}

/// The broker's response, if a rejected request has caused the error.
pub(crate) fn problem_of(error: &anyhow::Error) -> Option<&Problem> {
    error.chain().find_map(client_error)?.problem()
}

/// The error of a request. Several records may share one.
fn client_error<'a>(cause: &'a (dyn Error + 'static)) -> Option<&'a ClientError> {
    let shared = cause.downcast_ref::<Arc<ClientError>>().map(Arc::as_ref);
    cause.downcast_ref::<ClientError>().or(shared)
}

/// The context that was added to the error of a request.
fn context(error: &anyhow::Error) -> String {
    error.chain().take_while(|cause| client_error(*cause).is_none()).map(|cause| format!("{cause}: ")).collect()
}

fn hint(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Tls { reason, .. } => Some(reason.remedy("--ca-file or LEVADA_CA_FILE", "--url")),
        error => fixed_hint(error).map(str::to_owned),
    }
}

fn fixed_hint(error: &ClientError) -> Option<&'static str> {
    match error {
        ClientError::Unreachable { .. } => {
            Some("start a broker with `levada serve`, or name the address of another one with --url or LEVADA_URL")
        }
        ClientError::Broken { url, .. } if url.starts_with("http:") => {
            Some("check that the broker is still running; if its address needs TLS, use https:// in --url")
        }
        ClientError::Unexpected { .. } => {
            Some("check that --url is the address of a Levada broker of the same version")
        }
        ClientError::Registry { status: 401, .. } => Some(LOGIN_HINT),
        ClientError::Registry { status: 403, .. } => Some(DENIED_HINT),
        ClientError::Registry { code, .. } => match code {
            409 => Some("`levada schema config SUBJECT` shows and changes the level of compatibility"),
            40401 => Some("`levada schema list` lists all subjects"),
            40402 => Some("`levada schema list SUBJECT` lists its versions"),
            40404 | 40406 => Some("add --permanent to remove it"),
            40405 | 40407 => Some("first run the command without --permanent"),
            _ => None,
        },
        ClientError::Refused { problem, .. } => match problem.code {
            ErrorCode::TopicNotFound => {
                Some("`levada topic list` lists all topics, and `levada topic create NAME` creates one")
            }
            ErrorCode::PartitionNotFound => Some("`levada topic describe NAME` shows the partitions"),
            ErrorCode::OffsetOutOfRange | ErrorCode::OffsetBeyondEnd => {
                Some("`levada topic describe NAME` shows the first and last offsets")
            }
            ErrorCode::TransactionNotFound => Some("`levada transaction list` lists the open transactions"),
            ErrorCode::ModuleNotFound => Some("`levada module list` lists all modules"),
            ErrorCode::ProcessorNotFound => Some("`levada processor list` lists all processors"),
            ErrorCode::ProcessorRunning => Some("pause it first with `levada processor pause NAME`"),
            ErrorCode::Unauthenticated => Some(LOGIN_HINT),
            ErrorCode::Denied => Some(DENIED_HINT),
            ErrorCode::TokenNotFound => Some("`levada token list` lists all tokens"),
            ErrorCode::PrincipalNotFound => Some("`levada principal list` lists all principals"),
            ErrorCode::QuotaExceeded | ErrorCode::StorageQuota => Some("`levada quota list` lists all quotas"),
            ErrorCode::NodeNotFound => Some("`levada cluster describe` lists all nodes"),
            ErrorCode::StoreUnavailable | ErrorCode::StoreTakenOver => {
                Some("`levada store describe` shows the state of object storage")
            }
            ErrorCode::GroupNotFound => Some("`levada group list` lists all groups"),
            ErrorCode::GroupNotEmpty => {
                Some("stop its members first; `levada group describe NAME` or `levada queue describe NAME` shows them")
            }
            ErrorCode::QueueNotFound => Some("`levada queue list` lists all queues"),
            ErrorCode::InletNotFound => Some("`levada inlet list` lists all inlets"),
            ErrorCode::MirrorNotFound => Some("`levada mirror list` lists all mirrors"),
            ErrorCode::MirrorNotReady | ErrorCode::MirrorTableFailed => {
                Some("`levada mirror show NAME` shows the state of the mirror and of its tables")
            }
            ErrorCode::WebhookNotFound => Some("`levada queue webhook set NAME URL` creates one"),
            _ => None,
        },
        _ => None,
    }
}
