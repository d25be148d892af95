"""`python3 -m quorum_torch check|serve PROTOCOL DEVICE`, as the learner calls it."""

import gc
import sys

from . import SetupError, environment


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit("Quorum's learner starts this package; to test it, run: quorum doctor")
    command, protocol, device = sys.argv[1:]
    if command == "check":
        try:
            print(environment.check(int(protocol), device))
        except SetupError as error:
            sys.exit(str(error))
        return
    # Importing torch takes seconds, which a check on the CPU can spare.
    from .channel import Channel

    requests, checkpoints = Channel.inherited()
    # The imports make a million lasting objects, which the collector would visit again and again.
    gc.disable()
    from .serve import serve

    gc.freeze()
    gc.enable()
    serve(requests, checkpoints, device)


main()
