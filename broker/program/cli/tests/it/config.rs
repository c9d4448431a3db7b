//! The options of `levada serve`: from flags, environment variables and the file, in this order.

use std::collections::BTreeSet;
use std::process::Command;

use levada_soak::quick_or_full;
use tempfile::TempDir;
use toml::{Table, Value};

use crate::program::{Server, WATERMARKS, levada, program, run, write_file};

/// All options, each with two values that are not its default.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("data-dir", "/tmp/a", "/tmp/b"),
    ("listen", "127.0.0.1:1", "[::1]:2"),
    ("auth", "off", "on"),
    ("demo", "true", "true"),
    ("demo-pace-ms", "1", "2"),
    ("allowed-hosts", "a.example,b.example", "c.example"),
    ("allowed-origins", "https://a.example,http://b.example:81", "https://c.example"),
    ("webhook-allow", "public,10.0.0.0/8:80", "a.example"),
    ("webhook-reply-allow", "public,10.0.0.0/8:80", "a.example"),
    ("mirror-allow", "public,10.0.0.0/8:80", "a.example"),
    ("max-body-bytes", "1", "2"),
    ("max-module-bytes", "1", "2"),
    ("modules", "false", "false"),
    ("module-memory-bytes", "1", "2"),
    ("modules-memory-bytes", "1", "2"),
    ("module-record-ms-max", "1", "2"),
    ("module-start-ms-max", "1", "2"),
    ("max-connections", "1", "2"),
    ("max-headers", "1", "2"),
    ("max-header-bytes", "1", "2"),
    ("header-timeout-ms", "1", "2"),
    ("body-timeout-ms", "1", "2"),
    ("idle-timeout-ms", "1", "2"),
    ("write-timeout-ms", "1", "2"),
    ("auto-create-topics", "false", "false"),
    ("num-partitions", "2", "3"),
    ("retention-ms", "5", "-1"),
    ("transaction-max-timeout-ms", "100", "3600000"),
    ("producer-id-expiration-ms", "1", "2"),
    ("maintenance-interval-ms", "1", "2"),
    ("memory-bytes", "536870912", "805306368"),
    ("max-processors", "1", "2"),
    ("compaction-memory-bytes", "1048576", "2097152"),
    ("streams-memory-bytes", "1048576", "2097152"),
    ("sql-memory-bytes", "16777216", "33554432"),
    ("linger-ms", "1", "2"),
    ("group-initial-rebalance-delay-ms", "1", "2"),
    ("offsets-retention-ms", "1", "2"),
    ("shutdown-timeout-ms", "1", "2"),
    ("sse-heartbeat-ms", "1", "2"),
    ("ws-ping-interval-ms", "1", "2"),
    ("ws-slow-reader-timeout-ms", "1", "2"),
    ("jwt-algorithms", "ES384,PS256", "RS512"),
    ("jwt-subject-claim", "oid", "uid"),
    ("jwt-groups-claim", "roles", "a.b"),
    ("join", "a.example:1,b.example:2", "c.example:3"),
    ("voters", "5", "5"),
    ("auto-rebalance", "true", "true"),
    ("hold-upgrade", "true", "true"),
    ("node-timeout-ms", "1", "2"),
    ("replica-lag-ms", "1", "2"),
    ("replace-dead-node-ms", "1", "2"),
    ("store-cache-bytes", "8388608", "16777216"),
    ("backup-interval-ms", "60000", "120000"),
    ("backup-keep-ms", "3600000", "7200000"),
    ("log-format", "json", "json"),
    ("log-level", "warn", "levada_http=debug,error"),
];

