//! URLs as people paste them.

use crate::DatabaseUrl;

fn url(text: &str) -> DatabaseUrl {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn a_url_is_shown_in_one_form_without_its_password() {
    for (text, shown, password) in [
        ("postgres://app@DB.example.com", "postgres://app@db.example.com:5432/app", None),
        (" postgresql://a%40b:p%2F%25@[0::1]:6/my%20db\n", "postgres://a%40b@[::1]:6/my%20db", Some("p/%")),
        ("postgresql+psycopg://u:p@ss:w?r#d@h/d", "postgres://u@h:5432/d", Some("p@ss:w?r#d")),
        ("postgres:///d?host=h&port=7&user=me@azure&password=a+b", "postgres://me%40azure@h:7/d", Some("a+b")),
        ("postgres://u:@h:/d?ssl=true&schema=public&", "postgres://u@h:5432/d?sslmode=require", None),
        ("postgres://u@h/d?sslrootcert=system", "postgres://u@h:5432/d?sslmode=verify-full", None),
        (
            "postgres://u:p@h/d?options=endpoint%3Dx&channel_binding=require&sslmode=require&connect_timeout=900",
            "postgres://u@h:5432/d?sslmode=require&channel_binding=require&options=endpoint%3Dx&connect_timeout=60",
            Some("p"),
        ),
    ] {
        let parsed = url(text);
        assert_eq!((parsed.to_string(), format!("{parsed:?}")), (shown.to_owned(), shown.to_owned()));
        assert_eq!(parsed.password(), password);
        assert_eq!(url(shown), parsed.with_password(None));
    }
}

#[test]
fn an_invalid_url_gets_its_cause_and_never_its_password() {
    for (text, cause) in [
        ("host=h password=hunter", "expected postgres://"),
        ("mysql://u:hunter@h/d", "expected postgres://"),
        ("postgres://u:12/hunter@h/d", "write / as %2F"),
        ("postgres://u:12/x?hunter=1@h/d", "write / as %2F"),
        ("postgres://u:hunter/d", "expected a port"),
        ("postgres://u:hunter%zz@h/d", "a % does not begin"),
        ("postgres://u:hunter%00@h/d", "a % does not begin"),
        ("postgres://u@h/d?password=a&hunter=b", "& as %26"),
        ("postgres://h/d?password=hunter", "needs a user"),
        ("postgres://u:hunter@::1/d", "expected a port"),
        ("postgres://u:hunter@a:1,b:2/d", "several hosts"),
        ("postgres://u:hunter@%2Frun%2Fpostgresql/d", "Unix sockets"),
        ("postgres://u:hunter@h/d?sslmod=verify-full", "the parameter sslmod is not supported"),
        ("postgres://u:hunter@h/d?hostaddr=127.0.1.1", "the parameter hostaddr is not supported"),
        ("postgres://u@h/d?sslmode=hunter", "verify-ca, verify-full for sslmode"),
        ("postgres://u:hunter@h/d?sslrootcert=ca.pem", "the mirror's ca"),
        ("postgres://u:hunter@h/d?passfile=x", "passfile needs a file"),
        ("postgres://u:hunter@h/d?sslmode=disable&channel_binding=require", "needs TLS"),
    ] {
        let error = text.parse::<DatabaseUrl>().expect_err(text).to_string();
        assert!(error.contains(cause) && !error.contains("hunter"), "{text}: {error}");
    }
}

#[test]
fn a_password_is_kept_only_for_the_same_server_and_protection() {
    let earlier = url("postgres://u@h/d?sslmode=require");
    assert!(url("postgres://u@H:5432/other?sslmode=verify-full").may_keep_password_of(&earlier));
    for other in ["u@g/d?", "u@h:1/d?", "v@h/d?", "u@h/d?options=x&", "u@h/d?channel_binding=disable&"] {
        assert!(!url(&format!("postgres://{other}sslmode=require")).may_keep_password_of(&earlier), "{other}");
    }
    assert!(!url("postgres://u@h/d").may_keep_password_of(&earlier));
}
