"""Measures how many network round trips a training step waits for.

    apt-get install iproute2 nftables
    python3 bench/distance.py

The coordinator, the learner and one worker each run on a host made of namespaces, which needs root. The coordinator's
link is delayed. The job is digits-grpo with 128 prompts a step. The executables are in $QUORUM_BIN, or target/release.

Each round trains once at every round trip, in alternating order, so that other load on the machine falls on all alike.
A step does the same work in every run, and is compared with the same step at 0 ms in its round. Each run has one delay
from its start, because TCP takes seconds to adapt to a change.

On a noisy machine, add a long round trip such as 400 ms. It gives an upper bound, because less of the waiting hides
behind computation. The exit status is 1 if a step waits for more than 25 round trips at 100 ms.
"""

import argparse
import statistics
import sys
import tempfile
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/hosts"))

from harness.cluster import Cluster
from harness.host import SHARED
from harness.network import SUBNET, Network

JOB = "--preset digits-grpo --set rollout.prompts_per_step=128 --set eval.enabled=false"
# The first step includes joining and loading, and the last a checkpoint.
UNMEASURED_STEPS = 2
# In timing.jsonl, these add up to step_seconds.
PHASES = ["wait_seconds", "sample_seconds", "train_seconds"]
LIMIT_MILLISECONDS = 100
LIMIT_ROUND_TRIPS = 25

# A row of timing.jsonl.
Timing = dict[str, float]


@dataclass
class Run:
    timings: list[Timing]
    weights: str


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--round-trips", type=int, nargs="+", default=[20, 100], metavar="MS", help="besides 0")
    parser.add_argument("--rounds", type=int, default=3, help="runs at each round trip")
    parser.add_argument("--steps", type=int, default=4, help="measured steps in each run")
    parser.add_argument(
        "--congestion-control",
        default=Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip(),
        metavar="NAME",
        help="the hosts' default, such as cubic or bbr; 'lock cubic' keeps Quorum from choosing BBR",
    )
    parser.add_argument("--certs", action="store_true", help="use `quorum certs`, for releases without --host")
    options = parser.parse_args()
    if min(options.round_trips) < 1 or options.rounds < 1 or options.steps < 2:
        parser.error("give round trips above 0, and at least one round of two steps")
    return options


def train(network: Network, milliseconds: int, options: argparse.Namespace) -> Run:
    cluster = Cluster(network)
    learner = network.add_host("learner", shares_folder=True)
    worker = network.add_host("worker")
    # At 0 ms too, so that the cost of passing frames through Python cancels out.
    network.move_away(cluster.host, milliseconds / 1000)
    for host in network.hosts:
        host.namespace.configure(f"ip route replace {SUBNET} dev eth0 congctl {options.congestion_control}")

    steps = options.steps + UNMEASURED_STEPS
    job = f"{JOB} --set run.steps={steps}"
    if options.certs:
        # The learners of those releases read the bundled model from the coordinator's cache.
        cluster.host.environment["XDG_CACHE_HOME"] = str(SHARED / "cache")
        cluster.train_with_certificates(job, learner, worker)
    else:
        cluster.train(job)
        learner.start(cluster.lines.learner)
        worker.start(cluster.lines.worker)
    for step in range(1, steps + 1):
        cluster.reach_step(step)
    weights = cluster.finish()
    timings = cluster.read_steps("timing.jsonl")
    return Run(timings[1:-1], weights)


def measure(options: argparse.Namespace) -> dict[int, list[Timing]]:
    """The measured steps at each round trip in milliseconds, in the same order for all."""
    order = sorted({0, *options.round_trips})
    timings: dict[int, list[Timing]] = {milliseconds: [] for milliseconds in order}
    all_weights = set()
    for round_index in range(options.rounds):
        for milliseconds in order:
            with tempfile.TemporaryDirectory() as folder, closing(Network(Path(folder))) as network:
                run = train(network, milliseconds, options)
            timings[milliseconds] += run.timings
            all_weights.add(run.weights)
            seconds = " ".join(f"{timing['step_seconds']:.2f}" for timing in run.timings)
            print(f"round {round_index + 1}, {milliseconds} ms: {seconds} s", file=sys.stderr)
        order.reverse()
    if len(all_weights) != 1:
        sys.exit("the runs ended with different weights")
    return timings


def count_round_trips(timings: dict[int, list[Timing]], milliseconds: int, key: str) -> list[float]:
    """For each step, the time that the delay adds to `key`, in round trips."""
    pairs = zip(timings[0], timings[milliseconds], strict=True)
    return [(far[key] - near[key]) * 1000 / milliseconds for near, far in pairs]


def format_spread(values: list[float], decimals: int) -> str:
    lower, median, upper = statistics.quantiles(values, n=4, method="inclusive")
    style = f"z.{decimals}f"
    return f"{median:{style}} [{lower:{style}}, {upper:{style}}]"


def print_table(timings: dict[int, list[Timing]]) -> None:
    print("| Round trip | Seconds per step | Round trips per step | In waiting | In sampling | In training |")
    print("|---|---|---|---|---|---|")
    for milliseconds, steps in timings.items():
        seconds = [timing["step_seconds"] for timing in steps]
        cells = [f"{milliseconds} ms", format_spread(seconds, decimals=2)]
        for key in ["step_seconds", *PHASES]:
            if milliseconds == 0:
                cells.append("")
            else:
                cells.append(format_spread(count_round_trips(timings, milliseconds, key), decimals=1))
        print(f"| {' | '.join(cells)} |")


def main() -> None:
    options = parse_options()
    timings = measure(options)
    print(f"Medians [quartiles] of {len(timings[0])} steps. TCP congestion control: {options.congestion_control}.\n")
    print_table(timings)
    if LIMIT_MILLISECONDS in timings:
        round_trips = statistics.median(count_round_trips(timings, LIMIT_MILLISECONDS, "step_seconds"))
        if round_trips > LIMIT_ROUND_TRIPS:
            sys.exit(f"at {LIMIT_MILLISECONDS} ms, a step waits for more than {LIMIT_ROUND_TRIPS} round trips")


if __name__ == "__main__":
    main()
