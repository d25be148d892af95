"""Grades fields against SROIE's labels: the same number, the same day, and the same letters and digits."""

import math
import re
from datetime import UTC, datetime

# Malaysian receipts put the day first.
DATE_FORMS = ["%Y-%m-%d", "%d-%m-%Y", "%d-%m-%y", "%d-%b-%Y", "%d-%b-%y", "%d-%B-%Y", "%d%b%Y", "%d%b%y"]
DATE_FORMS += ["%m-%d-%Y", "%m-%d-%y", "%b-%d-%Y", "%Y%m%d", "%d%m%Y"]
Z = 1.96


def read_date(text: str) -> str | None:
    plain = re.sub(r"[\s/.,()]+", "-", text).strip("-")
    for form in DATE_FORMS:
        try:
            date = datetime.strptime(plain, form).replace(tzinfo=UTC)
        except ValueError:
            continue
        if date.year >= 2000:
            return date.date().isoformat()
    return None


def normalise(field: str, value: object) -> str | None:
    """The form in which a value is compared, or None if it has none."""
    if value is None:
        return None
    text = str(value)
    if field == "date":
        return read_date(text)
    if field == "total":
        number = re.search(r"-?\d+(\.\d+)?", text.replace(",", ""))
        return f"{float(number.group()):.2f}" if number else None
    without_registration = re.sub(r"\([^)]*\d{4}[^)]*\)?", "", text)
    return re.sub(r"[^A-Z0-9]", "", without_registration.upper()) or None


def is_right(field: str, value: object, truth: object) -> bool:
    read = normalise(field, value)
    return read is not None and read == normalise(field, truth)


def find_interval(right: int, cells: int) -> tuple[float, float]:
    """Wilson's 95 % interval, in percent. It takes the cells for independent, which those of one receipt are not."""
    middle = (right + Z * Z / 2) / (cells + Z * Z)
    half = Z * math.sqrt(right * (cells - right) / cells + Z * Z / 4) / (cells + Z * Z)
    return 100 * (middle - half), 100 * (middle + half)
