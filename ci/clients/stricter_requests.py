"""The requests of S3 that Keepstone may deny although MinIO allows them under the same policies."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

Statement = dict[str, Any]

MANUAL = Path(__file__).parents[2] / "docs/operating/move-from-minio.md"
# At MinIO, a user's id is its name.
USER_VARIABLE = re.compile(r"\$\{aws:user(?:name|id)\}")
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
    # The key's user, which is the parent of a service account.
    user: str

    @property
    def kind(self) -> str:
        """A request on an object, without the object."""
        return self.request.rpartition(" ")[0]

    @property
    def path(self) -> str:
        """The object, as `BUCKET/KEY`."""
        return self.request.rpartition(" ")[2]

    def also_denies(self, kind: str) -> bool:
        """Whether Keepstone denies this other request on the same object. That answer is compared with MinIO's too."""
        return not self.ours[f"{kind} {self.path}"]

    def has(self, effect: str, action: str, without: str) -> bool:
        """Whether a statement names `action`, and not `without`."""
        return any(each["Effect"] == effect and names(each, action) and not names(each, without) for each in self.statements)

    def is_covered(self, statement: Statement, *spellings: str) -> bool:
        """Whether the statement's resources include the one with these spellings."""
        patterns = [USER_VARIABLE.sub(self.user, pattern) for pattern in resources(statement)]
        return any(fnmatchcase(each, pattern) for each in spellings for pattern in patterns) != is_negated(statement)

    def is_denied_only_here(self, statement: Statement) -> bool:
        """Whether the statement denies S3's action on this object, and misses what MinIO asks for in its place."""
        action, at_minio = ASKED[self.kind]
        # In place of an object's ACL, MinIO asks for a right on the bucket.
        is_missed = not names(statement, at_minio) or (at_minio == "GetBucketPolicy" and not self.covers_bucket(statement))
        return statement["Effect"] == "Deny" and names(statement, action) and self.is_covered(statement, self.path) and is_missed

    def covers_bucket(self, statement: Statement) -> bool:
        """In a user's policy, MinIO also matches a bucket as `BUCKET/`."""
        bucket = self.path.partition("/")[0]
        return self.is_covered(statement, bucket, bucket if "Principal" in statement else f"{bucket}/")

    def loses_acl_by(self, statement: Statement) -> bool:
        """Whether the statement is about a part of a bucket, and so allows this object's ACL only at MinIO, or denies it only here."""
        action, at_minio = ASKED[self.kind]
        if is_of_whole_buckets(statement):
            return False
        if statement["Effect"] == "Allow":
            return names(statement, at_minio) and self.covers_bucket(statement)
        # Such a Deny grows to all objects of the buckets that it names. With NotResource, it grows to all objects.
        is_reached = self.is_covered(statement, self.path) or self.covers_bucket(statement) or is_negated(statement)
        return (names(statement, action) or names(statement, at_minio)) and is_reached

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


def is_negated(statement: Statement) -> bool:
    return bool(statement.get("NotResource"))


def resources(statement: Statement) -> list[str]:
    """The patterns of its Resource or NotResource."""
    return [arn.removeprefix("arn:aws:s3:::") for arn in statement.get("Resource") or statement.get("NotResource", [])]


def is_of_whole_buckets(statement: Statement) -> bool:
    listed = resources(statement)
    # In a bucket policy, `BUCKET/*` leaves the bucket itself out.
    lacks_bucket = "Principal" in statement and any(each.endswith("/*") and each[:-2] not in listed for each in listed)
    return not lacks_bucket and all(re.fullmatch(r"[\w-]*(\*|\*?/\*)", each) or f"{each}/*" in listed for each in listed)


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
    "a Deny that covers S3's action": lambda denial: denial.kind in ASKED and any(map(denial.is_denied_only_here, denial.statements)),
    "also needs the right to read that version": lambda denial: (
        denial.kind == "GET attributes of a version"
        and (denial.also_denies("GET  of a version") or denial.has("Allow", "GetObjectVersionAttributes", "GetObjectVersion"))
    ),
    "a tag can forbid it, but never allows it": lambda denial: (
        denial.kind in ("PUT copy", "GET attributes", "GET attributes of a version") and denial.reads_by_tag
    ),
    "only from a statement about whole buckets": lambda denial: (
        denial.kind.startswith("GET acl") and any(map(denial.loses_acl_by, denial.statements))
    ),
}


def excuse(denial: Denial) -> str | None:
    """The manual's words for this denial, if it has any."""
    words = next((words for words, covers in STRICTER.items() if covers(denial)), None)
    assert not words or words in MANUAL.read_text(), f'{MANUAL.name} no longer says "{words}"'
    return words
