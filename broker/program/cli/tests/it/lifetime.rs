//! The seeded test of a lifetime: after any event, each reader has what the acknowledged writes give, or the user was
//! told.
//!
//! A shop runs on three real nodes. The test draws from three lists: `writers`, `readers` and `events`. The `model`
//! says what each reader must have, and whether a refusal or a warning has a reason.
//! broker/docs/internals/design/lifetime.md says how to add an entry.

mod consumers;
mod database;
mod deployment;
mod events;
mod kafka;
mod model;
mod project;
mod readers;
mod shop;
mod site;
mod writers;

use std::collections::BTreeSet;
use std::io::{self, Write as _};

use levada_history::Dice;
use levada_soak::{quick_or_full, seeds};

use self::shop::Shop;

/// With this offset, the short form compacts before it rebuilds, unless another seed is selected.
const SEED_OFFSET: u64 = 2;

/// The names of an event, and of a reader or writer that was tested after that event.
type Pairs = BTreeSet<(&'static str, &'static str)>;

#[test]
fn each_reader_has_the_acknowledged_writes_or_the_user_was_told() {
    let is_long = quick_or_full(false, true);
    let mut met = Pairs::new();
    for seed in seeds(1) {
        met.extend(live(seed, is_long));
    }
    if is_long {
        assert_all_met(&met);
    }
}

/// Runs one lifetime. It continues after a violation, and fails at its end with all of them.
fn live(seed: u64, is_long: bool) -> Pairs {
    let mut dice = Dice::new(SEED_OFFSET + seed);
    let events = shuffled(&mut dice, events::all().filter(|event| is_long || event.is_in_short_form).collect());
    let mut shop = Shop::open(seed, dice);
    let mut met = Pairs::new();
    // The broker can name only the groups that have read once.
    shop.check_laggards();
    shop.write();
    shop.check_followers();
    for event in events {
        shop.begin(event.name);
        (event.happen)(&mut shop);
        // They have not read the writes from before the event.
        let mut tested = shop.check_laggards();
        shop.repeat_requests();
        tested.extend(shop.write());
        tested.extend(shop.check_followers());
        met.extend(tested.into_iter().map(|name| (event.name, name)));
    }
    shop.check_laggards();
    shop.close();
    met
}

fn shuffled<T>(dice: &mut Dice, mut items: Vec<T>) -> Vec<T> {
    for last in (1..items.len()).rev() {
        items.swap(last, dice.below(last + 1));
    }
    items
}

/// Prints a row for each event, and a column for each reader and writer.
fn assert_all_met(met: &Pairs) {
    let readers = readers::all().into_iter().map(|reader| reader.name);
    let names: Vec<_> = readers.chain(writers::all().into_iter().map(|writer| writer.name)).collect();
    let mut lines: Vec<_> = (1..).zip(&names).map(|(number, name)| format!("{number:3} {name}")).collect();
    lines.push((1..=names.len()).map(|number| format!("{number:3}")).collect());
    let mut missing = Vec::new();
    for event in events::all() {
        let pairs = names.iter().map(|name| (event.name, *name));
        let marks: String = pairs.clone().map(|pair| if met.contains(&pair) { "  x" } else { "  -" }).collect();
        lines.push(format!("{marks}  {}", event.name));
        missing.extend(pairs.filter(|pair| !met.contains(pair)));
    }
    // The test runner hides `eprintln!` of a test that passes.
    writeln!(io::stderr(), "the pairs that the lifetimes have met:\n{}", lines.join("\n")).expect("it is open");
    assert!(missing.is_empty(), "no lifetime has tested these pairs: {missing:#?}");
}
