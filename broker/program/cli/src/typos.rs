//! Suggests the nearest name when a topic or another object does not exist. Not here: mistyped commands and flags
//! (`habits.rs`).

use std::time::Duration;

use levada_api::ErrorCode;
use levada_client::{Client, ClientError};
use levada_model::closest;

use crate::connection::Connection;
use crate::failure::problem_of;

/// A suggestion is not worth a longer wait.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// If a command has failed because an object in its `arguments` does not exist: the name that the user probably meant.
pub(crate) async fn meant_name(error: &anyhow::Error, connection: &Connection, arguments: &[String]) -> Option<String> {
    let problem = problem_of(error)?;
    let lookup = async {
        let kind = Kind::missing(problem.code)?;
        let names = kind.names(&connection.client().await.ok()?).await.ok()?;
        // The name can also be a part of an argument, as in `--topic=orders` and `orders:0`.
        let typed: Vec<&str> = arguments.iter().flat_map(|argument| argument.split(['=', ':'])).collect();
        // No field of the problem has the name, and its detail also repeats words such as `topic`.
        let cause = problem.detail.split(';').next()?;
        let missing = cause.rsplit([' ', '"']).find(|word| typed.contains(word))?;
        nearest(missing, &names)
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?
}

/// Another topic whose name is nearly this one.
pub(crate) async fn similar_topic(client: &Client, topic: &str) -> Option<String> {
    let names = tokio::time::timeout(LOOKUP_TIMEOUT, Kind::Topic.names(client)).await.ok()?.ok()?;
    nearest(topic, &names)
}

#[derive(Clone, Copy)]
enum Kind {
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