fn printed(command: &mut Command) -> Table {
    let text = run(command.args(["--print-config"]), b"").ok();
    toml::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn serve() -> Command {
    let mut command = program();
    command.arg("serve").env_remove(WATERMARKS[0]).env_remove(WATERMARKS[1]);
    command
}

/// The value with the type that it has in the file.
fn in_file(defaults: &Table, name: &str, text: &str) -> Value {
    match &defaults[name] {
        Value::Integer(_) => Value::Integer(text.parse().expect("a number")),
        Value::Boolean(_) => Value::Boolean(text.parse().expect("a boolean")),
        Value::Array(_) => Value::Array(text.split(',').map(Value::from).collect()),
        _ => Value::from(text),
    }
}

#[test]
fn every_option_comes_from_flag_environment_and_file_in_this_order() {
    let defaults = printed(&mut serve());
    let names: BTreeSet<_> = defaults.keys().map(String::as_str).collect();
    assert_eq!(names, SETTINGS.iter().map(|(name, ..)| *name).collect(), "every setting has its row");
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    for (index, (name, first, second)) in SETTINGS.iter().enumerate() {
        let flag = format!("--{name}={second}");
        let variable = format!("LEVADA_{}", name.to_ascii_uppercase().replace('-', "_"));
        let first_value = in_file(&defaults, name, first);
        let second_value = in_file(&defaults, name, second);
        assert_ne!(defaults[*name], first_value, "{name} is tried with another value than its default");

        assert_eq!(printed(serve().arg(&flag))[*name], second_value, "{flag}");
        assert_eq!(printed(serve().env(&variable, second))[*name], second_value, "{variable}");
        let settings_in_file: Table = [((*name).to_owned(), first_value.clone())].into_iter().collect();
        write_file(&file, settings_in_file.to_string());
        assert_eq!(printed(serve().arg("--config").arg(&file))[*name], first_value, "{name} in the file");

        // Each check starts the program, so the quick form tries the order with only some options.
        if !index.is_multiple_of(quick_or_full(8, 1)) {
            continue;
        }
        let over_file = printed(serve().env("LEVADA_CONFIG", &file).env(&variable, second));
        assert_eq!(over_file[*name], second_value, "{variable} over the file");
        let over_all = printed(serve().arg("--config").arg(&file).env(&variable, first).arg(&flag));
        assert_eq!(over_all[*name], second_value, "{flag} over {variable}");
    }
}

/// The value with a unit that a test gives to a duration or a size, and its number.
fn with_unit(name: &str) -> Option<(&'static str, i64)> {
    name.split('-').find_map(|word| match word {
        "ms" => Some(("1h30m", 5_400_000)),
        "bytes" => Some(("1.5GiB", 3 << 29)),
        _ => None,
    })
}

#[test]
fn every_duration_and_size_takes_a_unit_as_flag_variable_and_in_the_file() {
    let help = levada(&["serve", "--help"]).ok();
    let names: BTreeSet<_> = help.lines().filter_map(|line| line.trim().strip_prefix("--")?.split_once(" <")).collect();
    let cases: Vec<_> = names.into_iter().filter_map(|(name, _)| Some((name, with_unit(name)?))).collect();
    assert!(cases.iter().any(|(name, _)| *name == "owner-groups-ms"), "options without a default count: {cases:?}");

    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    let mut in_file = Table::new();
    let mut doors = [serve(), serve(), serve()];
    for (name, (text, _)) in &cases {
        doors[0].arg(format!("--{name}={text}"));
        doors[1].env(format!("LEVADA_{}", name.to_ascii_uppercase().replace('-', "_")), text);
        in_file.insert((*name).to_owned(), Value::from(*text));
    }
    write_file(&file, in_file.to_string());
    doors[2].arg("--config").arg(&file);
    for door in &mut doors {
        let config = printed(door);
        for (name, (_, number)) in &cases {
            assert_eq!(config[*name].as_integer(), Some(*number), "{name} in {door:?}");
        }
    }
}

#[test]
fn the_budgets_follow_a_memory_with_a_unit_in_the_file() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    write_file(&file, "memory-bytes = \"512MiB\"\n");
    assert_eq!(printed(serve().arg("--config").arg(&file))["streams-memory-bytes"].as_integer(), Some(128 << 20));
}

#[test]
fn the_budgets_follow_the_memory_unless_they_are_set() {
    let config = printed(serve().args(["--memory-bytes=536870912", "--sql-memory-bytes=1048576"]));
    let budgets = ["streams-memory", "sql-memory", "modules-memory", "compaction-memory", "store-cache"];
    let mebibytes = budgets.map(|name| config[&format!("{name}-bytes")].as_integer().expect("a number") >> 20);
    assert_eq!((mebibytes, config["max-connections"].as_integer()), ([128, 1, 64, 8, 16], Some(4096)));
}

