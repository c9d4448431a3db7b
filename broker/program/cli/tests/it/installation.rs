//! What an installation needs of the program: its man pages, its allocator, and a notice if it is the wrong build. Not here: the
//! package, which `.ci/package` installs.

use std::fs::{self, File};

use tempfile::TempDir;

use crate::program::{Running, Server, program, run, write_file};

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
    for option in ["opt.oversize_threshold: 1048576", "opt.background_thread: true"] {
        assert!(options.contains(option), "{options}");
    }
}

#[test]
fn only_a_debug_build_says_in_one_line_that_it_is_not_built_for_speed() {
    for format in ["--log-format=text", "--log-format=json"] {
        let dir = TempDir::new().expect("a temporary directory");
        let (log, data, mut command) = (dir.path().join("log.txt"), dir.path().join("data"), program());
        command.args(["serve", "--output=json", "--listen=127.0.0.1:0", format, "--data-dir"]).arg(&data);
        command.stderr(File::create_new(&log).expect("a log"));
        assert!(Server::when_ready(Running::start(&mut command), &data).terminate().0.success());
        let log = fs::read_to_string(log).expect("the log");
        let notices: Vec<_> = log.lines().filter(|line| line.contains("not built for speed")).collect();
        assert_eq!(notices.len(), usize::from(cfg!(debug_assertions)), "{log}");
        assert!(notices.iter().all(|line| line.contains("cargo run --release")), "{log}");
    }
}
