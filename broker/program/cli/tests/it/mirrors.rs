//! `levada mirror` and `[mirrors]` without a database. Not here: all that needs one (`.ci/postgres`).

use tempfile::TempDir;

use crate::program::{ReservedPort, Server, levada, run, write_file};

#[test]
fn each_mistake_names_its_cause_and_none_repeats_the_password() {
    let closed = ReservedPort::new();
    let address = closed.address().to_string();
    let server = Server::new(&["--mirror-allow", &address]);
    let url = format!("postgres://app:hunter2@{address}/shop");
    let folder = TempDir::new().expect("a temporary directory");
    write_file(&folder.path().join(".env"), format!("\u{feff}PORT=80\r\nexport DB='{url}'\r\n"));
    write_file(&folder.path().join("project.toml"), format!("[mirrors.shop]\nurl = '{url}'"));
    for (line, code, cause) in [
        ("mirror set shop", 2, "needs a URL"),
        ("mirror set URL", 2, "the name of the mirror first"),
        ("mirror set URL shop", 2, "the name of the mirror first"),
        ("mirror URL", 2, "unrecognized subcommand"),
        ("mirror show shop URL", 2, "unexpected argument"),
        ("mirror set shop host=db password=hunter2", 2, "unexpected argument"),
        ("mirror set shop env:DB --prefix=URL", 2, "the URL belongs after the name"),
        ("mirror set shop env:DB --ca URL", 2, "the URL belongs after the name"),
        ("mirror set shop hunter2", 2, "expected postgres://"),
        ("mirror set shop env:UNSET", 2, "the variable UNSET"),
        ("mirror set shop @missing", 2, "cannot use missing"),
        ("mirror set shop URL?sslmod=require", 1, "(invalid-field)"),
        ("mirror set shop env:DB", 1, &address),
        ("mirror set shop env:URL", 1, &address),
        ("mirror set shop @.env", 1, &address),
        ("mirror copy shop", 1, "`levada mirror list`"),
        ("apply .", 1, "project.toml:2:1: mirrors.shop.url: a password does not belong"),
    ] {
        let line = line.replace("URL", &url);
        let mut command = server.command(&line.split(' ').collect::<Vec<_>>());
        let error = run(command.current_dir(folder.path()).env("DB", &url), b"").failed(code);
        assert!(error.contains(cause) && !error.contains("hunter2"), "{line}: {error}");
    }
    let error = levada(&["mirror", "set", "shop", "--url", &format!("{url}?password=hunter2")]).err;
    assert!(error.contains("invalid address") && !error.contains("hunter2"), "{error}");
    assert_eq!(server.levada(&["mirror", "list", "--output", "json"]).ok(), "[]\n");
}
