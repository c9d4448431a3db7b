//! Suggests the nearest name when a topic or another object does not exist. Not here: mistyped commands and flags
//! (`habits.rs`).

use std::time::Duration;

use clap::ArgMatches;
use levada_api::ErrorCode;
use levada_client::{Client, ClientError};
use levada_model::closest;

use crate::connection::Connection;
use crate::failure::problem_of;
use crate::output::note;

/// A suggestion is not worth a longer wait.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the name that the user probably meant, if a command failed because an object that it names is missing.
pub(crate) async fn meant_name(error: &anyhow::Error, connection: &Connection, matches: &ArgMatches) -> Option<String> {
    let kind = Kind::missing(problem_of(error)?.code)?;
    let lookup = async { kind.names(&connection.client().await.ok()?).await.ok() };
    let names = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()??;
    let missing = kind.typed_names(matches).into_iter().find(|typed| !names.iter().any(|name| name == typed))?;
    nearest(missing, &names)
}

/// Says that a command has created an object as a side effect, and names another one that the user may have meant.
pub(crate) async fn note_created(client: &Client, kind: Kind, name: &str) {
    let names = tokio::time::timeout(LOOKUP_TIMEOUT, kind.names(client)).await.ok().and_then(Result::ok);
    let similar = nearest(name, &names.unwrap_or_default());
    let question = similar.map(|similar| format!("; did you mean {similar}?")).unwrap_or_default();
    note(format!("created {} {name}{question}", kind.noun()));
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Topic,
    Group,
    Queue,
    Processor,
    Module,
    Inlet,
    Mirror,
}

impl Kind {
    fn missing(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::TopicNotFound => Some(Self::Topic),
            ErrorCode::GroupNotFound => Some(Self::Group),
            ErrorCode::QueueNotFound => Some(Self::Queue),
            ErrorCode::ProcessorNotFound => Some(Self::Processor),
            ErrorCode::ModuleNotFound => Some(Self::Module),
            ErrorCode::InletNotFound => Some(Self::Inlet),
            ErrorCode::MirrorNotFound => Some(Self::Mirror),
            _ => None,
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Queue => "queue",
            Self::Processor => "processor",
            Self::Module => "module",
            Self::Inlet => "inlet",
            Self::Mirror => "mirror",
        }
    }

    /// The names of this kind on the command line: in `--topic` or `TOPICS`, or in the `NAME` of `levada topic`.
    fn typed_names(self, mut matches: &ArgMatches) -> Vec<&str> {
        let mut ids = vec![self.noun().to_owned(), format!("{}s", self.noun())];
        if matches.subcommand_name() == Some(self.noun()) {
            ids.push("name".to_owned());
        }
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let values = ids.iter().filter_map(|id| matches.try_get_raw(id).ok().flatten()).flatten();
        // A topic can be followed by partitions, as in `orders:0`.
        values.filter_map(|value| value.to_str()?.split(':').next()).collect()
    }

    async fn names(self, client: &Client) -> Result<Vec<String>, ClientError> {
        Ok(match self {
            Self::Topic => client.topics().await?.into_iter().map(|topic| topic.name).collect(),
            Self::Group => client.groups().await?.into_iter().map(|summary| summary.group).collect(),
            Self::Queue => client.queues().await?.into_iter().map(|queue| queue.name).collect(),
            Self::Processor => client.processors().await?.into_iter().map(|processor| processor.name).collect(),
            Self::Module => client.modules().await?.into_iter().map(|module| module.name).collect(),
            Self::Inlet => client.inlets().await?.into_iter().map(|inlet| inlet.name).collect(),
            Self::Mirror => client.mirrors().await?.into_iter().map(|mirror| mirror.name).collect(),
        })
    }
}

fn nearest(typed: &str, names: &[String]) -> Option<String> {
    let others: Vec<&str> = names.iter().map(String::as_str).filter(|name| *name != typed).collect();
    closest(typed, &others).map(str::to_owned)
}
