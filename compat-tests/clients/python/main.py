"""kazoo against one server: main.py SERVER PROXY-CONTROL. ../scenario_process.py describes the output."""
import sys

import profile_options  # noqa: F401  (patches the standard library before other modules use it)

import basics
import large_values
import sessions
import story
from harness import Bench


def main():
    bench = Bench(sys.argv[1], sys.argv[2])
    for function in basics.STEPS + sessions.STEPS + story.STEPS + large_values.STEPS + [sessions.leader_change]:
        bench.step(function.__name__, function)
    print("done", flush=True)
    sys.exit(1 if bench.failed else 0)


if __name__ == "__main__":
    main()
