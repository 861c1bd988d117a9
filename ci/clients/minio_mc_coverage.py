"""Reads the commands and flags of `mc` from its help, and finds those that no story has."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from minio_mc import ADMIN, NO_KEY, STORIES, variables

# All but `admin` call MinIO's company.
LEFT_OUT = {"admin", "license", "support", "update"}
# These send no request.
LEFT_OUT |= {"alias list", "alias remove", "alias import", "alias export", "share list"}
# These flags do not reach the server: `mc` filters, paces, confirms or prints by them.
LOCAL_EVERYWHERE = {"--older-than", "--newer-than", "--dry-run", "--max-workers", "--dangerous"}
LOCAL = {
    "find": "--ignore --path --print --regex --smaller --maxdepth",
    "head": "--lines",
    "ilm rule list": "--expiry --transition",
    "mirror": "--exclude-bucket --exclude-storageclass --monitoring-address --retry --summary --skip-errors",
    "ping": "--error-count --exit --interval",
    "pipe": "--concurrent",
    "replicate list": "--status",
    "replicate status": "--backlog --nodes",
    "rm": "--stdin",
    "tag set": "--exclude-folders",
    "tree": "--depth",
    "undo": "--last",
}
# These need what the refused `replicate add` or `idp ldap add` would have made, so they fail before their flags matter.
WITHOUT_SUBJECT = {"replicate update", "idp ldap accesskey create-with-login"}


def uncovered(mc: str, home: Path) -> set[str]:
    """The commands of this release of `mc`, and the flags of each, that no story has."""
    cases = [case if isinstance(case, tuple) else (case, None) for story in STORIES.values() for case in story]

    def help_of(command: str) -> str:
        arguments = [mc, *command.split(), "--help"]
        return subprocess.run(arguments, env=variables(mc, home), check=False, capture_output=True, text=True).stdout

    def below(command: str) -> Iterator[str]:
        if command in LEFT_OUT:
            return
        text = help_of(command)
        own = [(line, expected) for line, expected in cases if line.startswith(f"{command} ")]
        if "USAGE:" not in text:
            yield f"{command}, whose help cannot be read"
        elif names := commands(text):
            for name in names:
                yield from below(f"{command} {name}".strip())
        elif not own:
            yield command
        # The admin API is refused by its path, whatever the flags say.
        elif command not in WITHOUT_SUBJECT and any(expected not in (ADMIN, NO_KEY) for _, expected in own):
            given = {word for line, _ in own for word in line.split()}
            yield from (f"{command} {flag}" for flag in flags(text) - given - common - set(LOCAL.get(command, "").split()))

    common = flags(help_of("")) | LOCAL_EVERYWHERE
    return set(below(""))


def commands(text: str) -> list[str]:
    section = text.partition("COMMANDS:\n")[2].partition("FLAGS:")[0]
    return [name for name in re.findall(r"^  ([a-z][\w-]*)", section, re.MULTILINE) if name != "help"]


def flags(text: str) -> set[str]:
    """The first long name of each flag."""
    return set(re.findall(r"^ +(?:-\w(?: value)?, )?(--[\w-]+)", text.partition("EXAMPLES:")[0], re.MULTILINE))
