//! The parts of a Markdown page that the tests of `pages` check. Blocks of code are in none of them.

use std::collections::BTreeSet;

/// What begins the target of a link or an image, and what ends it.
const TARGETS: [(&str, char); 4] = [("](", ')'), (" href=\"", '"'), (" src=\"", '"'), (" srcset=\"", '"')];

/// The paragraphs, list items and table rows of a page.
pub(super) fn items(page: &str) -> Vec<String> {
    let mut items = vec![String::new()];
    for line in lines(page) {
        let first = line.split_whitespace().next().unwrap_or_default();
        let is_numbered = first.strip_suffix('.').is_some_and(|number| number.parse::<u32>().is_ok());
        if matches!(first, "" | "-" | "|") || is_numbered {
            items.push(String::new());
        }
        let item = items.last_mut().expect("it has the first one");
        item.push_str(line);
        item.push('\n');
    }
    items
}

/// The texts between backticks.
pub(super) fn code_spans(item: &str) -> impl Iterator<Item = &str> {
    item.split('`').skip(1).step_by(2)
}

/// The targets of the links and images of a page, without those on other sites.
pub(super) fn links(page: &str) -> Vec<String> {
    let mut links = Vec::new();
    for item in items(page) {
        let text: String = item.split('`').step_by(2).collect();
        for (begin, end) in TARGETS {
            let targets = text.split(begin).skip(1).filter_map(|rest| rest.split(end).next());
            links.extend(targets.filter(|target| !target.contains("://")).map(str::to_owned));
        }
    }
    links
}

/// The anchors that code hosts give to the headings of a page. A repeated one gets a number.
pub(super) fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in lines(page).filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')) {
        let mut name = heading.trim().to_lowercase().replace(' ', "-");
        name.retain(|char| char.is_alphanumeric() || matches!(char, '-' | '_'));
        let mut anchor = name.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

fn lines(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

#[test]
fn headings_get_the_anchors_of_code_hosts() {
    let page = "# Kafka's `max.bytes`: a-b_c\n```sh\n# a comment\n```\n## Errors\n#hash\n### Errors\n";
    let found: Vec<_> = anchors(page).into_iter().collect();
    assert_eq!(found, ["errors", "errors-1", "kafkas-maxbytes-a-b_c"]);
}

#[test]
fn code_has_no_links() {
    let page = "[`a`](a.md#b) and `x[0](y)`\n```js\nx[0](y)\n```\n<source srcset=\"c.webp\">";
    assert_eq!(links(page), ["a.md#b", "c.webp"]);
}
