//! `levada apply` as a user runs it: without flags first, and then with the flags that the plan names. The model judges
//! each refusal.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::project::{CUSTOMERS, LARGE, PAID, Project, REPORTS};
use super::shop::Shop;
use super::site::{list, text};
use crate::program::{Printed, write_file};

/// Returns whether the broker has taken the files. If not, the model stays as it is.
pub(super) fn apply(shop: &mut Shop, project: Project) -> bool {
    let folder = shop.site.path("project");
    fs::create_dir_all(&folder).expect("a folder");
    for (name, content) in project.files(&shop.site.endpoint.address) {
        write_file(&folder.join(name), content);
    }
    let mut printed = run(shop, &[]);
    let plan = plan_of(&printed);
    let mut flags = BTreeSet::new();
    let mut confirmed = BTreeSet::new();
    for change in &plan {
        if !list(&change["repeats"]).is_empty() {
            flags.insert("--yes".to_owned());
        }
        if !list(&change["losses"]).is_empty() {
            flags.insert(format!("--accept-loss={}", text(&change["name"])));
            confirmed.insert(text(&change["name"]));
        }
        judge_confirmations(shop, &project, change);
    }
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    shop.note(&format!("apply {}: {}", flags.join(" "), steps(&plan).join(", ")));
    if !flags.is_empty() {
        let is_refused = printed.code != Some(0);
        printed = run(shop, &flags);
        if !is_refused || steps(&plan_of(&printed)) != steps(&plan) {
            shop.violate("apply has changed something without the confirmations that its plan names");
        }
    }
    if printed.code != Some(0) {
        if !project.has_broken_function {
            shop.violate(&format!("apply fails without a reason: {}", printed.err.trim()));
        }
        return false;
    }
    follow_plan(shop, project, &plan, &confirmed);
    true
}

fn run(shop: &Shop, flags: &[&str]) -> Printed {
    let folder = shop.site.path("project").display().to_string();
    shop.site.levada(&[&["apply", &folder, "--output=json", "--prune", REPORTS], flags].concat())
}

/// The changes. There are none if the command has failed before its plan.
fn plan_of(printed: &Printed) -> Vec<Value> {
    serde_json::from_str(&printed.out).unwrap_or_default()
}

fn steps(plan: &[Value]) -> Vec<String> {
    let changes = plan.iter().filter(|change| change["action"] != "keep");
    changes.map(|change| ["action", "kind", "name"].map(|member| text(&change[member])).join(" ")).collect()
}

/// A step that loses and repeats nothing needs no confirmation.
fn judge_confirmations(shop: &mut Shop, project: &Project, change: &Value) {
    let name = text(&change["name"]);
    let model = &shop.model;
    let outdated = model.outdated(project);
    let is_rebuilt = outdated.contains(name.as_str()) || model.flaw(&name).is_some();
    // With more partitions, only a table can lose: a consumer's copy gets the rows of a key in any order.
    let loses_order = match project.partitions.cmp(&model.project.partitions) {
        Ordering::Less => change["kind"] == "topic",
        Ordering::Equal => false,
        Ordering::Greater => name == CUSTOMERS,
    };
    let may_lose = change["action"] == "delete" || loses_order || (is_rebuilt && model.loss(&name).is_some());
    if !may_lose && !list(&change["losses"]).is_empty() {
        shop.violate(&format!("{name} loses nothing, but apply needs --accept-loss: {}", change["losses"]));
    }
    if !is_rebuilt && !list(&change["repeats"]).is_empty() {
        shop.violate(&format!("{name} stays as it is, but apply needs --yes: {}", change["repeats"]));
    }
}

/// Gives the model and the consumers what the user has confirmed.
fn follow_plan(shop: &mut Shop, project: Project, plan: &[Value], confirmed: &BTreeSet<String>) {
    let planned = plan.iter().filter(|change| change["action"] == "rebuild");
    let planned: Vec<_> = planned.map(|change| text(&change["name"])).collect();
    let mut rebuilt = shop.model.outdated(&project);
    rebuilt.extend(
        project.results().iter().map(|result| result.name).filter(|name| planned.iter().any(|own| own == name)),
    );
    let is_processor_changed = project.least_large != shop.model.project.least_large;
    shop.model.deploy(project, &rebuilt, confirmed);
    if is_processor_changed && !planned.iter().any(|name| name == LARGE) {
        shop.model.set_flaw(LARGE, "its sink has the rows of two documents");
    }
    if rebuilt.contains(PAID) {
        let repeats: Vec<_> = plan.iter().flat_map(|change| list(&change["repeats"])).map(text).collect();
        shop.consumers.begin_again(&repeats.join("\n"));
    }
}
