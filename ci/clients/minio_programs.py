"""The command line of the drivers that start MinIO and Keepstone side by side."""

import argparse
import os


def parser_with_programs(description: str | None, **further: str) -> argparse.ArgumentParser:
    """A parser with `--keepstone`, `--minio` and `--mc`. Under `cargo ci clients`, variables give their defaults.

    `further` has the defaults of further programs, each as what follows the path of the conda environment.
    """
    parser = argparse.ArgumentParser(description=description)
    conda = os.environ.get("KEEPSTONE_CONDA")
    programs = {"keepstone": os.environ.get("KEEPSTONE_BINARY")}
    programs |= {name: conda and conda + rest for name, rest in ({"minio": "/bin/minio", "mc": "/bin/mc"} | further).items()}
    for name, default in programs.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=os.path.abspath, default=default, required=not default, metavar="PATH")
    # `cargo ci clients` passes its sample files to every driver.
    parser.add_argument("files", nargs="*", help=argparse.SUPPRESS)
    return parser
