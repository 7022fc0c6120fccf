#!/usr/bin/env bash
# The first process in the namespaces of a suite: prepares them, runs the command, and collects orphans.
#   enter.sh COMMAND...
set -eu
ip link set lo up
# Some names that suites make from a process ID are seen by the whole machine, such as those of cgroups. So the IDs should not begin at 1
# in each run. Not every kernel has this file.
{ echo $((1000 + RANDOM % 20000)) >/proc/sys/kernel/ns_last_pid; } 2>/dev/null || true
if [ "$UID" = 0 ]; then "$@"; else setpriv --ambient-caps=-all --inh-caps=-all "$@"; fi
