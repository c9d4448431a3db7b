//! Patterns that are valid, but have a field in a place where almost nobody wants it. The letters differ between
//! databases, so each kind of pattern has its own words for these slips.

/// What a field of a pattern stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldKind {
    Year,
    Month,
    MonthName,
    Day,
    DayOfYear,
    Hour,
    /// The hour on a clock with 12 hours.
    HourOfHalf,
    /// `AM` or `PM`.
    HalfOfDay,
    Minute,
    Second,
    Fraction,
    Other,
}

pub(super) enum PatternSlip {
    MinuteInDate,
    MonthInTime,
    HourWithoutHalf,
    DayOfYearWithMonth,
    FractionWithoutSecond,
}

/// The first slip in a pattern with these fields.
pub(super) fn find(fields: &[FieldKind]) -> Option<PatternSlip> {
    use FieldKind::{Day, DayOfYear, Fraction, HalfOfDay, Hour, HourOfHalf, Minute, Month, MonthName, Second, Year};
    let misplaced = fields.iter().enumerate().find_map(|(index, field)| {
        let before = index.checked_sub(1).map(|before| fields[before]);
        let after = fields.get(index + 1).copied();
        let follows_hour = matches!(before, Some(Hour | HourOfHalf));
        let is_beside_date = [before, after].iter().any(|other| matches!(other, Some(Year | Day | DayOfYear)));
        match field {
            Minute if is_beside_date && !follows_hour && after != Some(Second) => Some(PatternSlip::MinuteInDate),
            Month if after == Some(Second) || (follows_hour && !fields.contains(&Minute)) => {
                Some(PatternSlip::MonthInTime)
            }
            DayOfYear if !fields.contains(&Day) && (fields.contains(&Month) || fields.contains(&MonthName)) => {
                Some(PatternSlip::DayOfYearWithMonth)
            }
            Fraction if before == Some(Minute) => Some(PatternSlip::FractionWithoutSecond),
            _ => None,
        }
    });
    let lacks_half = fields.contains(&HourOfHalf) && !fields.contains(&HalfOfDay);
    misplaced.or(lacks_half.then_some(PatternSlip::HourWithoutHalf))
}
