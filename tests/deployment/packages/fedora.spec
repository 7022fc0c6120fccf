# An etcd package like those of Fedora and CentOS: the same settings and data directory, and no restart after an upgrade. `programs` names a
# folder with etcd and etcdctl, and `unit` the unit file.
Name: etcd
Version: 3.4.23
Release: 1
Summary: A package like that of a distribution
License: Apache-2.0
AutoReqProv: no

%description
%{summary}.

%install
mkdir -p %{buildroot}/usr/bin %{buildroot}/usr/lib/systemd/system %{buildroot}/etc/etcd %{buildroot}/var/lib/etcd
cp %{programs}/etcd %{programs}/etcdctl %{buildroot}/usr/bin
cat > %{buildroot}/etc/etcd/etcd.conf <<EOF
ETCD_DATA_DIR="/var/lib/etcd/default.etcd"
ETCD_LISTEN_CLIENT_URLS="http://localhost:2379"
ETCD_NAME="default"
ETCD_ADVERTISE_CLIENT_URLS="http://localhost:2379"
EOF
cp %{unit} %{buildroot}/usr/lib/systemd/system/etcd.service

%pre
getent group etcd > /dev/null || groupadd -r etcd
getent passwd etcd > /dev/null || useradd -r -g etcd -d /var/lib/etcd -s /sbin/nologin etcd

%files
/usr/bin/*
/usr/lib/systemd/system/etcd.service
%config(noreplace) /etc/etcd/etcd.conf
%attr(-,etcd,etcd) %dir /var/lib/etcd