#[test]
fn a_flag_overrides_a_boolean_of_the_file() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    write_file(&file, "demo = true\nauto-create-topics = false\n");
    let config = printed(serve().arg("--config").arg(&file).args(["--demo=false", "--auto-create-topics"]));
    assert_eq!((config["demo"].as_bool(), config["auto-create-topics"].as_bool()), (Some(false), Some(true)));
}

#[test]
fn producing_creates_topics_on_loopback_only_by_default() {
    assert_eq!(auto_creates_topics(&["--listen", "[::1]:0"]), Some(true));
    assert_eq!(auto_creates_topics(&["--listen", "0.0.0.0:0"]), Some(false));
    assert_eq!(auto_creates_topics(&["--listen", "0.0.0.0:0", "--auto-create-topics", "true"]), Some(true));
}

fn auto_creates_topics(flags: &[&str]) -> Option<bool> {
    printed(serve().args(flags))["auto-create-topics"].as_bool()
}

#[test]
fn what_is_printed_can_be_read_back() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    let mut command = serve();
    let flags: Vec<_> = SETTINGS.iter().map(|(name, value, _)| format!("--{name}={value}")).collect();
    let text = run(command.args(flags).arg("--print-config"), b"").ok();
    write_file(&file, &text);
    assert_eq!(run(serve().arg("--print-config").arg("--config").arg(&file), b"").ok(), text);
}

#[test]
fn the_help_has_the_right_defaults() {
    let help = levada(&["serve", "--help"]).ok();
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let defaults = printed(&mut serve());
    let mut with_units = serve();
    for (name, value) in defaults.clone() {
        let expected = match value {
            Value::Array(_) => continue,
            Value::Boolean(_) if name == "demo" => continue,
            Value::Boolean(value) if matches!(&*name, "modules" | "auto-rebalance" | "hold-upgrade") => {
                value.to_string()
            }
            Value::Boolean(_) => "true on loopback, else false".to_owned(),
            Value::Integer(_) if name == "max-connections" => "as many as memory and open files allow".to_owned(),
            Value::Integer(_) if name == "streams-memory-bytes" => "a quarter of the node's memory".to_owned(),
            Value::Integer(_) if name == "sql-memory-bytes" => "an eighth of the node's memory".to_owned(),
            Value::Integer(_) if name == "memory-bytes" => {
                "the memory of the machine, or the limit of the container".to_owned()
            }
            Value::Integer(_) if name == "modules-memory-bytes" => {
                "an eighth of the node's memory, at most 1 GiB".to_owned()
            }
            Value::Integer(_) if name == "compaction-memory-bytes" => {
                "1/64 of the node's memory, at most 64 MiB".to_owned()
            }
            Value::Integer(_) if name == "store-cache-bytes" => "1/32 of the node's memory, at most 256 MiB".to_owned(),
            Value::String(text) => text,
            other => other.to_string(),
        };
        // Other entries may mention the flag, but without a placeholder for its value.
        let entry = ["<", "[<"].into_iter().find_map(|bracket| help.split_once(&format!("--{name} {bracket}")));
        let (_, entry) = entry.unwrap_or_else(|| panic!("--{name} is in the help"));
        let default = entry.split("[default: ").nth(1).and_then(|rest| rest.split(']').next());
        if with_unit(&name).is_some() && !expected.contains(' ') {
            with_units.arg(format!("--{name}={}", default.expect("it has a default")));
        } else {
            assert_eq!(default, Some(expected.as_str()), "--{name}");
        }
    }
    assert_eq!(printed(&mut with_units), defaults, "the help writes durations and sizes with units");
}

#[test]
fn a_file_is_read_as_windows_writes_it() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    let text = "\u{feff}linger-ms = 7\r\nrack = \"Zürich\"\r\n";
    for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        write_file(&file, bytes);
        let config = printed(serve().arg("--config").arg(&file));
        assert_eq!((config["linger-ms"].as_integer(), config["rack"].as_str()), (Some(7), Some("Zürich")));
    }
}

