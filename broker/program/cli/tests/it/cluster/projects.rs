//! `levada apply` at each node of a cluster.

use super::nodes::Nodes;
use crate::program::write_file;
use crate::projects::{PIPELINE, SALES};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_continues_the_project_of_another() {
    let nodes = Nodes::patient().with_three().await;
    let folder = nodes.path("project");
    std::fs::create_dir(&folder).expect("a folder");
    let apply = format!("apply {}", folder.display());
    write_file(&folder.join("a.sql"), PIPELINE);
    write_file(&folder.join("project.toml"), "[topics.sales]\npartitions = 3\n[queues.q]\ntopic = 'paid'");
    write_file(&nodes.path("rows"), format!("{SALES}; SELECT * FROM sums ORDER BY shop"));
    let add_rows = format!("sql --output=csv --wait-ms=60000 --file {}", nodes.path("rows").display());
    nodes.levada(1, &apply).ok();
    assert_eq!(nodes.levada(2, &add_rows).ok().lines().collect::<Vec<_>>(), ["shop,total", "a,10", "b,30"]);

    write_file(&folder.join("a.sql"), PIPELINE.replace("'declined'", "'test'"));
    let plan = nodes.levada(2, &format!("{apply} --yes")).ok();
    assert!(plan.contains("(queue q)"), "{plan}");
    nodes.levada(3, &format!("{apply} --check")).ok();
    assert_eq!(nodes.levada(1, &add_rows).ok().lines().collect::<Vec<_>>(), ["shop,total", "a,20"]);
}
