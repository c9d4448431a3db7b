//! The one rule by which a limit that principals share keeps a reserve: a principal may use three quarters of what the
//! others leave.
//!
//! So of 1,000 queries a first principal gets 750, a second 187 of the other 250, and a third 47. The subjects of a
//! principal's tickets divide its share by the same rule. Not here: the counting (`budget`, and `PermitPool` of the
//! engine).

use thiserror::Error;

use crate::Principal;

/// The error for a principal that has used its whole share of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{who} has {own} of the {limit} {what}, and the rest is in use or reserved for other principals")]
pub struct ShareUsed {
    pub who: Principal,
    /// What is limited, such as "queries of this node".
    pub what: &'static str,
    /// The amount that the principal has.
    pub own: usize,
    /// The amount that all principals may have together.
    pub limit: usize,
}

/// Whether the reserve applies to a principal. It does not without logins, and the operator may use it.
pub fn leaves_reserve(who: &Principal) -> bool {
    !who.is_anonymous() && !who.has_all_permissions()
}

/// Returns the most that one principal may use if the others leave `left`. The last unit is for a principal with none.
pub fn share_of(left: usize) -> usize {
    (left - left.div_ceil(4)).max(left.min(1))
}

/// The most that one subject of tickets may use. Its principal may use `allowed`, and has `of_principal`, of which
/// `own` are the subject's.
pub fn share_of_subject(allowed: usize, of_principal: usize, own: usize) -> usize {
    share_of(allowed.saturating_sub(of_principal.saturating_sub(own)))
}

/// Checks that a principal may add `new` things to its `own`, while all principals together have `all`. The caller
/// checks the limit itself.
///
/// # Errors
/// If that would use the reserve.
pub fn check_share(
    who: &Principal,
    what: &'static str,
    limit: usize,
    ShareUse { all, own, new }: ShareUse,
) -> Result<(), ShareUsed> {
    let fits_limit = all + new <= limit;
    if new > 0 && fits_limit && leaves_reserve(who) && own + new > share_of(limit - (all - own)) {
        return Err(ShareUsed { who: who.clone(), what, own, limit });
    }
    Ok(())
}

/// The numbers for [`check_share`].
#[derive(Clone, Copy, Debug)]
pub struct ShareUse {
    /// The amount that all principals have.
    pub all: usize,
    /// The amount that this principal has.
    pub own: usize,
    /// The amount that this principal adds.
    pub new: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many each principal gets, if one after the other takes all that it may.
    fn taken<const N: usize>(limit: usize, names: [&str; N]) -> [usize; N] {
        let mut all = 0;
        names.map(|name| {
            let who = Principal::named(name);
            let mut own = 0;
            while all < limit && check_share(&who, "things", limit, ShareUse { all, own, new: 1 }).is_ok() {
                (all, own) = (all + 1, own + 1);
            }
            own
        })
    }

    #[test]
    fn each_principal_leaves_a_quarter_which_the_operator_and_clients_without_logins_may_use() {
        assert_eq!(taken(1_000, ["a", "b", "c", "operator"]), [750, 187, 47, 16]);
        assert_eq!(taken(2, ["a", "b", "c"]), [1, 1, 0]);
        assert_eq!(taken(1_000, ["anonymous"]), [1_000]);
    }
}
