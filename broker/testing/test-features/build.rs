//! Warns of an optimised build with the features of the tests. Cargo cannot select features by the profile.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("PROFILE").is_ok_and(|name| name == "release") {
        println!(
            "cargo::warning=this build has the hooks of tests; to deploy or measure the program, add `--package levada-cli`"
        );
    }
}