#[test]
fn an_error_in_a_file_has_its_name_and_line() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    for (text, hint) in [
        (
            "linger-ms = 1\nmax-body-byte = 5\n",
            "line 2, column 1: unknown field `max-body-byte`; did you mean `max-body-bytes`?",
        ),
        ("colour = 5\n", "unknown field `colour`; `levada serve --help` lists the options"),
        ("\nlinger-ms = \"5MiB\"\n", "line 2"),
        ("linger-ms = -5\n", "expected a number of milliseconds"),
        ("max-body-bytes = 1.5\n", "expected a whole number of bytes"),
        ("listen = \"nowhere\"\n", "expected an IP address and a port"),
        ("log-format = \"xml\"\n", "unknown value `xml`"),
        ("linger-ms = \n", "line 1"),
        ("store-url = “file:///store”\n", "line 1, column 13: TOML has no curly quotes"),
    ] {
        write_file(&file, text);
        let error = run(serve().arg("--print-config").arg("--config").arg(&file), b"").failed(2);
        assert!(error.contains(hint) && error.contains("levada.toml"), "{text}: {error}");
    }
    let error = run(serve().args(["--print-config", "--config", "/nowhere/levada.toml"]), b"").failed(2);
    assert!(error.contains("/nowhere/levada.toml: cannot read the configuration"), "{error}");
}

