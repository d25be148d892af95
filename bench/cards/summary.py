"""Averages the panels' measures and their paired differences.

The intervals cover the choice of panels and known cards. All panels read the same cards, so they do not cover the
choice of those.
"""

import math
import statistics

Z = 1.96
HEADER: list[object] = ["voters", "measure", "n", "mean", "low", "high"]


def add_differences(panel: dict[str, float]) -> dict[str, float]:
    with_known = panel["other cards: with known labels"]
    return {
        **panel,
        "vote minus majority": panel["vote"] - panel["majority"],
        "vote minus best voter": panel["vote"] - panel["best voter"],
        "other cards: with known labels minus best voter": with_known - panel["other cards: best voter"],
        "other cards: with known labels minus vote": with_known - panel["other cards: vote"],
    }


def summarise(size: int, panels: list[dict[str, float]]) -> list[list[object]]:
    """A line for each measure: its mean over the panels, with the 95 % normal interval."""
    measured = [add_differences(panel) for panel in panels]
    lines: list[list[object]] = []
    for measure in measured[0]:
        values = [panel[measure] for panel in measured]
        mean = statistics.fmean(values)
        half = Z * statistics.stdev(values) / math.sqrt(len(values))
        lines.append([size, measure, len(values), *(f"{percent:.2f}" for percent in (mean, mean - half, mean + half))])
    return lines
