# Packages prebuilt files. packaging/build replaces the @...@ placeholders and passes the folder as `root`.
Name: etcd
Version: @VERSION@
Release: 1
Summary: Distributed, reliable key-value store
License: Apache-2.0
Group: System Environment/Daemons
AutoReqProv: no
Requires(pre): shadow-utils

%description
etcd keeps the most critical data of a distributed system: configuration,
service discovery, locks, elections. This is Quorate, etcd rewritten in
Rust; it takes over the data directories of etcd 3.4 to 3.7.

%install
cp -a %{root}/. %{buildroot}/

%pre
@BEFORE_UPGRADE@
# RPM would replace etcd's unmodified etcd.conf with this package's, which would change the name and the data directory.
if [ -e /etc/etcd/etcd.conf ] && ! /usr/bin/etcd --version 2> /dev/null | grep -q ^Quorate; then
  cp -p /etc/etcd/etcd.conf /etc/etcd/etcd.conf.former
fi
getent group etcd > /dev/null || groupadd -r etcd
getent passwd etcd > /dev/null || useradd -r -g etcd -d /var/lib/etcd -s /sbin/nologin -c "etcd" etcd

%post
if [ -e /etc/etcd/etcd.conf.former ]; then
  cmp -s /etc/etcd/etcd.conf /etc/etcd/etcd.conf.former || mv /etc/etcd/etcd.conf /etc/etcd/etcd.conf.rpmnew
  mv /etc/etcd/etcd.conf.former /etc/etcd/etcd.conf
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || :
[ "$1" -gt 1 ] || systemctl --no-reload preset etcd.service || :

%preun
[ "$1" -gt 0 ] || [ ! -d /run/systemd/system ] || systemctl --no-reload disable --now etcd.service || :

%postun
[ "$1" -gt 0 ] || rm -f /etc/etcd/compat.conf
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

# Restart here, because other etcd packages leave the old program running after an upgrade. A member that waits for its peers must not
# block the transaction, and a unit that was kept may have no timeout of its own.
%posttrans
[ -d /run/systemd/system ] || exit 0
timeout 90 systemctl try-restart etcd.service || echo "etcd: the member is not ready; see 'systemctl status etcd'" >&2

%files
%defattr(-,root,root)
@FILES@
%attr(0700,etcd,etcd) %dir /var/lib/etcd
