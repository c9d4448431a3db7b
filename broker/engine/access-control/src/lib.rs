//! What a principal may do and use at this node: logins, checks of permissions, quotas, and its share of limited
//! permits.
//!
//! Not here: the rules, which need no I/O (`levada_access`), and the calls that change principals (`levada_engine`).

mod access;
mod permits;

pub use access::{
    Access, AccessCheck, AccessOptions, CountedConnection, LoginMode, Logins, Meter, Presented, RecentLogin, Tally,
    TallyKind, new_operator_token, new_token, random,
};
pub use permits::{NoPermit, Permit, PermitPool, PermitPoolsByKey};
