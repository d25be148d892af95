#!/usr/bin/env python3
"""Says which dependencies cargo compiles more than once because different builds ask for different features of them, and what they differ in.

Builds are compared in the order in which people make them: the executables, all tests, the tools, the benchmarks. Compiles
nothing. Whatever is printed belongs into core/Cargo.toml. `cargo --unit-graph` is unstable, hence RUSTC_BOOTSTRAP; the build itself needs no such thing.
"""
import json
import os
import subprocess
import sys

BUILDS = {
    "the executables": ["build"],
    "all tests": ["test", "--workspace"],
    "the tests of the labels": ["test", "-p", "quorum-votes"],
    "the tools": ["build", "-p", "xtask"],
    "the benchmarks": ["build", "-p", "quorum-bench"],
}


def units(arguments):
    """Every compiled library of other people's: (name, for the host, options of the compiler) and its features."""
    command = ["cargo", *arguments, "--release", "--locked", "-Z", "unstable-options", "--unit-graph"]
    out = subprocess.run(command, check=True, capture_output=True, text=True, env={**os.environ, "RUSTC_BOOTSTRAP": "1"})
    for unit in json.loads(out.stdout)["units"]:
        package = unit["pkg_id"].split("#")[-1]
        if unit["pkg_id"].startswith("registry") and unit["mode"] == "build" and unit["target"]["kind"] != ["custom-build"]:
            yield (package, unit["platform"] is None, unit["profile"]["opt_level"]), frozenset(unit["features"])


def main():
    known, differences = {}, []
    for build, arguments in BUILDS.items():
        for unit, features in units(arguments):
            before = known.setdefault(unit, [features])
            if features not in before:
                before.append(features)
                more, fewer = sorted(features - before[0]), sorted(before[0] - features)
                differences.append(f"{unit[0]} for {build}: {'with ' + ', '.join(more) if more else ''}{' without ' + ', '.join(fewer) if fewer else ''}")
    print("\n".join(differences) or "every build shares its dependencies with the others")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
