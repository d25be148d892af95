"""Queries of a Prometheus on its own host, and the expressions of Grafana's dashboards."""

import json
import math
import re
import shlex
import time
from typing import Any
from urllib.parse import urlencode

from .host import REPOSITORY, Host

ADDRESS = "http://127.0.0.1:9090"
# What Grafana derives from the scrape interval of 5 s in its data source.
RATE_WINDOW = "20s"


class Prometheus:
    def __init__(self, host: Host, line: str) -> None:
        self._host = host
        process = host.start(line)
        process.expect("Server is ready to receive web requests")

    def request(self, route: str, **parameters: str | float) -> Any:
        url = f"{ADDRESS}/api/v1/{route}?{urlencode(parameters)}"
        reply = self._host.run(f"curl -fsS -m 30 {shlex.quote(url)}")
        return json.loads(reply)["data"]

    def read_values(self, expression: str) -> list[float]:
        """The present value of each series."""
        result = self.request("query", query=expression)["result"]
        return [float(series["value"][1]) for series in result]

    def has_data(self, expression: str) -> bool:
        """Whether a panel with this expression would show a point in the last minute."""
        now = time.time()
        result = self.request("query_range", query=expression, start=now - 60, end=now, step=1)["result"]
        values = [float(value) for series in result for _, value in series["values"]]
        return any(math.isfinite(value) for value in values)

    def is_firing(self, alert: str) -> bool:
        alerts = self.request("alerts")["alerts"]
        firing = [each["labels"]["alertname"] for each in alerts if each["state"] == "firing"]
        return alert in firing


def list_panel_expressions() -> list[str]:
    """With values for Grafana's variables."""
    expressions = []
    for path in sorted(REPOSITORY.glob("deploy/grafana/dashboards/*.json")):
        dashboard = json.loads(path.read_text())
        for panel in dashboard["panels"]:
            for target in panel.get("targets", []):
                expression = re.sub(r"\$__(rate_interval|interval|range)", RATE_WINDOW, target["expr"])
                expressions.append(expression.replace("$job", ".*"))
    return expressions
