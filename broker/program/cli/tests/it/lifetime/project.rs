//! The shop's files for `levada apply`, and what events can edit in them. Not here: the run of `apply` (`deployment`).
//!
//! Each stream has sales, with the columns `item`, `id`, `n` and `status`. The streams differ in how they age.

use levada_soak::quick_or_full;

use super::database;
use super::model::Sale;

/// A stream that keeps its records for ever, mostly in the tier.
pub(super) const ORDERS: &str = "shop_orders";
/// A stream on a compacted topic.
pub(super) const RETURNS: &str = "shop_returns";
/// A stream with the default retention.
pub(super) const VISITS: &str = "shop_visits";
/// A table on the topic of [`VISITS`].
pub(super) const LAST_VISITS: &str = "shop_last_visits";
/// The table in which [`PRICED`] looks up each order.
pub(super) const PRICES: &str = "shop_prices";
/// A table whose writers have different partitioners.
pub(super) const CUSTOMERS: &str = "shop_customers";
/// A stored aggregate of [`CUSTOMERS`].
pub(super) const LEVELS: &str = "shop_levels";

/// The stored stream that the groups, the queue, the webhook and the Iceberg table read.
pub(super) const PAID: &str = "shop_paid";
pub(super) const SUMS: &str = "shop_sums";
pub(super) const PRICED: &str = "shop_priced";
/// A processor with a script, and its sink.
pub(super) const LARGE: &str = "shop_large";
pub(super) const LARGE_SUMS: &str = "shop_large_sums";
pub(super) const RETURN_SUMS: &str = "shop_return_sums";
pub(super) const SEEN: &str = "shop_seen";
/// The start of the names of the results that an event removes and adds.
pub(super) const REPORTS: &str = "shop_report_";
pub(super) const PAID_REPORT: &str = "shop_report_paid";
pub(super) const SEEN_REPORT: &str = "shop_report_seen";
/// The other team's aggregate of [`ORDERS`]. It is in no file.
pub(super) const ADS_SUMS: &str = "ads_sums";
pub(super) const ADS_QUERY: &str =
    "CREATE TABLE ads_sums WITH (ON_ERROR='pause') AS SELECT item, SUM(n) AS n FROM shop_orders GROUP BY item";

/// A materialized view of a stream that is rebuilt.
pub(super) const PAID_VIEW: &str = "shop_paid_view";
/// A materialized view of a stream that retention empties.
pub(super) const VISITS_VIEW: &str = "shop_visits_view";

pub(super) const QUEUE: &str = "shop_shipping";
pub(super) const WEBHOOK: &str = "shop_mail";

const MODULES: &str = "[modules.shop_filter]
file = 'filter.js'
record_ms = 5000
[modules.shop_decoder]
file = 'decoder.js'
record_ms = 5000";
/// Keeps the sales with a large `n`.
const FILTER_SCRIPT: &str = "import { transform } from 'levada';
export default transform({ transform: ({ value }, config) => (value.n >= config.least ? 'pass' : 'drop') });";
/// Takes the sale out of a request, which also has the digits of a card.
const DECODER_SCRIPT: &str = "import { transform } from 'levada';
export default transform({
  transform: ({ value }, config) => ({ emit: [{ key: value[config.member].item, value: value[config.member] }] }),
});";

/// One version of the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Project {
    /// The number of partitions of [`ORDERS`] and [`VISITS`].
    pub(super) partitions: u32,
    /// Whether the stored streams leave out the sales with the status `test`.
    pub(super) drops_tests: bool,
    /// Whether the aggregates and the join have a further column.
    pub(super) has_more_columns: bool,
    /// Whether [`ORDERS`] has a column that no query uses.
    pub(super) has_unused_column: bool,
    /// The smallest `n` that the processor keeps.
    pub(super) least_large: i64,
    pub(super) has_reports: bool,
    /// Whether the function of [`SUMS`] fails for each record.
    pub(super) has_broken_function: bool,
    /// Whether the inlet's decoder fails for each request.
    pub(super) has_broken_decoder: bool,
}

/// A result that is computed from sales.
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) source: &'static str,
    /// The definition's statements, or its entry in project.toml. The result changes when this text does.
    pub(super) text: String,
}

