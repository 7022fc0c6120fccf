# Runs before the programs and the unit are installed. They may replace a package, or files that somebody has installed by hand.

# Keeps the data readable by the old etcd until the operator removes compat.conf.
old=$(/usr/bin/etcd --version 2>/dev/null | sed -n 's/^etcd Version: \([0-9]*\.[0-9]*\)\..*/\1/p')
[ -n "$old" ] || old=$(echo "${former_version:-}" | sed -n 's/^\([0-9]*:\)\{0,1\}\([0-9]*\.[0-9]*\)\..*/\2/p')
case $old in
  2.* | 3.[0-3])
    echo "etcd: version $old is installed; upgrade it to etcd 3.4 first" >&2
    exit 1
    ;;
  3.[4-6])
    mkdir -p /etc/etcd
    cat > /etc/etcd/compat.conf <<EOF
# Written when the package replaced etcd $old. It keeps this member's data and messages compatible with etcd $old, so that you can reinstall
# that release. Remove this file and restart etcd once all members are upgraded and you no longer need to roll back.
ETCD_COMPAT_VERSION=$old
EOF
    echo "etcd: data stays readable by etcd $old for as long as /etc/etcd/compat.conf exists"
    ;;
esac

# Succeeds if the packaged unit is known to start the same member as the unit in the given file. Units are known by a checksum of their
# settings. If the packaged unit changes, its checksum in the last release needs a line of its own.
can_replace() {
  settings=$(grep -E '^ *[^ #;[]' "$1" | grep -vE '^(Description|Documentation)=' | LC_ALL=C sort | cksum | cut -d ' ' -f 1)
  # A drop-in can rely on any setting of the unit for which it was written. That of `etcdutl init` doesn't.
  drop_ins=$(find /etc/systemd/system/etcd.service.d/ /lib/systemd/system/etcd.service.d/ -name '*.conf' ! -name member.conf \
    2> /dev/null || :)
  case $settings in
    # The packaged unit itself, and its predecessors.
    1136616736 | 4252367857 | 3008972001) true ;;
    # Quorate 0.1.0 to 0.3.0.
    1050534454) [ -z "$drop_ins" ] ;;
    # Debian's unit doesn't read etcd.conf, and relative paths begin at the root.
    2357070072)
      [ -z "$drop_ins" ] && ! grep -qs '^ *[A-Z]' /etc/etcd/etcd.conf &&
        ! grep -qsE "^[^#]*(_DIR=|_FILE=|-dir[= ]|-file[= ])[\"']?[^/\"' ]" /etc/default/etcd
      ;;
    *) false ;;
  esac
}

# Any other unit stays in effect, as a copy where the package doesn't overwrite it.
kept_unit=/etc/systemd/system/etcd.service
for unit in /usr/lib/systemd/system/etcd.service /lib/systemd/system/etcd.service; do
  if [ ! -f $unit ] || [ -e $kept_unit ] || can_replace $unit; then continue; fi
  mkdir -p /etc/systemd/system
  {
    echo "# Kept by Quorate's package, whose own unit might start another member. To use that unit, remove this file."
    sed '/^\[Service\]/a EnvironmentFile=-/etc/etcd/compat.conf' $unit
  } > $kept_unit.new
  # The unit may have passwords.
  chmod --reference=$unit $kept_unit.new
  mv $kept_unit.new $kept_unit
  echo "etcd: the service keeps its former unit, which is now $kept_unit"
done
