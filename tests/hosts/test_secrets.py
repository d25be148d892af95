"""Secrets are in one private file, and nowhere else."""

import json
import stat

import jobs
import pytest
from harness.cluster import NAME, RUN
from harness.printed import find_secret


def list_private_parts(lines):
    """A secret's last part is what gives access. The part before it only identifies the CA."""
    secrets = [find_secret(line) for line in (lines.learner, lines.worker, lines.dashboard)]
    return [secret.rsplit("_", 1)[1] for secret in secrets]


@pytest.mark.parametrize("output_flags", ["", "--progress json --log debug"])
def test_no_secret_reaches_a_pipe_a_run_a_report_or_an_export(cluster, output_flags):
    cluster.train(f"{jobs.NATIVE} --set run.steps=2 {output_flags}")
    members = [cluster.add_learner(), cluster.add_worker()]
    cluster.finish()

    outputs = {member.host.name: member.process.finish() for member in members}
    outputs["train"] = cluster.coordinator.output
    outputs["report"] = cluster.host.run(f"quorum report {RUN}")
    outputs["export"] = cluster.host.run(f"quorum export {RUN} --to {RUN}/exported")
    contents = {name: output.encode() for name, output in outputs.items()}
    for path in cluster.run_folder.rglob("*"):
        if path.is_file():
            contents[str(path.relative_to(cluster.run_folder))] = path.read_bytes()
    assert {"ledger.db", "config.resolved.toml", "report.html", "exported/config.json"} <= contents.keys()

    for private_part in list_private_parts(cluster.lines):
        assert len(private_part) >= 32
        leaks = [name for name, content in contents.items() if private_part.encode() in content]
        assert leaks == []


def test_the_join_file_is_private_and_the_next_run_has_other_secrets(cluster):
    cluster.train(f"{jobs.NATIVE} --progress json")
    start_line = cluster.coordinator.expect(r'\{"event":"start".*\n')
    join_file = cluster.host.locate(json.loads(start_line[0])["join_file"])
    assert join_file == cluster.host.locate(".local/state/quorum/cluster/join-7070.txt")
    assert stat.S_IMODE(join_file.stat().st_mode) == 0o600

    first_lines = cluster.lines
    cluster.coordinator.kill()
    cluster.start(f"quorum train {jobs.NATIVE} --host {NAME} --out {RUN}-2")
    assert set(list_private_parts(cluster.lines)).isdisjoint(list_private_parts(first_lines))
