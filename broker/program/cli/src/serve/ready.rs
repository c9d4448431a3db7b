//! What a broker prints when it is ready: its address, how to log in, and warnings about a network.
//!
//! The link to the dashboard is a secret. It goes to a terminal or into JSON, and never to where a system keeps logs.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use levada_model::Principal;
use levada_node::{Node, OperatorFiles};
use serde_json::{Value, json};
use tracing::info;

use crate::config::ServeConfig;
use crate::output::{Format, Printer, note, stderr};

/// Prints the warnings, and then the address. `scheme` is that of the node's HTTP server.
pub(super) fn announce(node: &Node, scheme: &str, config: &ServeConfig, printer: Printer) {
    let url = format!("{scheme}://{}", node.address());
    let data_dir = &config.data_dir;
    let mut ready = json!({ "url": url, "address": node.address().to_string(), "data_dir": data_dir });
    let mut text = format!("levada serves {} at {url}", data_dir.display());
    if let Some(address) = node.kafka_address() {
        ready["kafka_address"] = json!(address);
    }
    for endpoint in node.kafka_endpoints() {
        info!(address = %endpoint.listen, listener = endpoint.name.as_deref(), "Kafka clients can connect");
        if let Some(name) = &endpoint.name {
            ready["kafka_listeners"][name] = json!(endpoint.listen);
        }
    }
    let engine = node.engine().filter(|engine| engine.needs_login());
    let options = config.options();
    if engine.is_none() && options.is_public() {
        note(
            "warning: without authentication (--auth=off), everyone who can connect may read, write and delete all data",
        );
    } else if !options.is_local() && scheme == "http" {
        note(
            "warning: without TLS, others on the network can read tokens and records; add --tls-cert or --tls=self-signed",
        );
    }
    if let Some(engine) = engine {
        let local = local_url(scheme, node.address());
        let path = OperatorFiles::token_path(data_dir);
        let code = may_print_secrets(printer.format()).then(|| engine.create_login_code(&Principal::operator()).ok());
        let link =
            code.flatten().map(|code| login_link(config.public_url.as_ref().unwrap_or(&local), code.secret.expose()));
        text += &next_steps(&local, node.address(), data_dir, link.as_deref());
        (ready["operator_token_file"], ready["login_link"]) = (json!(path), json!(link));
    }
    print(printer, ready, text);
}

/// The link with which a browser logs in. Browsers do not send what follows `#`, so the code reaches no log.
pub(crate) fn login_link(url: &str, code: &str) -> String {
    format!("{}/#login={code}", url.trim_end_matches('/'))
}

/// The URL of a listener for programs on this machine.
pub(super) fn local_url(scheme: &str, address: SocketAddr) -> String {
    format!("{scheme}://{}", local_address(address))
}

/// 0.0.0.0 and `[::]` stand for all addresses, and a client cannot connect to them on every system.
pub(crate) fn local_address(listener: SocketAddr) -> SocketAddr {
    match listener.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listener.port()).into(),
        _ => listener,
    }
}

/// How the operator logs in, and lets a program in.
fn next_steps(url: &str, listener: SocketAddr, data_dir: &Path, link: Option<&str>) -> String {
    let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let token_path = OperatorFiles::token_path(&data_dir);
    let (variable, path) = if local_address(listener).ip().is_loopback() {
        ("LEVADA_DATA_DIR", &data_dir)
    } else {
        ("LEVADA_TOKEN_FILE", &token_path)
    };
    let mut text = format!("\n\nClients have to log in. The operator token is in {}.", token_path.display());
    text.extend(link.map(|link| {
        format!(
            "\nThis link opens the dashboard once, within an hour, also with another name of this node:\n\n  {link}"
        )
    }));
    text + &format!(
        "

On this machine:

  export LEVADA_URL={} {variable}={}
  levada login-link                   # a new link to the dashboard
  levada token create NAME            # a token for a program
  levada grant NAME produce TOPIC     # what that program may do
",
        shell_word(url),
        shell_word(&path.to_string_lossy()),
    )
}

/// Text that goes to a file or a pipe is usually the log of a service or of a container.
fn may_print_secrets(format: Format) -> bool {
    if format == Format::Text { io::stdout().is_terminal() } else { !is_journal() }
}

/// Whether standard output is systemd's journal (systemd.exec(5)). Children inherit the variable, so the file has to
/// match.
fn is_journal() -> bool {
    let file = io::stdout().as_fd().try_clone_to_owned().and_then(|own| File::from(own).metadata());
    file.is_ok_and(|file| std::env::var("JOURNAL_STREAM") == Ok(format!("{}:{}", file.dev(), file.ino())))
}

fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|char| char.is_alphanumeric() || "/:._-".contains(char));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The broker runs whether or not standard output accepts the line, so another thread waits for that.
fn print(printer: Printer, ready: Value, text: String) {
    let format = printer.format();
    drop(printer);
    tokio::task::spawn_blocking(move || {
        // The lines of the start come first.
        stderr::flush();
        let format = if format == Format::Json { Format::Ndjson } else { format };
        if let Err(error) = Printer::new(format).result(&ready, text) {
            tracing::warn!(%error, "the address of the broker was not printed");
        }
    });
}
