"""Decides whether each series levels off, by its medians in the three thirds of the run.

The first third fills caches and retention periods. The others have four failovers each by default, in which every
server is killed once, so what rises between failovers rises alike in both. A series that grows steadily from zero
is two thirds higher in the last third than in the middle one.
"""
import re
import statistics
from dataclasses import dataclass

from steady_state.cluster import HISTORY_MIB

SAMPLES_PER_THIRD_MIN = 3


@dataclass
class Allowance:
    """How far the last third may exceed the middle one: by a share of that, plus an amount."""

    share: float
    amount: float

    def limit(self, middle):
        return middle * (1 + self.share) + self.amount


@dataclass
class Bound:
    """The limit of what is retained by design for longer than a run."""

    value: float

    def limit(self, _middle):
        return self.value


# The first pattern that matches the end of a series' name applies.
RULES = {
    # AUDIT_MAX, REQUESTS_MAX and HISTORY_MAX of meta/catalog. Unfinished jobs come on top.
    "audit records": Bound(10_000),
    "cached requests": Bound(4_096),
    "job records of one type": Bound(500 + 10),
    # The budget is enforced once a minute.
    "history MiB": Bound(HISTORY_MIB * 1.5),
    # The history's roll-ups of 6 hours and of a day get their digests only when the clock reaches such a time.
    r"p\d: memory MiB": Allowance(0.05, 10),
    # The audit log is still filling, and each snapshot copies it.
    "meta: memory MiB": Allowance(0.25, 4),
    "descriptors": Allowance(0.1, 8),
    "threads": Allowance(0.15, 3),
    "connections": Allowance(0.15, 8),
    # One round of DDL may be under way.
    "accounts|grants|databases|tables|triggers|routines": Allowance(0.1, 8),
    "rows": Allowance(0.25, 100),
    # A table's file jumps from less than 1 MiB to 9.
    r"\..* MiB": Allowance(0.25, 10),
    "MiB": Allowance(0.25, 4),
    "catalog KiB": Allowance(0.1, 5),
    "KiB": Allowance(0.1, 0.5),
}


def rule_of(series):
    return next(rule for pattern, rule in RULES.items() if re.search(f"({pattern})$", series))


def split_in_thirds(samples):
    thirds = [[], [], []]
    for seconds, values in samples:
        thirds[min(int(3 * seconds / samples[-1][0]), 2)].append(values)
    counts = [len(third) for third in thirds]
    assert min(counts) >= SAMPLES_PER_THIRD_MIN, f"the thirds of the run have only {counts} samples"
    return thirds


def check_growth(samples):
    """Prints the medians, except those of tables that stay the same. A missing table counts as empty."""
    thirds = split_in_thirds(samples)
    names = sorted({series for _, values in samples for series in values})
    width = max(map(len, names))
    lines = [f"{'median by third':{width}}" + "".join(f"{title:>10}" for title in ("first", "middle", "last", "limit"))]
    growing = []
    for series in names:
        first, middle, last = (statistics.median(values.get(series, 0) for values in third) for third in thirds)
        limit = rule_of(series).limit(middle)
        figures = "".join(f"{value:10.1f}" for value in (first, middle, last, limit))
        if last > limit:
            growing.append(series)
        is_table = "." in series
        if not (is_table and first == middle == last):
            lines.append(f"{series:{width}}{figures}{'  GROWS' if last > limit else ''}")
    print("\n".join(lines), flush=True)
    assert not growing, f"these do not level off: {', '.join(growing)}"
