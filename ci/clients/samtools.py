"""samtools, as of Debian. Before 1.23 it looks for the letters `ETag:` in a response, and can exit with 0 after storing nothing."""

import os
import random
from pathlib import Path

from report import BIN, ENDPOINT, HOST, compare_files, must, run, step

os.environ |= {"HTS_S3_HOST": HOST, "HTS_S3_ADDRESS_STYLE": "path"}
BUCKET = "samtools-bucket"
FOLDER = f"s3+http://{BUCKET}"
READ_BASES = 1000


def aws(*arguments: str) -> str:
    return run(f"{BIN}/aws", "--endpoint-url", ENDPOINT, *arguments)


def put(name: str, reads: int, parts: int) -> None:
    """Sorts so many drawn reads into the store, and into a local file that must then have the same bytes."""
    draw = random.Random(reads)
    with Path(f"{name}.sam").open("w") as alignments:
        alignments.write("@SQ\tSN:one\tLN:10000000\n")
        for read in range(reads):
            bases = "".join(draw.choices("ACGT", k=READ_BASES))
            alignments.write(f"r{read}\t0\tone\t{draw.randrange(1, 9_000_000)}\t60\t{READ_BASES}M\t*\t0\t0\t{bases}\t*\n")
    for target in f"{name}.bam", f"{FOLDER}/{name}.bam":
        run("samtools", "sort", "--no-PG", "-l", "0", "-o", target, f"{name}.sam")
    aws("s3", "cp", f"s3://{BUCKET}/{name}.bam", "stored.bam")
    compare_files(f"{name}.bam", "stored.bam")
    etag = aws("s3api", "head-object", "--bucket", BUCKET, "--key", f"{name}.bam", "--query", "ETag")
    must(parts == 1 or f"-{parts}" in etag, f"the ETag {etag} is not that of {parts} parts")


def region() -> None:
    """With an index, samtools reads only the range that it needs."""
    found = []
    for file in "large.bam", f"{FOLDER}/large.bam":
        run("samtools", "index", file)
        found.append(run("samtools", "view", "-X", file, f"{file}.bai", "one:8000000-8100000"))
    must(found[0] and found[0] == found[1], "the store gives other reads than the local file")


def create() -> None:
    aws("s3", "mb", f"s3://{BUCKET}")


if step("create", create):
    step("put", put, "small", 10, 1)
    step("multipart", put, "large", 8000, 3)
    step("range", region)
