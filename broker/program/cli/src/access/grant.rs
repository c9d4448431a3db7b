//! `levada grant` and `levada revoke`. The words for operations and presets are those of the JSON.

use anyhow::bail;
use clap::{Args, Subcommand};
use levada_api::{ChangeGrants, Grant, OperationWord, PatternWord, PresetGrant, PresetWord, ResourceWord};
use levada_client::Client;
use serde_json::{from_value, json};

use super::{explain, explain_missing_token, subject};
use crate::failure::Usage;
use crate::output::{Printer, one_line, plain, table};

/// The name of a preset that ends in one of these is visibly a prefix.
const SEPARATORS: [char; 3] = ['.', '_', '-'];

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(after_help = "Examples:
  levada grant partner consume orders
  levada grant sensor produce telemetry.
  levada grant group:analysts consume
  levada grant ada admin
  levada grant billing read,write --topic invoices
  levada grant billing read --group billing- --prefix
  levada grant list billing

For exactly the name RESOURCE, or for the names that begin with it if it ends in . _ or -, or has --prefix:
  produce  write to topics, and use transactional ids
  consume  read topics, be a member of consumer groups, use modules
  develop  everything with topics, consumer groups, transactional ids, modules and processors
For the whole cluster:
  monitor  describe everything, and read the metrics
  admin    everything, also with principals and nodes")]
pub(crate) struct GrantCommand {
    #[command(subcommand)]
    list: Option<List>,
    #[command(flatten)]
    args: Option<GrantArgs>,
}

#[derive(Debug, Subcommand)]
enum List {
    /// List all grants.
    List {
        /// List only the grants to this principal, to `group:NAME` or to `everyone`.
        name: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct GrantArgs {
    /// A principal, `group:NAME` for a group of principals, or `everyone` for all authenticated clients.
    name: String,
    /// A preset: `produce`, `consume`, `develop`, `monitor` or `admin`. With a resource flag, a comma-separated list of
    /// operations instead: `describe`, `read`, `write`, `create`, `alter`, `delete`.
    #[arg(value_parser = permission)]
    permission: Permission,
    /// For `produce`, `consume` and `develop`: the exact name of the resources, or their prefix if it ends in `.`, `_`
    /// or `-`. [default: all names]
    #[arg(value_name = "RESOURCE", conflicts_with = "resource")]
    start: Option<String>,
    /// Apply the operations to this topic.
    #[arg(long, group = "resource", value_name = "NAME")]
    topic: Option<String>,
    /// Apply the operations to this consumer group.
    #[arg(long, group = "resource", value_name = "NAME")]
    group: Option<String>,
    /// Apply the operations to this transactional id.
    #[arg(long, group = "resource", value_name = "ID")]
    transactional_id: Option<String>,
    /// Apply the operations to this module.
    #[arg(long, group = "resource", value_name = "NAME")]
    module: Option<String>,
    /// Apply the operations to this processor.
    #[arg(long, group = "resource", value_name = "NAME")]
    processor: Option<String>,
    /// Apply the operations to the cluster.
    #[arg(long, group = "resource")]
    cluster: bool,
    /// Treat the resource's name as a prefix.
    #[arg(long)]
    prefix: bool,
}

#[derive(Clone, Debug)]
enum Permission {
    Preset(PresetWord),
    Operations(Vec<OperationWord>),
}

pub(super) async fn run(command: GrantCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let Some(args) = command.args else {
        let name = command.list.and_then(|List::List { name }| name);
        let grants = client.grants(name.as_deref().map(subject).transpose()?).await?;
        return Ok(printer.list(&grants, grant_table(&grants))?);
    };
    let added = client.add_grants(&args.request()?).await?;
    let name = &args.name;
    let text = match &added.grants[..] {
        [] => format!("{name} already has this grant"),
        grants => format!("{name} may now{}", sentences(grants)),
    };
    printer.result(&added, text)?;
    explain_missing_token(name, client, printer).await;
    if let Some(grant) =
        added.grants.iter().find(|grant| grant.resource == ResourceWord::Topic && !grant.name.is_empty())
        && client.topics().await.is_ok_and(|topics| !topics.iter().any(|topic| matches(grant, &topic.name)))
    {
        let hint = "`levada topic list` shows the topics, --prefix covers longer names too, and `levada revoke` takes a \
                    mistyped grant back";
        explain(printer, format!("the grant matches no topic yet; {hint}"));
    }
    Ok(())
}

/// Revokes grants. Fails if nothing was removed, so that the user does not believe that a permission is gone.
pub(super) async fn revoke(args: &GrantArgs, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let mut request = args.request()?;
    // `revoke partner consume orders` must not leave `orders` readable through the same preset with that prefix.
    if let [exact @ PresetGrant { name: Some(_), .. }] = &request.presets[..] {
        request.presets.push(PresetGrant { name: None, prefix: exact.name.clone(), ..exact.clone() });
    }
    let removed = client.revoke_grants(&request).await?;
    let name = &args.name;
    if removed.grants.is_empty() {
        bail!("{name} has no such grant; name the same resource or prefix as `levada grant list {name}` shows");
    }
    printer.result(&removed, format!("revoked from {name}:{}", sentences(&removed.grants)))?;
    if client.grants(Some(name)).await.is_ok_and(|left| !left.is_empty()) {
        explain(printer, format!("{name} has other grants; `levada grant list {name}` shows them"));
    }
    Ok(())
}

pub(super) fn grant_table(grants: &[Grant]) -> String {
    let rows = grants.iter().map(|grant| [grant.to.clone(), operations_text(grant), resources_text(grant)]);
    if grants.is_empty() { "no grants".to_owned() } else { table(["TO", "OPERATIONS", "ON"], rows) }
}

impl GrantArgs {
    fn request(&self) -> Result<ChangeGrants, Usage> {
        let to = subject(&self.name)?.to_owned();
        let mut request = ChangeGrants::default();
        let rule = match (&self.permission, self.resource()) {
            (Permission::Preset(PresetWord::Monitor | PresetWord::Admin), None) if self.start.is_some() => {
                "monitor and admin are for the whole cluster; leave out the resource, or use develop"
            }
            (Permission::Preset(preset), None) => {
                let start = self.start.clone().unwrap_or_default();
                let is_prefix = self.prefix || start.is_empty() || start.ends_with(SEPARATORS);
                let (name, prefix) = if is_prefix { (None, Some(start)) } else { (Some(start), None) };
                request.presets.push(PresetGrant { to, preset: *preset, name, prefix });
                return Ok(request);
            }
            (Permission::Operations(operations), Some((resource, name))) => {
                let pattern = if self.prefix || self.cluster { PatternWord::Prefix } else { PatternWord::Literal };
                request.grants.push(Grant { to, resource, pattern, name, operations: operations.clone() });
                return Ok(request);
            }
            (Permission::Preset(_), Some(_)) => "for one resource, name operations, such as `read --topic orders`",
            (Permission::Operations(_), None) => {
                "operations need a resource: --topic, --group, --transactional-id, --module, --processor or --cluster"
            }
        };
        Err(Usage(rule.to_owned()))
    }

    fn resource(&self) -> Option<(ResourceWord, String)> {
        let named = [
            (ResourceWord::Topic, &self.topic),
            (ResourceWord::Group, &self.group),
            (ResourceWord::TransactionalId, &self.transactional_id),
            (ResourceWord::Module, &self.module),
            (ResourceWord::Processor, &self.processor),
            (ResourceWord::Cluster, &self.cluster.then(String::new)),
        ];
        named.into_iter().find_map(|(kind, name)| Some((kind, name.clone()?)))
    }
}

fn matches(grant: &Grant, name: &str) -> bool {
    match grant.pattern {
        PatternWord::Literal => name == grant.name,
        PatternWord::Prefix => name.starts_with(&grant.name),
    }
}

fn permission(text: &str) -> Result<Permission, &'static str> {
    let operations = || from_value(text.split(',').collect()).map(Permission::Operations);
    from_value(json!(text)).map(Permission::Preset).or_else(|_| operations()).map_err(|_| {
        "expected produce, consume, develop, monitor or admin, or operations: describe, read, write, create, alter, delete"
    })
}

/// An indented line for each grant, such as `write topics that begin with telemetry.`.
fn sentences(grants: &[Grant]) -> String {
    grants.iter().map(|grant| format!("\n  {} {}", operations_text(grant), resources_text(grant))).collect()
}

fn operations_text(grant: &Grant) -> String {
    grant.operations.iter().map(|operation| plain(&json!(operation))).collect::<Vec<_>>().join(", ")
}

fn resources_text(grant: &Grant) -> String {
    let kind = match grant.resource {
        ResourceWord::Topic => "topic",
        ResourceWord::Group => "consumer group",
        ResourceWord::TransactionalId => "transactional id",
        ResourceWord::Module => "module",
        ResourceWord::Processor => "processor",
        ResourceWord::Cluster => return "the cluster".to_owned(),
    };
    match (grant.pattern, one_line(grant.name.as_bytes())) {
        (PatternWord::Literal, name) => format!("{kind} {name}"),
        (PatternWord::Prefix, name) if name.is_empty() => format!("all {kind}s"),
        (PatternWord::Prefix, name) => format!("{kind}s that begin with {name}"),
    }
}
