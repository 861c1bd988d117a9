#!/bin/sh
# tarball.sh BINARY FOLDER: packs a `keepstone` binary with its licence, systemd unit and alerts into FOLDER. `cargo ci package` calls it.
set -eu
umask 022
binary=$(realpath "$1")
here=$(dirname "$(realpath "$0")")
version=$("$binary" -V)
name=keepstone-${version#keepstone }-linux-$(uname -m)
# The time of the commit, so that one binary always gives the same tarball.
time=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || date +%s)}

cd "$2"
install -D "$binary" "$name/keepstone"
install -m 0644 -t "$name" "$here/../../LICENSE" "$here/keepstone.service" "$here/alerts.yaml"
tar --create --file "$name.tar" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$time" --remove-files "$name"
gzip --no-name "$name.tar"
