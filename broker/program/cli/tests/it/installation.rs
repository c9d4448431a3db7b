//! What an installation needs of the program: its man pages, its allocator, its version, and a notice if it is the
//! wrong build.
//! Not here: the package, which `.ci/package` installs.

use std::fs::{self, File};

use levada_model::FEATURE_LEVEL;
use tempfile::TempDir;

use crate::program::{Running, Server, http_client, levada, program, run, write_file};

#[test]
fn each_visible_command_has_a_man_page_with_its_options() {
    let dir = TempDir::new().expect("a temporary directory");
    let pages = dir.path().join("man/man1");
    run(program().arg("man").arg(&pages), b"").ok();
    for (page, words) in [
        ("levada.1", r"levada\-serve(1)"),
        ("levada-serve.1", "LEVADA_MAX_BODY_BYTES"),
        ("levada-topic-create.1", r"\-\-partitions"),
    ] {
        let text = fs::read_to_string(pages.join(page)).expect(page);
        assert!(text.contains(words), "{text}");
    }
    assert!(!pages.join("levada-compile-module.1").exists());

    let file = dir.path().join("file");
    write_file(&file, "");
    let error = run(program().arg("man").arg(&file), b"").failed(1);
    assert!(error.contains(&format!("cannot write the man pages to {}", file.display())), "{error}");
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn the_options_of_the_allocator_reach_jemalloc() {
    let options = run(program().arg("--version").env("MALLOC_CONF", "stats_print:true"), b"").err;
    for option in
        ["opt.oversize_threshold: 1048576", "opt.tcache_gc_incr_bytes: 4194304", "opt.background_thread: true"]
    {
        assert!(options.contains(option), "{options}");
    }
}

#[tokio::test]
async fn the_version_the_cluster_and_the_metrics_show_the_same_commit_and_level() {
    // A build without git has no commit. `.ci/run` checks that a build with git has one.
    let built = option_env!("BUILD_COMMIT");
    let commit = built.unwrap_or("unknown");
    let version = env!("CARGO_PKG_VERSION");
    let printed = levada(&["--version"]).ok();
    assert_eq!(printed, format!("levada {version} (commit {commit}, feature level {FEATURE_LEVEL})\n"));

    let server = Server::new(&[]);
    let cluster = server.levada(&["cluster", "describe", "--output=json"]).json();
    assert_eq!(cluster["commit"].as_str(), built);
    assert_eq!(cluster["feature_level"], FEATURE_LEVEL);
    assert_eq!(cluster["nodes"][0]["feature_level"], FEATURE_LEVEL);
    let text = server.levada(&["cluster", "describe"]).ok();
    assert_eq!(text.contains(&format!(", commit {commit})")), built.is_some(), "{text}");
    assert!(text.contains(&format!("\nfeature level {FEATURE_LEVEL}: no node can return")), "{text}");

    let response = http_client().get(format!("{}/metrics", server.url)).send().await.expect("a response");
    let metrics = response.text().await.expect("a page");
    for line in [
        format!(r#"levada_build_info{{version="{version}",commit="{commit}",feature_level="{FEATURE_LEVEL}"}} 1"#),
        format!("levada_cluster_feature_level {FEATURE_LEVEL}"),
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}: {metrics}");
    }
}

#[test]
fn only_a_debug_build_says_in_one_line_that_it_is_not_built_for_speed() {
    for format in ["--log-format=text", "--log-format=json"] {
        let dir = TempDir::new().expect("a temporary directory");
        let log = dir.path().join("log.txt");
        let data = dir.path().join("data");
        let mut command = program();
        command.args(["serve", "--output=json", "--listen=127.0.0.1:0", format, "--data-dir"]).arg(&data);
        command.stderr(File::create_new(&log).expect("a log"));
        assert!(Server::when_ready(Running::start(&mut command), &data).terminate().0.success());
        let log = fs::read_to_string(log).expect("the log");
        let notices: Vec<_> = log.lines().filter(|line| line.contains("not built for speed")).collect();
        assert_eq!(notices.len(), usize::from(cfg!(debug_assertions)), "{log}");
        assert!(notices.iter().all(|line| line.contains("cargo run --release")), "{log}");
    }
}
