//! What the acknowledged writes give, less the losses that the user has confirmed. It also knows the reasons for which
//! the broker may warn or refuse. It never learns a row from the broker.

use std::collections::{BTreeMap, BTreeSet};

use super::project::{
    CUSTOMERS, LAST_VISITS, LEVELS, ORDERS, PRICED, PRICES, Project, RETURNS, SEEN, VISITS, source_of_view,
};

/// How many rows a list of the newest sales has.
pub(super) const NEWEST_COUNT: usize = 5;

/// What a reader has: a number for each key. A doubled record doubles its number.
pub(super) type Rows = BTreeMap<String, i64>;

/// A record of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sale {
    /// The id rises with the time of the sale.
    pub(super) id: usize,
    pub(super) item: &'static str,
    pub(super) n: i64,
    pub(super) is_test: bool,
    /// What the look-up gives. It is 1 for an item without a price.
    pub(super) price: i64,
}

pub(super) struct Model {
    /// The files of the last `apply` that has succeeded.
    pub(super) project: Project,
    /// The streams and results, by their names.
    relations: BTreeMap<&'static str, Relation>,
    /// The records that the table of prices still has.
    prices: Vec<PriceChange>,
    customers: BTreeMap<String, Customer>,
    /// What the database has of each item.
    stock: Rows,
    last_id: usize,
    /// The topics from which compaction has removed records.
    compacted: BTreeSet<&'static str>,
}

/// A stream, or a result that is computed from one.
#[derive(Default)]
struct Relation {
    /// The sales of its source that a result must have read.
    input: Vec<Sale>,
    /// The sales that it has got since it was created or rebuilt.
    written: Vec<Sale>,
    /// The sales that its topic still has.
    kept: Vec<Sale>,
    /// The second copies among these, which redrives have stored.
    copies: Vec<Sale>,
    /// The sales that a result has read a second time, until the user accepts that.
    repeats: Vec<Sale>,
    /// Why a rebuild would lose rows.
    loss: Option<&'static str>,
    /// Why it and its dependants may differ from the model, if their readers are warned.
    flaw: Option<&'static str>,
}

struct PriceChange {
    /// The id of the last sale before it.
    after: usize,
    item: &'static str,
    price: Option<i64>,
}

struct Customer {
    level: i64,
    /// The partitioners and the numbers of partitions with which it was written since its last deletion.
    routes: BTreeSet<(&'static str, u32)>,
}

/// Writes.
impl Model {
    pub(super) fn new() -> Self {
        let project = Project::first();
        let results = project.results().into_iter().map(|result| result.name);
        let relations = results.chain([ORDERS, RETURNS, VISITS, LAST_VISITS]).map(|name| (name, Relation::default()));
        let relations = relations.collect();
        Self {
            project,
            relations,
            prices: Vec::new(),
            customers: BTreeMap::new(),
            stock: Rows::new(),
            last_id: 0,
            compacted: BTreeSet::new(),
        }
    }

    pub(super) fn new_sale(&mut self, item: &'static str, n: i64, is_test: bool) -> Sale {
        self.last_id += 1;
        Sale { id: self.last_id, item, n, is_test, price: self.price_at(item, self.last_id) }
    }

    /// Adds a sale to a stream, and to all results that are computed from it.
    pub(super) fn append(&mut self, stream: &'static str, sale: Sale) {
        let relation = self.relation(stream);
        relation.written.push(sale);
        relation.kept.push(sale);
        for result in self.dependants(stream) {
            self.feed(result, sale);
        }
    }

    fn feed(&mut self, result: &'static str, sale: Sale) {
        self.relation(result).input.push(sale);
        if self.project.takes(result, &sale) {
            self.append(result, sale);
        }
    }

    pub(super) fn set_price(&mut self, item: &'static str, price: Option<i64>) {
        self.prices.push(PriceChange { after: self.last_id, item, price });
    }

    pub(super) fn set_customer(&mut self, name: &str, level: i64, partitioner: &'static str) {
        let customer = self.customers.entry(name.to_owned()).or_insert(Customer { level, routes: BTreeSet::new() });
        customer.level = level;
        customer.routes.insert((partitioner, self.project.partitions));
    }

    /// The new record goes to the partition that has the row.
    pub(super) fn raise_level(&mut self, name: &str) {
        self.customers.get_mut(name).expect("the customer exists").level += 1;
    }

    pub(super) fn delete_customer(&mut self, name: &str) {
        self.customers.remove(name);
    }

