"""One rank of Quorum's learner on FSDP2. The Rust learner starts it, and owns batches, objectives and commits."""

# Must equal PROTOCOL in learner/src/backend/torch/process.rs.
PROTOCOL = 2


class SetupError(Exception):
    """A problem that the user can fix. Its message is shown without a traceback."""