#[test]
fn an_error_about_a_file_has_no_password() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    for text in [
        r#"mirror-allow = ["postgresql://u:hunter2@127.0.0.1:5432/x"]"#,
        r#"mirror-allow = ["postgresql://127.0.0.1/x?password=hunter2"]"#,
        r#"mirror-allow = "postgresql://u:hunter2@127.0.0.1:5432/x""#,
    ] {
        write_file(&file, text);
        let flags = ["--listen=127.0.0.1:0", "--config=levada.toml", "--data-dir=data"];
        let error = run(serve().current_dir(dir.path()).args(flags), b"").failed(2);
        assert!(error.contains("expected") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_data_directory_that_begins_with_a_tilde_must_exist() {
    let dir = TempDir::new().expect("a temporary directory");
    let flags = ["--print-config", "--data-dir=~/x"];
    assert!(run(serve().current_dir(dir.path()).args(flags), b"").failed(2).contains("write the full path"));
    std::fs::create_dir_all(dir.path().join("~/x")).expect("a directory");
    assert_eq!(printed(serve().current_dir(dir.path()).arg(flags[1]))["data-dir"].as_str(), Some("~/x"));
}

#[test]
fn wrong_values_are_usage_errors() {
    for (flags, hint) in [
        (["--listen", "localhost"], "--listen"),
        (["--linger-ms", "soon"], "--linger-ms"),
        (["--log-level", "loud=very"], "log-level"),
        (["--allowed-origins", "example.com"], "allowed-origins"),
        (["--webhook-allow", "public,https://a.example"], "//a.example\" for --webhook-allow: expected"),
        (["--mirror-allow", "a.example:0"], "for --mirror-allow: expected"),
        (["--webhook-reply-allow", "a.example:0"], "for --webhook-reply-allow: expected"),
        (["--join", "http://127.0.0.1:8081"], "--join: expected the host and port"),
        (["--advertise", "0.0.0.0:8081"], "--advertise: expected the host and port"),
        (["--voters", "4"], "--voters: expected 3 or 5"),
        (["--rack", ""], "--rack"),
        (["--catch-up-bytes-per-second", "0"], "--catch-up-bytes-per-second"),
        (["--node-timeout-ms", "1"], "--node-timeout-ms"),
        (["--cluster-secret-file", "/dev/null"], "expected 16 bytes or more"),
        (["--cluster-secret-file", "/nowhere"], "--cluster-secret-file"),
        (["--admin-token-file", "/dev/null"], "--admin-token-file: expected a token"),
        (["--admin-group", ""], "--admin-group"),
        (["--admin-group=ops", "--auth=off"], "--admin-group requires authentication"),
        (["--admin-group=ops", "--join=127.0.0.1:8081"], "give all nodes --join-secret-file"),
        (["--max-connections", "0"], "--max-connections"),
        (["--memory-bytes", "512"], "--memory-bytes"),
        (["--max-processors", "0"], "--max-processors"),
        (["--module-memory-bytes", "1"], "--module-memory-bytes"),
        (["--module-start-ms-max", "9"], "--module-start-ms-max"),
        (["--store-url", "/mnt/levada"], "file:///"),
        (["--store-region", "eu-central-1"], "--store-region is only for S3"),
        (["--store-cache-bytes", "1"], "--store-cache-bytes"),
        (["--backup-interval-ms", "0"], "--backup-interval-ms"),
        (["--backup-keep-ms", "0"], "--backup-keep-ms"),
    ] {
        let dir = TempDir::new().expect("a temporary directory");
        let flags = flags.into_iter().chain(["--data-dir", dir.path().to_str().expect("it is text")]);
        let free_port = if hint == "--listen" { None } else { Some("--listen=127.0.0.1:0") };
        let error = run(serve().args(flags).args(free_port), b"").failed(2);
        assert!(error.contains(hint), "{error}");
    }
}

/// The settings that take any text.
const FREE_TEXTS: [&str; 3] = ["data-dir", "jwt-groups-claim", "rack"];

#[test]
fn a_mistyped_value_of_each_setting_is_rejected_in_words_as_flag_variable_and_in_the_file() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    let wrong = "1 XB";
    let defaults = printed(&mut serve());
    let without_default = ["kafka-listen", "kafka-advertise", "public-url", "tls", "advertise", "store-credentials"];
    for name in defaults.keys().map(String::as_str).chain(without_default).filter(|name| !FREE_TEXTS.contains(name)) {
        write_file(&file, format!("{name} = \"{wrong}\""));
        let mut doors = [serve(), serve(), serve()];
        if name != "listen" {
            doors.iter_mut().for_each(|door| _ = door.arg("--listen=127.0.0.1:0"));
        }
        doors[0].arg(format!("--{name}={wrong}"));
        doors[1].env(format!("LEVADA_{}", name.to_ascii_uppercase().replace('-', "_")), wrong);
        doors[2].arg("--config").arg(&file);
        for door in &mut doors {
            let error = run(door.current_dir(dir.path()), b"").failed(2);
            let has_rusts_words =
                ["digit", "u64", "u32", "usize", "variant", "socket"].map(|word| error.contains(word));
            assert!(error.contains(name) && !has_rusts_words.contains(&true), "{name}: {error}");
        }
    }
    let error = run(serve().args(["--print-config", "--linger-ms", &u64::MAX.to_string()]), b"").failed(2);
    assert!(error.contains("--linger-ms: the number is too large"), "{error}");
}

#[test]
fn a_mistyped_variable_is_rejected_and_those_of_others_are_not() {
    for (wrong, meant) in [("LEVADA_AUHT", "LEVADA_AUTH"), ("LEVADA_LOGLEVEL", "LEVADA_LOG_LEVEL")] {
        let error = run(serve().arg("--print-config").env(wrong, "on"), b"").failed(2);
        assert!(error.contains(wrong) && error.contains(meant), "{error}");
    }
    let others = [
        "PORT",
        "SERVICE_HOST",
        "TLS_PORT",
        "STORE_DIR",
        "CLUSTER_SECRET",
        "DATA_DIR2",
        "TOKEN",
        "TOKEN_FILE",
        "URL",
        "CLIENT_KEY",
    ];
    printed(serve().envs(others.map(|name| (format!("LEVADA_{name}"), "1"))));
}

#[test]
fn options_have_an_effect() {
    // Some examples. The tests of the server show the effect of each option.
    let server = Server::new(&["--max-body-bytes=1000", "--auto-create-topics=false", "--linger-ms=1"]);
    let error = server.pipe(&["produce", "t"], "1\n").failed(1);
    assert!(error.contains("topic-not-found"), "{error}");
    server.levada(&["topic", "create", "t"]).ok();
    let error = server.pipe(&["produce", "t"], format!("\"{}\"\n", "x".repeat(2000))).failed(1);
    assert!(error.contains("--max-body-bytes"), "{error}");
}