    pub(super) fn restock(&mut self, sold: &str, item: &str, n: i64) {
        self.stock.remove(sold);
        *self.stock.entry(item.to_owned()).or_default() += n;
    }
}

/// Events.
impl Model {
    /// Each compacted topic keeps the last record of each key, and no tombstone.
    pub(super) fn compact(&mut self) {
        let returns = &mut self.relation(RETURNS).kept;
        let return_count = returns.len();
        let last: BTreeMap<_, _> = returns.iter().map(|sale| (sale.item, sale.id)).collect();
        returns.retain(|sale| last[sale.item] == sale.id);
        if returns.len() < return_count {
            self.compacted.insert(RETURNS);
        }
        let price_count = self.prices.len();
        let last: BTreeMap<_, _> = self.prices.drain(..).map(|change| (change.item, change)).collect();
        self.prices = last.into_values().filter(|change| change.price.is_some()).collect();
        if self.prices.len() < price_count {
            self.compacted.insert(PRICES);
        }
    }

    /// The default retention has passed. A stored stream has the retention of its source, so those of [`ORDERS`] lose
    /// nothing.
    pub(super) fn expire(&mut self) {
        self.empty(VISITS);
        self.empty(SEEN);
        self.set_flaw(LAST_VISITS, "retention has removed rows of the table");
    }

    /// The user has deleted the topic of a stream, and has created it again.
    pub(super) fn recreate(&mut self, stream: &'static str) {
        self.empty(stream);
        self.relation(stream).written.clear();
        if stream == VISITS {
            self.clear_flaw(LAST_VISITS);
        }
    }

    /// A redrive has stored a sale of a stored stream again. Returns the results that count it twice.
    pub(super) fn append_again(&mut self, stream: &'static str, id: &str) -> Vec<&'static str> {
        let relation = self.relation(stream);
        let sale = *relation.written.iter().find(|sale| sale.id.to_string() == id).expect("the stream has got it");
        relation.kept.push(sale);
        relation.copies.push(sale);
        relation.loss = Some("it has a record that its query has not written");
        let results = self.dependants(stream);
        for result in &results {
            self.relation(result).repeats.push(sale);
        }
        results
    }

    pub(super) fn accept_repeats(&mut self, result: &'static str) {
        for sale in std::mem::take(&mut self.relation(result).repeats) {
            self.feed(result, sale);
        }
    }

    /// The files have become `project`. `confirmed` has the names whose loss the user has confirmed.
    pub(super) fn deploy(&mut self, project: Project, rebuilt: &BTreeSet<&str>, confirmed: &BTreeSet<String>) {
        let old = std::mem::replace(&mut self.project, project);
        if old.partitions != project.partitions {
            self.set_flaw(LAST_VISITS, "a key can be in two partitions");
        }
        for result in project.results().into_iter().filter(|result| rebuilt.contains(result.name)) {
            let is_new = !old.results().iter().any(|earlier| earlier.name == result.name);
            let source = &self.relations[result.source];
            let mut new = Relation::default();
            if rebuilt.contains(result.source) {
                new.input = source.written.clone();
            } else if is_new {
                new.input = source.written.clone();
                new.flaw = (source.kept.len() < source.written.len()).then_some("its source had lost records before");
                new.repeats = source.copies.clone();
            } else if confirmed.contains(result.name) {
                let repriced =
                    source.kept.iter().map(|sale| Sale { price: self.price_at(sale.item, sale.id), ..*sale });
                new.input = repriced.collect();
                let lacks_prices = result.name == PRICED && self.compacted.contains(PRICES);
                new.flaw = lacks_prices.then_some("a sale is late if compaction has removed its price");
            } else {
                new = std::mem::take(self.relation(result.name));
            }
            new.written = new.input.iter().filter(|sale| project.takes(result.name, sale)).copied().collect();
            new.kept = new.written.clone();
            new.copies.clear();
            self.relations.insert(result.name, new);
        }
    }

    pub(super) fn set_flaw(&mut self, name: &'static str, flaw: &'static str) {
        self.relation(name).flaw = Some(flaw);
    }

    pub(super) fn clear_flaw(&mut self, name: &'static str) {
        self.relation(name).flaw = None;
    }

    fn empty(&mut self, stream: &'static str) {
        self.relation(stream).kept.clear();
        for result in self.dependants(stream) {
            self.relation(result).loss = Some("its source has lost records that it has read");
        }
    }
}

/// What readers must have, and the reasons for warnings and refusals.
impl Model {
    /// The `n` of each sale that the topic of a stream has.
    pub(super) fn kept_sales(&self, name: &str) -> Rows {
        sum_up(self.relations[name].kept.iter().map(|sale| (sale.id.to_string(), sale.n)))
    }

