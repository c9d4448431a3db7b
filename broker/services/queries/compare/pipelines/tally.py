"""The counts of all runs, and their report."""

from collections import Counter
from dataclasses import dataclass, field

EXCUSED_SHARE_MAX = 0.25
# Below this number of checks, one warning decides the share.
CHECKS_FOR_SHARE = 100


@dataclass
class Tally:
    # By the kind of definition, and only of results that must have rows.
    checks: Counter[str] = field(default_factory=Counter)
    excused: Counter[str] = field(default_factory=Counter)
    # The runs that have met each of these.
    false_alarms: Counter[str] = field(default_factory=Counter)
    covered: Counter[str] = field(default_factory=Counter)

    def add(self, run: Tally) -> None:
        self.checks += run.checks
        self.excused += run.excused
        self.false_alarms.update(run.false_alarms.keys())
        self.covered.update(run.covered.keys())

    def report(self) -> bool:
        """Returns whether warnings excuse few enough checks."""
        print(f"seeds with each construct: {'; '.join(f'{name} ×{count}' for name, count in sorted(self.covered.items()))}")
        for alarm, count in self.false_alarms.most_common():
            print(f"false alarm in {count} seeds: {alarm}")
        has_passed = True
        for kind, count in sorted(self.checks.items()):
            share = self.excused[kind] / count
            print(f"{kind}: {count} checks with rows, {self.excused[kind]} of them excused by a warning ({share:.1%})")
            if share >= EXCUSED_SHARE_MAX and count >= CHECKS_FOR_SHARE:
                print(f"FAILED: warnings may excuse less than {EXCUSED_SHARE_MAX:.0%} of these checks")
                has_passed = False
        return has_passed
