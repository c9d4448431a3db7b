//! Error messages, hints and exit codes, and the completion scripts.

use crate::program::{ReservedPort, Server, levada, program, run};

#[test]
fn without_a_broker_every_command_has_a_hint() {
    let port = ReservedPort::new();
    let url = format!("http://{}", port.address());
    for args in [
        &["topic", "list"][..],
        &["consume", "t"],
        &["consume", "t", "--follow"],
        &["consume", "t", "--partition", "0"],
        &["consume", "t", "--group", "g"],
        &["group", "list"],
        &["group", "reset", "g", "--topic", "t", "--to", "earliest"],
        &["dlq", "list"],
        &["dlq", "redrive", "t"],
        &["bench", "consume"],
    ] {
        let error = levada(&[args, &["--url", &url]].concat()).failed(1);
        assert!(error.contains(&format!("cannot connect to {url}: ")), "{args:?}: {error}");
        assert!(error.contains("`levada serve`") && error.contains("--url"), "{error}");
    }
}

#[test]
fn a_flag_overrides_the_address_of_the_environment() {
    let port = ReservedPort::new();
    let url = format!("http://{}", port.address());
    let error = run(program().args(["topic", "list"]).env("LEVADA_URL", &url), b"").failed(1);
    assert!(error.contains(&url), "{error}");
    let server = Server::new(&[]);
    run(server.command(&["topic", "list"]).env("LEVADA_URL", &url), b"").ok();
}

#[test]
fn an_unknown_topic_is_an_error_with_a_hint() {
    let server = Server::new(&["--auto-create-topics=false"]);
    for args in [&["consume", "nope"][..], &["consume", "nope", "--follow"], &["topic", "describe", "nope"]] {
        let error = server.levada(args).failed(1);
        assert!(error.contains("nope") && error.contains("topic-not-found"), "{error}");
        assert!(error.contains("levada topic list"), "{error}");
    }
    let printed = server.pipe(&["produce", "nope"], "1\n2\n3\n");
    assert!(printed.out.starts_with("0 stored ("), "{printed:?}");
    let error = printed.failed(1);
    assert!(error.contains("error: line 1: ") && error.contains("topic-not-found"), "{error}");
    assert!(error.contains("levada topic list"), "{error}");
}

#[test]
fn an_invalid_address_is_rejected_with_the_right_form() {
    for url in ["127.0.0.1:8080", "ftp://127.0.0.1"] {
        let error = levada(&["topic", "list", "--url", url]).failed(1);
        assert!(error.contains(url) && error.contains("http:// or https://"), "{error}");
    }
}

#[test]
fn a_wrong_command_line_ends_with_code_2() {
    for args in [&["nonsense"][..], &[], &["topic"], &["consume"], &["consume", "t", "--output", "xml"]] {
        levada(args).failed(2);
    }
}

#[test]
fn completions_of_every_shell_have_the_commands_and_options() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = levada(&["completions", shell]).ok();
        for word in
            ["levada", "produce", "max-body-bytes", "truncate", "redrive", "instance-id", "transaction", "keep-state"]
        {
            assert!(script.contains(word), "{shell}: {word}");
        }
    }
    levada(&["completions", "cmd"]).failed(2);
}
