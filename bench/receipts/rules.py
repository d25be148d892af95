"""A voter made of OCR and a few rules: finds a receipt's company, date and total among its lines of text."""

import re
from dataclasses import dataclass

COMPANY = re.compile(r"SDN|BHD|ENTERPRISE|TRADING|S/B", re.IGNORECASE)
MONTH = "(?:JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC)[A-Z]*"
DATE = re.compile(
    rf"20\d\d[-/.]\d\d[-/.]\d\d|(?<!\d)\d\d?(?P<mark>[-/.])\d\d?(?P=mark)(?:20)?\d\d|\d\d?[-/ ]?{MONTH}[-/ ]?(?:20)?\d\d",
    re.IGNORECASE,
)
AMOUNT = re.compile(r"\d[\d,]*\.\d\d(?!\d)")
OTHER_TOTAL = re.compile(r"SUB|QTY|QUANTITY|ITEM|DISC|SAVING|EXCL|^(TOTAL)?(GST|TAX)")


@dataclass
class Box:
    text: str
    left: float
    top: float
    right: float
    bottom: float


def join_lines(boxes: list[Box]) -> list[str]:
    """Joins the boxes that stand side by side, from top to bottom."""
    lines: list[list[Box]] = []
    for box in sorted(boxes, key=lambda box: box.top + box.bottom):
        if lines and (box.top + box.bottom) / 2 < lines[-1][0].bottom:
            lines[-1].append(box)
        else:
            lines.append([box])
    return [" ".join(box.text for box in sorted(line, key=lambda box: box.left)) for line in lines]


def find_total(lines: list[str]) -> str | None:
    """The last amount on a line with TOTAL, before the change is given."""
    total = None
    for line in lines:
        letters = line.upper().replace(" ", "")
        if "CHANGE" in letters and total:
            break
        amounts = AMOUNT.findall(line)
        if "TOTAL" in letters and amounts and not OTHER_TOTAL.search(letters):
            total = amounts[-1]
    return total


def find_fields(boxes: list[Box]) -> dict[str, str | None]:
    lines = join_lines(boxes)
    companies = [line for line in lines[:8] if COMPANY.search(line)] or lines[:1]
    dates = (found.group() for line in lines if (found := DATE.search(line)))
    return {"company": next(iter(companies), None), "date": next(dates, None), "total": find_total(lines)}