impl Project {
    /// Each further partition costs tasks and transactions, so the short form begins with one.
    pub(super) fn first() -> Self {
        Self {
            partitions: quick_or_full(1, 2),
            drops_tests: false,
            has_more_columns: false,
            has_unused_column: false,
            least_large: 3,
            has_reports: true,
            has_broken_function: false,
            has_broken_decoder: false,
        }
    }

    /// Two partitioners differ only with two partitions or more.
    pub(super) fn customer_partitions(&self) -> u32 {
        self.partitions + 1
    }

    /// Each result comes after its source.
    pub(super) fn results(&self) -> Vec<Definition> {
        let more = if self.has_more_columns { ", o.status" } else { "" };
        let join = format!(
            "CREATE STREAM {PRICED} WITH (TABLE_HISTORY='1 DAY') AS
             SELECT o.item, o.id, o.n * COALESCE(p.price, 1) AS n{more}
             FROM {ORDERS} o LEFT JOIN {PRICES} p ON o.item = p.item;"
        );
        let least = self.least_large;
        let step = if has_scripts() {
            format!("transform = {{ module = 'shop_filter', config = {{ least = {least} }} }}")
        } else {
            format!("filter = {{ json = '/n', greater = {} }}", least - 1)
        };
        let processor = format!(
            "[processors.{LARGE}]
             sources = [{{ topic = '{PAID}' }}]
             steps = [{{ {step} }}]
             sink = {{ topic = '{LARGE}' }}"
        );
        let mut results = vec![
            self.filtered(PAID, ORDERS),
            if has_scripts() { self.sums_with_function() } else { self.sums(SUMS, PAID, "n") },
            Definition { name: PRICED, source: ORDERS, text: join },
            Definition { name: LARGE, source: PAID, text: processor },
            self.sums(LARGE_SUMS, LARGE, "n"),
            self.sums(RETURN_SUMS, RETURNS, "n"),
            self.filtered(SEEN, VISITS),
            Definition { name: ADS_SUMS, source: ORDERS, text: ADS_QUERY.to_owned() },
        ];
        if self.has_reports {
            results.extend([self.sums(PAID_REPORT, PAID, "n"), self.sums(SEEN_REPORT, SEEN, "n")]);
        }
        results
    }

    /// Whether a result takes a sale of its source.
    pub(super) fn takes(&self, result: &str, sale: &Sale) -> bool {
        match result {
            PAID | SEEN => !(self.drops_tests && sale.is_test),
            LARGE => sale.n >= self.least_large,
            _ => true,
        }
    }

