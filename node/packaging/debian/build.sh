#!/bin/sh
# build.sh BINARY FOLDER: makes the Debian package of a `keepstone` binary in the empty FOLDER. `cargo ci package` calls it.
set -eu
umask 022
binary=$(realpath "$1")
here=$(dirname "$(realpath "$0")")
version=$("$binary" -V)
version=${version#keepstone }
# The time of the commit, so that one binary always gives the same package.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

cd "$2"
mkdir debian
root=debian/tmp
share=$root/usr/share
cp "$here/control" debian/
printf 'keepstone (%s) stable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' "$version" "$version" \
    "$(sed -n 's/^Maintainer: //p' debian/control)" "$(date --utc --rfc-email --date "@$SOURCE_DATE_EPOCH")" >debian/changelog

install -D "$binary" $root/usr/bin/keepstone
strip --remove-section=.comment $root/usr/bin/keepstone
install -D -m 0644 -t $root/lib/systemd/system "$here/../keepstone.service"
install -D -m 0644 -t $share/doc/keepstone "$here/copyright" debian/changelog
install -D -m 0644 -t $share/keepstone "$here/../alerts.yaml"
install -D -t $root/DEBIAN "$here/postinst" "$here/prerm" "$here/postrm"
install -D -m 0644 "$here/needrestart.conf" $root/etc/needrestart/conf.d/keepstone.conf
echo /etc/needrestart/conf.d/keepstone.conf >$root/DEBIAN/conffiles

mkdir -p $share/man/man1 $share/bash-completion/completions $share/zsh/vendor-completions $share/fish/vendor_completions.d
"$binary" manual $share/man/man1
"$binary" completions bash >$share/bash-completion/completions/keepstone
"$binary" completions zsh >$share/zsh/vendor-completions/_keepstone
"$binary" completions fish >$share/fish/vendor_completions.d/keepstone.fish
gzip -9n $share/man/man1/* $share/doc/keepstone/changelog

(cd $root && find lib usr -type f | LC_ALL=C sort | xargs md5sum >DEBIAN/md5sums)
dpkg-shlibdeps $root/usr/bin/keepstone
dpkg-gencontrol
dpkg-deb --root-owner-group -Zgzip -z6 --build $root "$PWD"
rm -r debian
