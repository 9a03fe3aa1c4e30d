# Builds the disk image of the guests in the current directory. image.rs lists the results.

system=linux-image-amd64,systemd-sysv,udev,dbus,libpam-systemd,apparmor,ca-certificates,openssh-server,sudo
tools=e2fsprogs,iproute2,procps,curl,busybox,dnsmasq-base,default-jre-headless,libc6-i386
neighbours=docker.io,ufw,firewalld,network-manager,systemd-resolved,nfs-kernel-server,samba
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
[ -n "$mirror" ] || { echo "apt knows no mirror of Debian: run apt-get update" >&2; exit 1; }

# The default initramfs has hundreds of modules, and an emulator unpacks it slowly.
mkdir -p early/etc/initramfs-tools/conf.d
echo MODULES=list >early/etc/initramfs-tools/conf.d/modules
printf 'virtio_pci\nvirtio_blk\ncrc32c_generic\next4\n' >early/etc/initramfs-tools/modules
mmdebstrap --variant=apt --include="$system,$tools,$neighbours" --aptopt='Acquire::Check-Valid-Until "false"' \
    --dpkgopt=force-unsafe-io --setup-hook='sync-in early /' bookworm root "$mirror"
mount -t proc proc root/proc

# Each scenario enables the neighbours that it needs. Periodic jobs would only slow the guests down.
systemctl --root=root disable docker.service docker.socket containerd ufw firewalld NetworkManager \
    NetworkManager-wait-online NetworkManager-dispatcher systemd-resolved nfs-server nfs-blkmap nfs-client.target \
    rpcbind.service rpcbind.socket smbd nmbd samba-ad-dc
systemctl --root=root mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
    e2scrub_reap fstrim.timer ldconfig systemd-journal-catalog-update getty@tty1 getty-static serial-getty@ttyS0
systemctl --root=root enable systemd-networkd
systemctl --root=root disable systemd-networkd-wait-online

rm -f root/etc/hostname root/etc/resolv.conf root/etc/machine-id root/var/lib/dbus/machine-id
touch root/etc/machine-id
echo "nameserver $GATEWAY" >root/etc/resolv.conf
printf '127.0.0.1 localhost\n127.0.1.1 guest1 guest2 guest3\n' >root/etc/hosts
echo '/dev/vda / ext4 errors=remount-ro 0 1' >root/etc/fstab
printf '%s\n' '[Match]' 'Name=en*' '[Network]' DHCP=ipv4 '[DHCPv4]' ClientIdentifier=mac UseDomains=yes \
    UseHostname=no >root/etc/systemd/network/lan.network

ssh-keygen -q -t ed25519 -N '' -C guests -f key
chroot root useradd --create-home --shell /bin/bash --password '*' user
echo 'user ALL=(ALL) NOPASSWD: ALL' >root/etc/sudoers.d/user
for home in root home/user; do install -D -m 644 key.pub "root/$home/.ssh/authorized_keys"; done

# The guests trust the authority that certifies the stand-in for Docker Hub.
certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 "$@"; }
certify -subj /CN=guests -keyout authority.key -out root/usr/local/share/ca-certificates/guests.crt
certify -subj "/CN=$HUB" -keyout hub.key -out hub.crt -CAkey authority.key \
    -CA root/usr/local/share/ca-certificates/guests.crt \
    -addext "subjectAltName=DNS:$HUB" -addext basicConstraints=CA:FALSE
chroot root update-ca-certificates

umount root/proc
cp root/boot/vmlinuz-* kernel
cp root/boot/initrd.img-* initrd
mkfs.ext4 -q -E lazy_itable_init=0 -d root disk 8G
rm -r --one-file-system root early authority.key
