#!/bin/sh
# Installs this directory for the packages' etcd.service, and starts the member unless it runs. Run it again after the files have changed.
set -eu
cd "$(dirname "$0")"
target=/etc/etcd/member
fail() { echo "install.sh: $*" >&2; exit 1; }
identity() { grep -E '^(name|initial-cluster-token):' "$1" | tr -d "\"' " | sort; }

[ "$(id -u)" = 0 ] || fail "run this as root"
[ -x /usr/bin/etcd ] || fail "install the packages first"
if [ -e $target/etcd.yml ]; then
  [ "$(identity etcd.yml)" = "$(identity $target/etcd.yml)" ] ||
    fail "this machine has another member, or one of another cluster. To replace it, stop etcd, and move $target and its data away"
elif grep -sE '^ETCD_(CONFIG_FILE|JOIN|INITIAL_CLUSTER|DISCOVERY[A-Z_]*|LISTEN_CLIENT_URLS)=' /etc/etcd/etcd.conf /etc/default/etcd >&2; then
  fail "etcd is already set up on this machine. To replace that member, remove the lines above"
fi

# A running member reads its certificates again, so each file appears at once and with its owner.
install -d -g etcd -m 750 $target
needs_restart=false
for file in *; do
  if [ ! -f "$file" ] || [ "$file" = install.sh ]; then continue; fi
  install -o etcd -g etcd -m 600 "$file" $target/.new
  [ "$file" != etcd.yml ] || sed -i -E "s|^(data-dir: +[\"']?)([^/\"' ])|\1/var/lib/etcd/\2|" $target/.new
  if cmp -s $target/.new "$target/$file"; then continue; fi
  sync $target/.new
  case $file in
    *.pem) mv $target/.new "$target/$file" ;;
    *) mv --backup=numbered $target/.new "$target/$file"; needs_restart=true ;;
  esac
done
rm -f $target/.new

if grep -qsF $target/etcd.yml "/proc/$(systemctl show --property MainPID --value etcd)/cmdline"; then
  echo "The running member uses the certificates in $target for new connections."
  if $needs_restart; then echo "Its settings have changed too. They apply from its next start."; fi
  exit
fi
install -D -m 644 /dev/stdin /etc/systemd/system/etcd.service.d/member.conf <<UNIT
[Service]
WorkingDirectory=$target
EnvironmentFile=-$target/archive.env
ExecStart=
ExecStart=/usr/bin/etcd --config-file $target/etcd.yml
# The member is not ready before the other machines are.
TimeoutStartSec=infinity
UNIT
systemctl daemon-reload
systemctl enable --quiet etcd
systemctl stop etcd
systemctl start --no-block etcd
echo "The member starts with $target/etcd.yml. 'systemctl status etcd' says what it waits for."
[ ! -d /var/lib/etcd/default ] || echo "It doesn't use /var/lib/etcd/default, which keeps the data of the package's own cluster."