    /// The `n` of each sale that a stream has got.
    pub(super) fn all_sales(&self, name: &str) -> Rows {
        sum_up(self.relations[name].written.iter().map(|sale| (sale.id.to_string(), sale.n)))
    }

    pub(super) fn revenues(&self, name: &str) -> Rows {
        sum_up(self.relations[name].kept.iter().map(|sale| (sale.id.to_string(), sale.n * sale.price)))
    }

    pub(super) fn sums(&self, name: &str) -> Rows {
        sum_up(self.relations[name].written.iter().map(|sale| (sale.item.to_owned(), sale.n)))
    }

    /// The sums of a materialized view, which has only what its source still has.
    pub(super) fn kept_sums(&self, view: &str) -> Rows {
        let source = source_of_view(view).expect("it is a view");
        sum_up(self.relations[source].kept.iter().map(|sale| (sale.item.to_owned(), sale.n)))
    }

    pub(super) fn newest_sales(&self, name: &str) -> Rows {
        let newest = self.relations[name].kept.iter().rev().take(NEWEST_COUNT);
        sum_up(newest.map(|sale| (sale.id.to_string(), sale.n)))
    }

    pub(super) fn last_visits(&self) -> Rows {
        self.relations[VISITS].written.iter().map(|sale| (sale.item.to_owned(), sale.n)).collect()
    }

    pub(super) fn prices(&self) -> Rows {
        let last: BTreeMap<_, _> = self.prices.iter().map(|change| (change.item, change.price)).collect();
        last.into_iter().filter_map(|(item, price)| Some((item.to_owned(), price?))).collect()
    }

    pub(super) fn customers(&self) -> Rows {
        self.customers.iter().map(|(name, customer)| (name.clone(), customer.level)).collect()
    }

    pub(super) fn levels(&self) -> Rows {
        sum_up(self.customers.values().map(|customer| (customer.level.to_string(), 1)))
    }

    pub(super) fn stock(&self, _name: &str) -> Rows {
        self.stock.clone()
    }

    /// Why the readers of a stream or table may be warned.
    pub(super) fn flaw(&self, name: &str) -> Option<&'static str> {
        if [CUSTOMERS, LEVELS].contains(&name) {
            let is_split = self.customers.values().any(|customer| customer.routes.len() > 1);
            return is_split.then_some("a key can be in two partitions");
        }
        if let Some(source) = source_of_view(name) {
            let has_copies = !self.relations[source].copies.is_empty();
            return if has_copies { Some("it adds up a record twice") } else { self.flaw(source) };
        }
        let relation = self.relations.get(name)?;
        if !relation.repeats.is_empty() {
            return Some("it counts a record twice");
        }
        relation.flaw.or_else(|| self.flaw(self.source(name)?))
    }

    /// Why the rebuild of a result may need the confirmation of a loss.
    pub(super) fn loss(&self, name: &str) -> Option<&'static str> {
        let source = self.source(name)?;
        let reads_compacted_history =
            self.compacted.contains(source) || (name == PRICED && self.compacted.contains(PRICES));
        self.relations[name].loss.or(reads_compacted_history.then_some("the history that it reads is compacted"))
    }

    /// The results whose rows `project` changes: those with another text, and their dependants.
    pub(super) fn outdated(&self, project: &Project) -> BTreeSet<&'static str> {
        let old = self.project.results();
        let mut outdated = BTreeSet::new();
        for result in project.results() {
            if outdated.contains(result.source) || !old.iter().any(|earlier| earlier.text == result.text) {
                outdated.insert(result.name);
            }
        }
        outdated
    }

    /// A sale from before the first price that the table has gets that price.
    fn price_at(&self, item: &str, id: usize) -> i64 {
        let mut changes = self.prices.iter().filter(|change| change.item == item);
        let change = changes.clone().rfind(|change| change.after < id).or_else(|| changes.next());
        change.and_then(|change| change.price).unwrap_or(1)
    }

    fn source(&self, name: &str) -> Option<&'static str> {
        self.project.results().into_iter().find(|result| result.name == name).map(|result| result.source)
    }

    fn dependants(&self, name: &str) -> Vec<&'static str> {
        self.project.results().into_iter().filter(|result| result.source == name).map(|result| result.name).collect()
    }

    fn relation(&mut self, name: &'static str) -> &mut Relation {
        self.relations.get_mut(name).expect("the model has each stream and result")
    }
}

/// Adds the numbers of equal keys. A key whose sum is 0 is left out.
pub(super) fn sum_up(numbers: impl IntoIterator<Item = (String, i64)>) -> Rows {
    let mut rows = Rows::new();
    for (key, number) in numbers {
        *rows.entry(key).or_default() += number;
    }
    rows.retain(|_, sum| *sum != 0);
    rows
}
