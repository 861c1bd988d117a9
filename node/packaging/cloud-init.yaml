#cloud-config
# Joins a new Debian machine to a running cluster. Fill in the invitation, and the five values at the top of the script.
write_files:
  # Every user of the machine may be able to read user data. So it holds no secret but an invitation for one use.
  - path: /run/keepstone-invitation
    permissions: "0600"
    content: INVITATION
  - path: /usr/local/sbin/keepstone-join
    permissions: "0700"
    content: |
      #!/bin/sh
      set -eu
      package=https://example.com/keepstone_0.6.0_amd64.deb
      package_sha256=SHA256
      disks="/dev/disk/by-id/FIRST /dev/disk/by-id/SECOND"
      zone=b
      address=$(hostname --fqdn):7100

      if ! command -v keepstone >/dev/null; then
        curl --fail --silent --show-error --location --retry 5 --output /var/cache/keepstone.deb "$package"
        echo "$package_sha256  /var/cache/keepstone.deb" | sha256sum --check
        apt-get install --yes /var/cache/keepstone.deb
      fi

      set --
      for disk in $disks; do
        # This may run again. Only a disk without any file system or partition table is formatted.
        signatures=$(wipefs --no-act "$disk")
        [ -n "$signatures" ] || mkfs.ext4 -q -m 0 -L keepstone "$disk"
        if [ "$(blkid --probe --match-tag LABEL --output value "$disk")" != keepstone ]; then
          echo "$disk holds other data and was not changed. Name another disk, or wipe it. Then run $0 again." >&2
          exit 1
        fi
        uuid=$(blkid --probe --match-tag UUID --output value "$disk")
        folder=/srv/keepstone/$uuid
        grep -q "$uuid" /etc/fstab || echo "UUID=$uuid $folder ext4 noatime,nofail,x-systemd.before=keepstone.service 0 2" >>/etc/fstab
        mkdir -p "$folder"
        mountpoint -q "$folder" || mount -o noatime "$disk" "$folder"
        install -d -o keepstone -g keepstone -m 0700 "$folder/drive"
        set -- "$@" "$folder/drive"
      done

      if [ ! -e /etc/keepstone/node.toml ]; then
        runuser -u keepstone -- keepstone node join --no-serve --token-file - --zone "$zone" --address "$address" "$@" \
          </run/keepstone-invitation
      fi
      rm -f /run/keepstone-invitation
      systemctl enable --now keepstone

packages: [ca-certificates, curl, e2fsprogs]
runcmd:
  - [/usr/local/sbin/keepstone-join]