    /// The name and the content of each file.
    pub(super) fn files(&self, webhook_address: &str) -> [(&'static str, String); 4] {
        let (mirror, results) = if database::exists() { (database::MIRROR, database::RESULTS) } else { ("", "") };
        [
            ("shop.sql", self.statements() + results),
            ("project.toml", self.manifest(webhook_address) + mirror),
            ("filter.js", FILTER_SCRIPT.to_owned()),
            ("decoder.js", DECODER_SCRIPT.to_owned()),
        ]
    }

    fn filtered(&self, name: &'static str, source: &'static str) -> Definition {
        let condition = if self.drops_tests { "status = 'paid'" } else { "status <> 'declined'" };
        let text = format!("CREATE STREAM {name} AS SELECT item, id, n FROM {source} WHERE {condition};");
        Definition { name, source, text }
    }

    fn sums(&self, name: &'static str, source: &'static str, summand: &str) -> Definition {
        let more = if self.has_more_columns { ", COUNT(*) AS sales" } else { "" };
        let text =
            format!("CREATE TABLE {name} AS SELECT item, SUM({summand}) AS n{more} FROM {source} GROUP BY item;");
        Definition { name, source, text }
    }

    fn sums_with_function(&self) -> Definition {
        let body = if self.has_broken_function { "return n.x.y" } else { "return n" };
        let function = format!("CREATE FUNCTION shop_units(n INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$ {body} $$;");
        let sums = self.sums(SUMS, PAID, "shop_units(n)");
        Definition { text: format!("{function}\n{}", sums.text), ..sums }
    }

    fn statements(&self) -> String {
        let columns = "item STRING KEY, id INT, n INT, status STRING";
        let unused = if self.has_unused_column { ", note STRING" } else { "" };
        let more = if self.has_more_columns { ", MAX(level) AS highest" } else { "" };
        let more_sums = if self.has_more_columns { ", COUNT(*) AS sales" } else { "" };
        let results = self.results().into_iter().filter(|result| ![LARGE, ADS_SUMS].contains(&result.name));
        let views = [PAID_VIEW, VISITS_VIEW].map(|view| {
            let source = source_of_view(view).expect("it is a view");
            format!(
                "CREATE MATERIALIZED VIEW {view} AS SELECT item, SUM(n) AS n{more_sums} FROM {source} GROUP BY item;"
            )
        });
        let results: Vec<_> = results.map(|result| result.text).chain(views).collect();
        format!(
            "CREATE STREAM {ORDERS} ({columns}{unused});
             CREATE STREAM {RETURNS} ({columns});
             CREATE STREAM {VISITS} ({columns});
             CREATE STREAM {LARGE} (item STRING KEY, id INT, n INT);
             CREATE TABLE {LAST_VISITS} (item STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{VISITS}');
             CREATE TABLE {PRICES} (item STRING PRIMARY KEY, price INT);
             CREATE TABLE {CUSTOMERS} (name STRING PRIMARY KEY, level INT);
             CREATE TABLE {LEVELS} AS SELECT level, COUNT(*) AS n{more} FROM {CUSTOMERS} GROUP BY level;
             {}",
            results.join("\n")
        )
    }

    fn manifest(&self, webhook_address: &str) -> String {
        // Only an event compacts, so that the model knows when history is gone.
        let compacted = "config = { cleanup.policy = 'compact', min.compaction.lag.ms = 86_400_000 }";
        let partitions = self.partitions;
        let customer_partitions = self.customer_partitions();
        let member = if self.has_broken_decoder { "sael" } else { "sale" };
        let (modules, decoding) = if has_scripts() {
            (MODULES, format!("decoder = {{ module = 'shop_decoder', config = {{ member = '{member}' }} }}"))
        } else {
            ("", "options = { key_pointer = '/item' }".to_owned())
        };
        let processor = self.results().into_iter().find(|result| result.name == LARGE).expect("it is there").text;
        format!(
            r#"[topics.{ORDERS}]
            partitions = {partitions}
            config = {{ retention.ms = -1 }}
            [topics.{VISITS}]
            partitions = {partitions}
            [topics.{CUSTOMERS}]
            partitions = {customer_partitions}
            {compacted}
            [topics.{RETURNS}]
            {compacted}
            [topics.{PRICES}]
            {compacted}
            [topics.{LARGE}]
            config = {{ retention.ms = -1 }}
            [topics.{SEEN}]
            partitions = 1
            [topics.{PAID}.config]
            iceberg.enable = true
            iceberg.commit.ms = 300
            "iceberg.schema" = {{ properties = {{ id = {{ type = "integer" }}, n = {{ type = "integer" }} }} }}

            {modules}
            {processor}

            [queues.{QUEUE}]
            topic = "{PAID}"
            [queues.{WEBHOOK}]
            topic = "{PAID}"
            [webhooks.{WEBHOOK}]
            url = "http://{webhook_address}/"

            [inlets.shop_checkout]
            topic = "{ORDERS}"
            secret = {{ env = "INLET_SECRET" }}
            id = "header:x-id"
            {decoding}
            [inlets.shop_tracking]
            topic = "{VISITS}"
            secret = {{ env = "INLET_SECRET" }}
            id = "value:/id"
            options = {{ key_pointer = "/item" }}
            "#
        )
    }
}

/// A build without Node.js runs no scripts. The shop then gets the same results from built-in steps.
pub(super) fn has_scripts() -> bool {
    levada_dashboard::INTERPRETER.is_some()
}

/// None if the name is no materialized view.
pub(super) fn source_of_view(name: &str) -> Option<&'static str> {
    match name {
        PAID_VIEW => Some(PAID),
        VISITS_VIEW => Some(VISITS),
        _ => None,
    }
}
