#!/bin/sh
# package.sh BUILD FOLDER: packs the programs `sim` and `drills` of the folder BUILD into FOLDER, with the committed files that they read.
set -eu
umask 022
build=$(realpath "$1")
root=$(dirname "$(dirname "$(realpath "$0")")")
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
name=keepstone-simulator-$version-linux-$(uname -m)

cd "$2"
install -D -s -t "$name/bin" "$build/sim" "$build/drills"
git -C "$root" archive HEAD LICENSE chaos-scenarios sim/bugs sim/lists | tar --extract --directory "$name"
git -C "$root" rev-parse --short=12 HEAD >"$name/COMMIT"
cat >"$name/README" <<'END'
Keepstone's simulator. Run it in this folder, and write `bin/sim` wherever it or the manual says `cargo sim`:

    bin/sim run smoke --seed 1 --canary lying-drive

It writes plans and pages below target/. Planted bugs (`bugs`, `--bug`) need a checkout, since they are compiled in.
END
tar --create --gzip --file "$name.tar.gz" --sort=name --owner=0 --group=0 --numeric-owner --remove-files "$name"
