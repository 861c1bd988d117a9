"""The requests of S3 that Keepstone may deny although MinIO allows them under the same policies."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

Statement = dict[str, Any]

MANUAL = Path(__file__).parents[2] / "docs/operating/move-from-minio.md"
# The action that S3 asks for, and the one that MinIO asks for in its place.
ASKED = {
    "GET  of a version": ("GetObjectVersion", "GetObject"),
    "GET tagging of a version": ("GetObjectVersionTagging", "GetObjectTagging"),
    "PUT tagging of a version": ("PutObjectVersionTagging", "PutObjectTagging"),
    "GET acl": ("GetObjectAcl", "GetBucketPolicy"),
    "GET acl of a version": ("GetObjectVersionAcl", "GetBucketPolicy"),
}


@dataclass(frozen=True)
class Denial:
    """A request that only MinIO allows."""

    # As `Prober` names it.
    request: str
    # Keepstone's answers to all requests of the same key.
    ours: dict[str, bool]
    # The originals from all policies that apply to the key.
    statements: list[Statement]

    @property
    def kind(self) -> str:
        """A request on an object, without the object."""
        return self.request.rpartition(" ")[0]

    def also_denies(self, kind: str) -> bool:
        """Whether Keepstone denies this other request on the same object. That answer is compared with MinIO's too."""
        return not self.ours[f"{kind} {self.request.rpartition(' ')[2]}"]

    def has(self, effect: str, action: str, without: str) -> bool:
        """Whether a statement names `action`, and not `without`."""
        return any(each["Effect"] == effect and names(each, action) and not names(each, without) for each in self.statements)

    @property
    def reads_by_tag(self) -> bool:
        keys = (key for each in self.statements for keys in each.get("Condition", {}).values() for key in keys)
        return any(key.startswith("s3:ExistingObjectTag/") for key in keys)

    @property
    def lists_all_buckets(self) -> bool:
        """Whether some statement names that action, and each that does allows it without any limit."""
        named = [each for each in self.statements if names(each, "ListAllMyBuckets")]
        is_unlimited = ("arn:aws:s3:::*" in each.get("Resource", []) and "Condition" not in each for each in named)
        return bool(named) and all(is_unlimited) and all(each["Effect"] == "Allow" for each in named)


def names(statement: Statement, action: str) -> bool:
    return any(fnmatchcase(f"s3:{action}", pattern) for pattern in statement["Action"])


def is_of_whole_buckets(statement: Statement) -> bool:
    resources = [arn.removeprefix("arn:aws:s3:::") for arn in statement.get("Resource") or statement.get("NotResource", [])]
    return all(re.fullmatch(r"[\w-]*(\*|\*?/\*)", resource) or f"{resource}/*" in resources for resource in resources)


def denies_acl_on_keys(statement: Statement, kind: str) -> bool:
    """MinIO asks for a right on the bucket in place of an object's ACL, so a Deny that names only keys misses it."""
    is_of_keys = all("/" in arn for arn in statement.get("Resource", [""]))
    return kind.startswith("GET acl") and statement["Effect"] == "Deny" and names(statement, ASKED[kind][0]) and is_of_keys


# By the words with which the manual says so.
STRICTER: dict[str, Callable[[Denial], bool]] = {
    "also needs `s3:PutObjectTagging`": lambda denial: denial.kind == "PUT with tags" and denial.also_denies("PUT tagging"),
    "also needs `s3:GetObjectTagging` on the source": lambda denial: (
        denial.kind == "PUT copy" and (denial.also_denies("GET tagging") or denial.also_denies("PUT tagging of the spare"))
    ),
    "also needs `s3:GetObject`, because": lambda denial: (
        denial.kind == "PUT if-match" and (denial.also_denies("GET ") or denial.reads_by_tag)
    ),
    "needs `s3:ListAllMyBuckets` on all resources": lambda denial: (
        denial.request.startswith("ListBuckets") and not denial.lists_all_buckets
    ),
    "needs a signature, whatever a bucket policy allows": lambda denial: (
        bool(re.fullmatch(r"PUT [\w-]+", denial.request)) and {"Principal" in each for each in denial.statements} == {True}
    ),
    "a Deny of either `s3:ListBucket` or": lambda denial: (
        "?versions" in denial.request
        and (denial.has("Deny", "ListBucket", "ListBucketVersions") or denial.has("Deny", "ListBucketVersions", "ListBucket"))
    ),
    "a Deny that covers S3's action": lambda denial: (
        denial.kind in ASKED
        and (denial.has("Deny", *ASKED[denial.kind]) or any(denies_acl_on_keys(each, denial.kind) for each in denial.statements))
    ),
    "also needs the right to read that version": lambda denial: (
        denial.kind == "GET attributes of a version"
        and (denial.also_denies("GET  of a version") or denial.has("Allow", "GetObjectVersionAttributes", "GetObjectVersion"))
    ),
    "a tag can forbid it, but never allows it": lambda denial: (
        denial.kind in ("PUT copy", "GET attributes", "GET attributes of a version") and denial.reads_by_tag
    ),
    "only from a statement about whole buckets": lambda denial: (
        denial.kind.startswith("GET acl")
        and any(names(each, "GetBucketPolicy") and not is_of_whole_buckets(each) for each in denial.statements)
    ),
}


def excuse(denial: Denial) -> str | None:
    """The manual's words for this denial, if it has any."""
    words = next((words for words, covers in STRICTER.items() if covers(denial)), None)
    assert not words or words in MANUAL.read_text(), f'{MANUAL.name} no longer says "{words}"'
    return words
