"""Starts Prometheus and a small real run that it scrapes as one target. Demands data for every expression of every
dashboard, clean pages, loaded rules, nothing counted twice, and an alert when the learner stops."""

import argparse
import json
import math
import pathlib
import re
import signal
import subprocess
import sys
import time
import urllib.parse
import urllib.request

import promql_parser
import yaml

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))
from ports import reserve_port

PATIENCE = 300.0
# Metrics that a run on processors cannot have, and why.
WITHOUT_DATA = {
    "quorum_learner_gpu_memory_bytes": "there is no GPU",
}
SETTINGS = ["run.steps=1600", "eval.every=10", "checkpoint.every=2", "rollout.prompts_per_step=8", "sentinel.on_trip=note"]
MEMBERS = {"learner-0": "learner", "worker-0": "rollout-worker", "worker-1": "rollout-worker"}
# Seconds from the learner's last sign of life to the alert.
ALERT_SECONDS = 60.0


def panels():
    for path in sorted((ROOT / "deploy/grafana/dashboards").glob("*.json")):
        dashboard = json.loads(path.read_text())
        for panel in dashboard["panels"]:
            for target in panel.get("targets", []):
                yield dashboard["title"], panel["title"], target["expr"]


def concrete(expression):
    """Grafana's variables replaced: the whole run as interval, every job."""
    return re.sub(r"\$__(rate_interval|interval|range)", "5m", expression).replace("$job", ".*")


def get(url):
    with urllib.request.urlopen(url, timeout=10) as reply:
        return reply.read().decode()


def has_data(prometheus, expression):
    now = time.time()
    query = urllib.parse.urlencode({"query": concrete(expression), "start": now - 60, "end": now, "step": 1})
    result = json.loads(get(f"{prometheus}/api/v1/query_range?{query}"))["data"]["result"]
    return any(math.isfinite(float(value)) for series in result for _, value in series["values"])


def query(prometheus, expression):
    """The expression's current values."""
    reply = json.loads(get(f"{prometheus}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"))
    return [float(series["value"][1]) for series in reply["data"]["result"]]


def wait_for(what, look, patience=60.0):
    end = time.time() + patience
    while time.time() < end:
        try:
            found = look()
            if found:
                return found
        except (OSError, ValueError, KeyError):
            pass
        time.sleep(0.3)
    sys.exit(f"waited {patience:.0f} s for {what}")


def start_prometheus(scratch, http):
    port = reserve_port()
    config = (ROOT / "deploy/prometheus/prometheus.yml").read_text().replace("127.0.0.1:7071", http)
    (scratch / "prometheus.yml").write_text(config)
    log = open(scratch / "prometheus.log", "w")
    flags = [f"--config.file={scratch}/prometheus.yml", f"--storage.tsdb.path={scratch}/tsdb", f"--web.listen-address=127.0.0.1:{port}"]
    process = subprocess.Popen(["prometheus", *flags], stdout=log, stderr=log)
    url = f"http://127.0.0.1:{port}"
    wait_for("Prometheus", lambda: "Ready" in get(f"{url}/-/ready"))
    return process, url


def check_pages(http):
    """Pages of all processes: what promtool says, and who is there."""
    targets = json.loads(get(f"http://{http}/sd"))
    roles = sorted(t["labels"]["role"] for t in targets)
    addresses = [http] + [t["targets"][0] for t in targets]
    urls = [f"http://{address}/metrics" for address in addresses] + [f"http://{http}/metrics/all"]
    faults = [] if roles == ["learner", "rollout_worker", "rollout_worker"] else [f"/sd lists {roles}"]
    for url in urls:
        page = get(url)
        found = subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True)
        if found.returncode != 0 or found.stdout.strip() or found.stderr.strip():
            faults.append(f"promtool check metrics {url}: {found.stdout}{found.stderr}")
        if "quorum_build_info{" not in page:
            faults.append(f"{url} has no quorum_build_info")
    return faults


def check_panels(prometheus, run):
    wanted = [p for p in panels() if not any(name in p[2] for name in WITHOUT_DATA)]
    missing, end = wanted, time.time() + PATIENCE
    while missing and time.time() < end and run.poll() is None:
        time.sleep(1)
        missing = [p for p in missing if not has_data(prometheus, p[2])]
    print(f"{len(wanted) - len(missing)} of {len(wanted)} expressions have data; exempt: {', '.join(WITHOUT_DATA)}")
    return [f"no data: {dashboard} / {panel}: {expression}" for dashboard, panel, expression in missing]


