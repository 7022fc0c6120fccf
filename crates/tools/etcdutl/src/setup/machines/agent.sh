# shellcheck shell=sh
# shellcheck disable=SC2086,SC2317 # The constant paths have no blanks, and the requests name the operations.
# What `etcdutl cluster` runs as root on a machine. The shell reads this text from the connection, and then the requests.
#
# A request is a line with an operation, its number of arguments and the length of its input; a line for each argument; and the input. The
# response is a line with the exit code and the length of the output, and the output. Arguments are never evaluated.
{
  export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
  umask 077
  cd / || exit
  target=/etc/etcd/member
  fence=/etc/systemd/system/etcd.service.d/quorate-restore.conf
  lock=/run/quorate-cluster.lock
  work=$(mktemp -d -p /run quorate-XXXXXX) || exit
  trap 'rm -rf "$work"' EXIT
  trap exit HUP INT PIPE TERM
  exec 9>>$lock

  # The lock lasts as long as this shell, and so as long as the connection.
  op_lock() {
    flock -w 20 9 || { echo "another etcdutl is working on this machine. If it has gone, end the process $(cat $lock) there"; exit 4; }
    echo $$ >$lock
  }

  # DATA_DIR
  op_facts() {
    echo "clock $(date +%s)"
    systemctl show --property ActiveState,StatusText etcd | sed 's/=/ /'
    [ ! -e $fence ] || echo "fenced $(sed -n 's/^# Choice: //p' $fence)"
    [ ! -e $fence ] || sed -n '2s/^#/fenced-for/p' $fence
    for staged in "$1"/restoring-*/member; do
      [ ! -d "$staged" ] || basename "$(dirname "$staged")" | sed 's/^restoring-/staged /'
    done
    [ ! -d "$1/member" ] || echo "data yes"
    existing=$1
    until [ -e "$existing" ]; do existing=$(dirname "$existing"); done
    echo "free $(df -B1 --output=avail "$existing" | tail -n 1)"
  }

  op_clear() { rm -rf "$work/files" && mkdir "$work/files"; }
  # NAME
  op_put() { cat >"$work/files/$1"; }
  # FLAG...
  op_install() { umask 022 && sh "$work/files/install.sh" "$@"; }
  op_restart() { systemctl stop etcd && systemctl start --no-block etcd; }

  op_list_installed() { find $target/ -mindepth 1 -maxdepth 1 -type f ! -name '.*' -printf '%f\n'; }
  # NAME
  op_get_installed() { cat "$target/$1"; }

  # TOKEN CHOICE. The member stays stopped, also after a boot, until install.sh has the files of the cluster with this token.
  op_fence() {
    printf '# Written by etcdutl cluster restore, for the cluster with this token:\n# %s\n# Choice: %s\n[Unit]\nConditionPathExists=!%s\n' \
      "$1" "$2" $fence |
      install -D -m 644 /dev/stdin $fence
    sync -f $fence
    systemctl daemon-reload
    systemctl stop etcd
  }

  # DATA_DIR TOKEN VERB
  op_unfence() {
    rm -rf $fence "$1/restoring-$2" "$1/restoring-$2.part"
    systemctl daemon-reload
    systemctl "$3" --no-block etcd
  }

  # DATA_DIR
  op_stored_status() { timeout 120 etcdutl snapshot status "$1/member/snap/db" --write-out json 2>/dev/null; }

  # DATA_DIR TOKEN FLAG... The input is a snapshot. The result waits beside the old data until install.sh moves it into place.
  op_stage() {
    data=$1 restored=$1/restoring-$2
    shift 2
    [ -d "$data" ] || (umask 022 && install -d -o etcd -g etcd -m 700 "$data")
    rm -rf "$data"/restoring-*
    mkdir "$restored.part"
    cat >"$restored.part/snapshot.db"
    etcdutl snapshot restore "$restored.part/snapshot.db" --data-dir "$restored.part/data" "$@" 2>"$work/log" ||
      { tail -n 1 "$work/log"; exit 1; }
    chown -R etcd: "$restored.part/data"
    mv -T "$restored.part/data" "$restored"
    rm -r "$restored.part"
    sync -f "$data"
  }

  # An archive in a shared directory belongs to the user etcd, and a file server may not let root read it.
  as_etcd() { chroot --userspec=etcd / "$@"; }
  # DIRECTORY
  op_list() { ! as_etcd test -d "$1" || as_etcd find "$1/" -mindepth 1 -maxdepth 1 -type f ! -name '.*' -printf '%s %f\n'; }
  # PATH
  op_get() { as_etcd test -e "$1" || exit 5; as_etcd cat "$1"; }
  op_create() {
    ! as_etcd test -e "$1" || exit 6
    as_etcd mkdir -p "$(dirname "$1")"
    as_etcd dd of="$1" conv=excl,fsync status=none
  }
  op_delete() { as_etcd rm -f "$1"; }

  echo "quorate is ready"
  while read -r operation count length; do
    set --
    while [ $# -lt "$count" ]; do
      IFS= read -r argument || exit
      set -- "$@" "$argument"
    done
    # The rest of the input must be read even if the operation fails.
    head -c "$length" | {
      (set -e; "op_$operation" "$@") >"$work/output" 2>&1
      echo $? >"$work/status"
      cat >/dev/null
    }
    echo "$(cat "$work/status") $(wc -c <"$work/output")"
    cat "$work/output"
  done
  exit
}
