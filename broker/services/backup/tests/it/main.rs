//! Tests of tiers, backups and tables: whole engines with a store in memory, on simulated disks and in simulated time.

mod support;

mod backups;
mod processors;
mod reads;
mod tables;
mod tiers;
