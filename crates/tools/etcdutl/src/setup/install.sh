#!/bin/sh
# Installs this directory for the packages' etcd.service, and starts the member unless it runs. Run it again after the files have changed.
set -eu
cd "$(dirname "$0")"
target=/etc/etcd/member
drop_in=/etc/systemd/system/etcd.service.d/member.conf
fail() { echo "install.sh: $*" >&2; exit 1; }
identity() { grep -E '^(name|initial-cluster-token):' "$1" | sed 's/[[:space:]]\+#.*//' | tr -d "\"' \r" | sort; }
ca_rounds() { tr -cd 0-9 <"$1/ca-rounds"; }
# Prints the lines by which somebody has made more of the package's service than a local cluster of one.
# A file whose name has one of systemd's specifiers cannot be searched, so the line that names it counts.
other_setup() (
  variables='ETCD_(CONFIG_FILE|DATA_DIR|JOIN|INITIAL_CLUSTER|DISCOVERY[A-Z_]*|LISTEN_CLIENT_URLS)'
  set -- /etc/systemd/system/etcd.service /etc/systemd/system/etcd.service.d/*.conf
  named=$(sed -nE 's/^ *EnvironmentFile *= *-?//p' "$@" 2>/dev/null | sed 's/[[:space:]]*$//')
  IFS='
'
  # shellcheck disable=SC2086 # systemd expands wildcards in these names too.
  grep -sHoE "^[^#;]*(($variables|ExecStart) *=|DAEMON_ARGS=[\"' ]*-|ETCD_ENABLE_V2 *=[\"' ]*[1tT]\w*|EnvironmentFile *=.*%.*)" \
    /etc/etcd/etcd.conf /etc/default/etcd "$@" $named | grep .
)
# An error counts too, because it may ask for a login.
serves_keys() {
  systemctl is-active --quiet etcd || return 1
  [ -x /usr/bin/etcdctl ] ||
    fail "cannot tell whether the etcd on this machine is in use. Install etcdctl's package, or run: systemctl stop etcd"
  env -i /usr/bin/etcdctl --dial-timeout 30s --command-timeout 30s get '' --from-key --keys-only --limit 1 2>&1 | grep -q .
}

[ "$(id -u)" = 0 ] || fail "run this as root"
/usr/bin/etcd --version 2>/dev/null | grep -q ^Quorate || fail "install Quorate's packages first"
for file in etcd.yml ca-rounds ./*.pem $(find . -maxdepth 1 -name archive.key -o -name root-password); do
  [ -s "$file" ] || fail "$file is empty or missing; copy the directory again"
done
if [ -e $target/etcd.yml ]; then
  [ "$(identity etcd.yml)" = "$(identity $target/etcd.yml)" ] ||
    fail "this machine has another member, or one of another cluster. To replace it, stop etcd, and move $target and its data away"
  [ ! -e $target/ca-rounds ] || [ "$(ca_rounds .)" -ge "$(ca_rounds $target)" ] ||
    fail "these files are from before a change of the CAs, and would undo it. If you want that, delete $target/ca-rounds"
fi
if ! grep -qsF $target/etcd.yml $drop_in; then
  [ ! -s $drop_in ] || fail "$drop_in has settings of yours, and the member needs that name. Rename the file"
  ! other_setup >&2 || fail "etcd is already set up on this machine. To replace it with an empty member, remove the settings above"
  ! serves_keys || fail "the etcd on this machine is in use. To replace it with an empty member, first run: systemctl stop etcd"
fi

# A running member reads its certificates again, so each file appears at once and with its owner.
install -d -g etcd -m 750 $target
install -d -m 700 $target/previous
settings=
for file in *; do
  if [ ! -f "$file" ] || [ "$file" = install.sh ]; then continue; fi
  install -o etcd -g etcd -m 600 "$file" $target/.new
  [ "$file" != etcd.yml ] || sed -i -E "s|^(data-dir: +[\"']?)([^/\"' ])|\1/var/lib/etcd/\2|" $target/.new
  if cmp -s $target/.new "$target/$file"; then
    chown etcd:etcd "$target/$file"
    continue
  fi
  [ ! -e "$target/$file" ] || cp --backup=numbered "$target/$file" $target/previous
  sync $target/.new
  mv $target/.new "$target/$file"
  case $file in
    *.pem | ca-rounds) ;;
    *) settings="$settings $file" ;;
  esac
done
rm -f $target/.new

if grep -qsF $target/etcd.yml "/proc/$(systemctl show --property MainPID --value etcd)/cmdline"; then
  echo "The running member uses the certificates in $target for new connections."
  [ -z "$settings" ] || echo "These files have changed too, and apply from its next start:$settings. The old ones are in $target/previous."
  exit
fi
install -D -m 644 /dev/stdin $drop_in <<UNIT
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
