#!/bin/sh
# base.sh FOLDER SUITE: makes a minimal Debian SUITE in FOLDER/root, in place of a pulled image. FOLDER/pool gets the packages that builds
# and containers install, as they have no network. Both are kept.
set -eu
packages="adduser ca-certificates curl dbus gcc libc6-dev systemd systemd-sysv"
mkdir -p "$1/pool/partial"
cd "$1"
if [ ! -d root ]; then
    echo "installing Debian $2 in $1"
    rm -rf --one-file-system unfinished
    unshare --mount debootstrap --variant=minbase --force-check-gpg "$2" unfinished >debootstrap.log
    mv unfinished root
fi
if [ "$(cat packages 2>/dev/null)" != "$packages" ]; then
    set -- -qq -o "Dir=$PWD/root" -o "Dir::State::status=$PWD/root/var/lib/dpkg/status" -o "Dir::Cache::archives=$PWD/pool"
    apt-get "$@" update
    # shellcheck disable=SC2086
    apt-get "$@" install --download-only --no-install-recommends $packages
    (cd pool && dpkg-scanpackages . >Packages)
    echo "$packages" >packages
fi
