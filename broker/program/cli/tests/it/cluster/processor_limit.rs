//! The limit of processors is that of the node which gets the request, and all nodes follow its decision.

use super::nodes::Nodes;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_different_limits_have_the_same_processors() {
    let mut nodes = Nodes::patient();
    nodes.flags = (1..=3).map(|node| (node, format!("--max-processors={node}"))).collect();
    let nodes = nodes.with_three().await;
    nodes.at(1).server.levada(&["sql", "CREATE STREAM t (n INT)"]).ok();
    for node in 1..=3 {
        let server = &nodes.at(node).server;
        server.levada(&["sql", &format!("CREATE STREAM copy{node} AS SELECT * FROM t")]).ok();
        let refused = server.levada(&["sql", "CREATE STREAM further AS SELECT * FROM t"]).failed(1);
        assert!(refused.contains(&format!("{node} processors already")), "{refused}");
    }
    assert!(nodes.at(1).server.levada(&["sql", "SHOW QUERIES"]).ok().contains("copy3"));
}
