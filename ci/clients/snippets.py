"""The lines that `keepstone up` prints to be pasted: first those for a shell, then those for Python, and both once more."""

import os
import sys

from report import BIN, must, run, step

with open(os.environ["KEEPSTONE_PRINTED"]) as log:
    PRINTED = log.read()
# The lines themselves set the endpoint and the keys.
for name in [name for name in os.environ if name.startswith("AWS_") and not name.endswith(("_FILE", "_DISABLED"))]:
    del os.environ[name]
os.environ["PATH"] = BIN + os.pathsep + os.environ["PATH"]


def snippet(heading):
    """What stands below a heading, up to an empty line."""
    return PRINTED.split(f"\n{heading}:\n", 1)[1].split("\n\n", 1)[0] + "\n"


def awscli():
    must("greeting.txt" in run("bash", "-e", "-c", snippet("awscli")), "what was written is not listed")


def boto3():
    must("world" in run(sys.executable, "-c", snippet("boto3")), "what was written does not come back")


step("pasted awscli", awscli)
step("pasted boto3", boto3)
step("pasted awscli again", awscli)
step("pasted boto3 again", boto3)
