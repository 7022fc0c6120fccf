#!/bin/sh
# Installs this directory for the packages' etcd.service, and starts the member unless it runs. Run it again after the files have changed.
#
#   --check                        only refuse, or print what would change
#   --allow-invalid-certificates   also install certificates that have expired or are not yet valid
#   --allow-older-files            also install files that would undo a delivery from another copy of the cluster's directory
#   --replace-member               replace another member on this machine, and keep its files and data under other names
#
# Every refusal comes before the first change. The exit code 3 means that the files are the cause, and not the machine.
set -eu
cd "$(dirname "$0")"
export LC_ALL=C
target=/etc/etcd/member
drop_in=/etc/systemd/system/etcd.service.d/member.conf
# `etcdutl cluster restore` writes this file. It keeps the old member from starting, and names the token of the new cluster.
fence=/etc/systemd/system/etcd.service.d/quorate-restore.conf
# Names the run of the service that has outdated settings.
outdated=$target/.outdated-run

fail() { echo "install.sh: $*" >&2; exit 1; }
refuse() { echo "install.sh: $1. To go on anyway, add $2" >&2; exit 3; }

# Prints a text file as the server reads it, however an editor has saved it.
text() {
  case $(od -An -N2 -tx1 "$1" | tr -d ' ') in
    fffe | feff) iconv -f UTF-16 -t UTF-8 "$1" ;;
    *) cat "$1" ;;
  esac | sed 's/\xef\xbb\xbf//g; s/\r$//'
}
# Prints a file as it is to be installed.
content() {
  case $1 in
    etcd.yml) text etcd.yml | sed -E "s|^(data-dir: +[\"']?)([^/\"' ])|\1/var/lib/etcd/\2|" ;;
    archive.env | versions | former-tokens) text "$1" ;;
    *) cat "$1" ;;
  esac
}
# Prints the value of a key of the configuration on the standard input.
setting() {
  sed -nE "s/^$1:[[:space:]]*(\"([^\"]*)\"|'([^']*)'|([^[:space:]#]+( +[^[:space:]#]+)*)).*/\2\3\4/p" | tail -n 1
}
installed() { [ ! -e $target/etcd.yml ] || text $target/etcd.yml | setting "$1"; }
ca_rounds() { tr -cd 0-9 <"$1/ca-rounds"; }
changed_files() {
  for file in *; do
    if [ -f "$file" ] && [ "$file" != install.sh ] && ! content "$file" | cmp -s - "$target/$file"; then echo "$file"; fi
  done
}
# A member reads certificates and the password again by itself, and needs `join` only after it has lost its data.
applies_at_start() {
  case $1 in
    *.pem | root-password | *~ | *.bak | *.orig | ca-rounds | versions | former-tokens) return 1 ;;
    etcd.yml | archive.env)
      no_setting='^([[:space:]]*(#|$)|join:)'
      [ ! -e "$target/$1" ] || [ "$(content "$1" | grep -Ev "$no_setting")" != "$(text "$target/$1" | grep -Ev "$no_setting")" ]
      ;;
  esac
}
member_runs() { grep -qsF $target/etcd.yml "/proc/$(systemctl show --property MainPID --value etcd)/cmdline"; }
this_run() { systemctl show --property InvocationID --value etcd; }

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
check_machine() {
  [ "$(id -u)" = 0 ] || fail "run this as root"
  /usr/bin/etcd --version 2>/dev/null | grep -q ^Quorate || fail "install Quorate's packages first"
  for file in etcd.yml ca-rounds ./*.pem $(find . -maxdepth 1 -name archive.key -o -name root-password); do
    [ -s "$file" ] || fail "$file is empty or missing; copy the directory again"
  done
  if grep -qsF $target/etcd.yml $drop_in; then return; fi
  [ ! -s $drop_in ] || fail "$drop_in has settings of yours, and the member needs that name. Rename the file"
  ! other_setup >&2 || fail "etcd is already set up on this machine. To replace it with an empty member, remove the settings above"
  ! serves_keys || fail "the etcd on this machine is in use. To replace it with an empty member, first run: systemctl stop etcd"
}

# Prints the first and the last second of a file's first certificate, as YYYYMMDDhhmmss in UTC. A machine may lack openssl, but these
# are the first two times in a certificate, and they are text: a UTCTime has the tag 0x17, and a GeneralizedTime 0x18.
validity() {
  text "$1" | sed -n '/^-----BEGIN CERTIFICATE/,${/^-----END/q;/^-----/!p}' | base64 -di | tr '\000' '\n' |
    grep -aoE "$(printf '\027\015[0-9]{12}Z|\030\017[0-9]{14}Z')" | head -n 2 | tr -cd '0-9\n' |
    sed -E 's/^[5-9].{11}$/19&/; s/^.{12}$/20&/' | tr '\n' ' '
}
shown() { echo "$1" | sed -E 's/(....)(..)(..)(..)(..)(..)/\1-\2-\3T\4:\5:\6Z/'; }
check_certificates() {
  now=$(date -u +%Y%m%d%H%M%S)
  for file in *.pem; do
    period=$(validity "$file")
    [ -n "$period" ] || continue
    first=${period%% *} last=${period#* }
    last=${last% }
    clock="This machine's clock says $(shown "$now"). Check both clocks, and run 'etcdutl cluster renew'"
    [ "$first" -le "$now" ] || refuse "$file is not valid before $(shown "$first"). $clock" --allow-invalid-certificates
    [ "$now" -le "$last" ] || refuse "$file has expired at $(shown "$last"). $clock" --allow-invalid-certificates
  done
}
# Each line of `versions` stands for a state of these files, and depends on all lines before it. Release 0.3.0 has no such file.
check_descent() {
  remedy="Use the copy of the cluster's directory that was delivered last"
  [ ! -e $target/ca-rounds ] || [ "$(ca_rounds .)" -ge "$(ca_rounds $target)" ] ||
    refuse "these files are from before a change of the CAs, and would undo it. $remedy" --allow-older-files
  [ ! -s $target/versions ] || [ ! -e versions ] || text versions | grep -qxF "$(tail -n 1 $target/versions)" ||
    refuse "these files are from an older copy: this machine has got a change that they lack. $remedy" --allow-older-files
}
# The server does not start without these files. Tokens may appear later.
check_credential_files() {
  [ -e archive.env ] || return 0
  variables='AWS_CA_BUNDLE|AWS_SHARED_CREDENTIALS_FILE|GOOGLE_APPLICATION_CREDENTIALS|GOOGLE_SERVICE_ACCOUNT(_PATH)?|SSL_CERT_FILE'
  text archive.env | sed -nE "s/^($variables)=[\"']?([^\"']+)[\"']?\$/\3/p" | while read -r file; do
    [ -f "./${file#"$target"/}" ] || (cd $target 2>/dev/null; chroot --userspec=etcd --skip-chdir / test -r "$file") ||
      fail "archive.env names $file, which the user etcd cannot read on this machine"
  done
}

# Old data stays in the data directory, because that may be a file system of its own.
set_data_aside() {
  aside=$data/before-$token
  [ ! -e "$wal" ] || mv -T --backup=numbered "$wal" "$wal.before-$token"
  [ -e "$data/member" ] || [ -e "$aside.part" ] || return 0
  mkdir -p "$aside.part"
  find "$data/" -mindepth 1 -maxdepth 1 ! -name 'before-*' ! -name 'restoring-*' ! -name lost+found -exec mv -t "$aside.part" {} +
  mv -T --backup=numbered "$aside.part" "$aside"
  sync "$data"
  echo "The former data is now in $aside."
}
# A member must vote with restored data only once, so the data moves, and is not copied.
take_restored_data() {
  restored=$data/restoring-$token
  [ -d "$restored/member" ] || return 0
  if [ -n "$wal" ] && [ ! -e "$wal" ]; then
    [ -d "$(dirname "$wal")" ] || install -d -o etcd -g etcd -m 700 "$(dirname "$wal")"
    cp -aT "$restored/member/wal" "$wal.part"
    sync -f "$wal.part"
    mv -T "$wal.part" "$wal"
  fi
  [ -z "$wal" ] || rm -rf "$restored/member/wal"
  mv -T "$restored/member" "$data/member"
  rm -r "$restored"
  sync "$data"
}
# A running member reads its certificates again, so each file appears at once and with its owner.
install_files() {
  install -d -g etcd -m 750 $target
  install -d -m 700 $target/previous
  changed_files | while read -r file; do
    content "$file" | install -o etcd -g etcd -m 600 /dev/stdin $target/.new || { rm -f $target/.new; exit 1; }
    [ ! -e "$target/$file" ] || cp --backup=numbered "$target/$file" $target/previous
    sync $target/.new
    mv $target/.new "$target/$file"
  done
  for file in *; do
    if [ -f "$target/$file" ] && [ "$(stat -c %U:%G "$target/$file")" != etcd:etcd ]; then chown etcd:etcd "$target/$file"; fi
  done
  sync $target
}
start_member() {
  install -D -m 644 /dev/stdin $drop_in <<UNIT
[Unit]
# Neither a boot nor an upgrade waits longer for the member. That does not stop it.
JobRunningTimeoutSec=90
[Service]
WorkingDirectory=$target
EnvironmentFile=-$target/archive.env
ExecStart=
ExecStart=/usr/bin/etcd --config-file $target/etcd.yml
# The member is not ready before the other machines are.
TimeoutStartSec=infinity
UNIT
  rm -f $fence
  systemctl daemon-reload
  systemctl enable --quiet etcd
  systemctl stop etcd
  systemctl start --no-block etcd
}

only_checks='' allows_invalid='' allows_older='' may_replace=''
for flag; do
  case $flag in
    --check) only_checks=yes ;;
    --allow-invalid-certificates) allows_invalid=yes ;;
    --allow-older-files) allows_older=yes ;;
    --replace-member) may_replace=yes ;;
    *) fail "unknown flag $flag; the first lines of this script list the flags" ;;
  esac
done

check_machine
name=$(content etcd.yml | setting name)
token=$(content etcd.yml | setting initial-cluster-token)
data=$(content etcd.yml | setting data-dir)
data=${data:-$target/$name.etcd}
wal=$(content etcd.yml | setting wal-dir | sed -E "s|^[^/]|$target/&|")
installed_token=$(installed initial-cluster-token)

# Why the data on this machine is not that of the member which these files describe.
other_data=
if [ -e $target/etcd.yml ] && { [ "$(installed name)" != "$name" ] || [ "$installed_token" != "$token" ]; }; then
  if [ "$(installed name)" = "$name" ] && [ -e former-tokens ] && text former-tokens | grep -qxF -- "$installed_token"; then
    other_data=before-restore
  elif grep -qsxF -- "$token" $target/former-tokens; then
    echo "install.sh: these files are from before a restore of the cluster. Use the copy of its directory that has made the restore" >&2
    exit 3
  else
    [ -n "$may_replace" ] || refuse "this machine has another member, or one of another cluster, which would be stopped" --replace-member
    other_data=other-member allows_older=yes
  fi
fi
if grep -qsxF "# $token" $fence; then
  # The restore has checked these files before it stopped the cluster.
  allows_invalid=yes allows_older=yes
  [ "$installed_token" = "$token" ] || other_data=${other_data:-before-restore}
elif [ -e $fence ] && [ -z "$other_data$only_checks" ]; then
  fail "an unfinished 'etcdutl cluster restore' has stopped this member. Run that again. To give it up instead, delete $fence"
fi
[ -n "$allows_invalid" ] || check_certificates
[ -n "$allows_older" ] || check_descent
check_credential_files

settings=$(changed_files | while read -r file; do if applies_at_start "$file"; then printf ' %s' "$file"; fi; done)
step=keep
if [ -n "$other_data" ]; then
  step=renew
elif ! member_runs; then
  step=start
elif [ -n "$settings" ] || grep -qsxF "$(this_run)" $outdated; then
  step=restart
fi
if [ -n "$only_checks" ]; then
  echo "step $step"
  changed_files | sed 's/^/file /'
  exit
fi

case $step in
  keep | restart)
    [ -z "$settings" ] || this_run >$outdated
    install_files
    echo "The running member uses the certificates in $target for new connections."
    [ -z "$settings" ] || echo "These files have changed too, and apply from its next start:$settings. The old ones are in $target/previous."
    exit
    ;;
  renew)
    # The old etcd.yml stays until the data is gone, so a second run repeats an interrupted move.
    systemctl stop etcd
    set_data_aside
    [ "$other_data" != other-member ] || mv -T --backup=numbered $target $target.before-"$token"
    ;;
esac
install_files
take_restored_data
start_member
echo "The member starts with $target/etcd.yml. 'systemctl status etcd' says what it waits for."
[ ! -d /var/lib/etcd/default ] || echo "It doesn't use /var/lib/etcd/default, which keeps the data of the package's own cluster."
