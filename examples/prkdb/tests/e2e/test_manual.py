"""The example program and the commands of the manual, on their own ports in a network namespace."""

import os
import re
import signal
import subprocess
import unittest

from nodes import BIN, EXAMPLE, UNSHARE, Test, needs, needs_namespaces

ALONE = (*UNSHARE, "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
# A reader waits for a node's "ready:" before the next command.
PRELUDE = """
trap 'kill $(jobs -p); wait' EXIT
started() { until grep -qs "pid=$!$" ready; do kill -0 $!; sleep 0.05; done; }
"""


@needs("ip")
@needs_namespaces
class Manual(Test):
    def test_the_example_shows_three_healthy_nodes_until_ctrl_c(self):
        example = self.spawn(*ALONE, BIN / "prkdb_replication")
        shown = ""
        while "9091/metrics" not in shown and (line := example.stdout.readline()):
            shown += line
        self.assertEqual([shown.count(words) for words in ("Changes applied: 10", "Healthy: true", "leads")], [3, 3, 1])
        example.send_signal(signal.SIGINT)
        self.assertEqual(example.wait(60), 0)

    @needs("curl")
    def test_each_block_of_commands_runs(self):
        blocks = [
            block for page in EXAMPLE.glob("*.md") for block in re.findall(r"```bash\n(.*?)```", page.read_text(), re.S)
        ]
        self.assertGreaterEqual(len(blocks), 5)
        for number, block in enumerate(blocks):
            (self.root / str(number)).mkdir()
            script = PRELUDE + re.sub(r" &$", " >>ready & started", block, flags=re.M)
            done = subprocess.run(
                [*ALONE, "bash", "-ec", script],
                cwd=self.root / str(number),
                capture_output=True,
                text=True,
                timeout=120,
                env={"PATH": f"{BIN}:{os.environ['PATH']}"},
            )
            self.assertEqual(done.returncode, 0, block + done.stdout + done.stderr)


if __name__ == "__main__":
    unittest.main()