def check_intervals():
    """Grafana takes its rate windows from the data source's interval, so every configuration must scrape that often."""

    def read(path):
        return yaml.safe_load((ROOT / "deploy" / path).read_text())

    wanted = read("grafana/provisioning/datasources/quorum.yml")["datasources"][0]["jsonData"]["timeInterval"]
    configs = ["prometheus/prometheus.yml", "prometheus/prometheus-tls.yml", "compose/prometheus.yml"]
    intervals = {path: read(path)["global"]["scrape_interval"] for path in configs}
    intervals["the chart"] = read("helm/quorum/values.yaml")["monitoring"]["podMonitor"]["interval"]
    return [f"{name} scrapes every {interval}, not {wanted}" for name, interval in intervals.items() if interval != wanted]


def check_labels(prometheus):
    """One target gives each process once, and the series keep the labels that the rules select."""
    wanted = {
        "up": [1],
        "count(quorum_build_info)": [1 + len(MEMBERS)],
        'count(quorum_build_info{role="coordinator"})': [1],
        'count(quorum_build_info{role="learner",instance="learner-0",host!=""})': [1],
        'sum(quorum_coordinator_workers{role="rollout_worker",state=~"ready|suspect"})': [2],
    }
    found = {expression: query(prometheus, expression) for expression in wanted}
    return [f"{expression} is {found[expression]}, not {values}" for expression, values in wanted.items() if found[expression] != values]


def check_lost_learner(prometheus, http, learner):
    """While the learner is stopped, the alert fires and the counters stand still, so that they can be compared."""
    learner.send_signal(signal.SIGSTOP)
    try:
        stopped = time.time()
        wait_for("LearnerLost", lambda: query(prometheus, 'ALERTS{alertname="LearnerLost",alertstate="firing"}'), ALERT_SECONDS)
        print(f"LearnerLost fires after {time.time() - stopped:.0f} s")
        faults = [] if query(prometheus, "quorum_learner_last_step_timestamp_seconds") else ["the time of the last step is lost with the learner"]

        pages = "".join(get(f"http://{target['targets'][0]}/metrics") for target in json.loads(get(f"http://{http}/sd")))
        tokens = sum(float(count) for count in re.findall(r"^quorum_rollout_generated_tokens_total\S* (\S+)$", pages, re.MULTILINE))
        scraped = query(prometheus, "sum(quorum_rollout_generated_tokens_total)")
        faults += [] if scraped == [tokens] else [f"the workers generated {tokens} tokens, and Prometheus counts {scraped}"]
    finally:
        learner.send_signal(signal.SIGCONT)
    wait_for("the end of LearnerLost", lambda: not query(prometheus, 'ALERTS{alertname="LearnerLost"}'))
    return faults


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--executables", required=True, type=pathlib.Path)
    parser.add_argument("--scratch", required=True, type=pathlib.Path)
    args = parser.parse_args()
    for dashboard, panel, expression in panels():
        promql_parser.parse(concrete(expression))
    run_dir = args.scratch / "run"
    executables = args.executables.resolve()
    # The members are started here, because a coordinator would replace a silent process of its own.
    command = [executables / "coordinator", "--workers", "0", "--config", "tests/configs/small.toml", "--progress", "plain"]
    for setting in [*SETTINGS, f"run.dir={run_dir}"]:
        command += ["--set", setting]
    log = open(args.scratch / "run.log", "w")
    started = [subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)]
    try:
        endpoints = wait_for("the coordinator", lambda: json.loads((run_dir / "endpoints.json").read_text()))
        http = endpoints["http"]
        members = {}
        for name, executable in MEMBERS.items():
            command = [executables / executable, "--coordinator", endpoints["url"], "--id", name, "--metrics", "127.0.0.1:0"]
            members[name] = subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)
            started.append(members[name])
        process, prometheus = start_prometheus(args.scratch, http)
        started.append(process)
        wait_for("learner and workers", lambda: len(json.loads(get(f"http://{http}/sd"))) == len(MEMBERS))
        faults = check_intervals() + check_panels(prometheus, started[0]) + check_labels(prometheus)
        faults += check_pages(http) if started[0].poll() is None else ["the run ended too early"]
        faults += check_lost_learner(prometheus, http, members["learner-0"])
        rules = [r for g in json.loads(get(f"{prometheus}/api/v1/rules"))["data"]["groups"] for r in g["rules"]]
        faults += [f"rule {r['name']}: {r.get('lastError')}" for r in rules if r["health"] == "err"]
        wanted = (ROOT / "deploy/prometheus/alerts.yml").read_text().count("- alert:")
        faults += [] if len(rules) == wanted else [f"{len(rules)} rules are loaded, not {wanted}"]
    finally:
        # After SIGTERM, a worker would wait for the coordinator to take its last groups.
        for process in started:
            process.kill()
        for process in started:
            process.wait(timeout=30)
    if faults:
        print(*faults, (args.scratch / "run.log").read_text()[-2000:], sep="\n")
        sys.exit(1)
    print("dashboards: ok")


main()
