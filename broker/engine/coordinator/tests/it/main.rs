//! The coordinator from outside: cases that others got wrong, and its rules one by one.

mod assignors;
mod cases;
mod classic;
mod classic_modules;
mod consumers;
mod explore;
mod forecasts;
mod groups;
mod index;
mod kit;
mod log;
mod model;
mod offsets;
mod pending;
mod printed;
mod properties;
mod queues;
mod rebalances;
mod restarts;
mod starts;
mod static_members;
mod transactions;
