"""Drills and restores: with a failing bucket, killed at each step, without a machine, from old copies, and on new machines."""

import json
import re

from harness import check, retry
from machines import MEMBERS, Machines, interrupted

RESTORE = "etcdutl cluster restore prod"
CTL = "etcdctl --context prod"


def put(machines: Machines, value: str) -> int:
    return int(json.loads(retry("a write", lambda: machines.sh(f"{CTL} put /state '{value}' -w json")))["header"]["revision"])


def check_restored(machines: Machines, value: str, old_revision: int, among: tuple[int, ...] = MEMBERS) -> None:
    for number in among:
        found = json.loads(machines.sh(f"{CTL} --endpoints 10.0.0.{number}:2379 get /state -w json"))
        text = machines.sh(f"echo {found['kvs'][0]['value']} | base64 -d")
        check(text == value and found["header"]["revision"] > old_revision + 1e6, (number, text, found))


def wipe(machines: Machines, number: int) -> None:
    machines.on(number, "systemctl stop etcd; rm -rf /var/lib/etcd/* /etc/etcd/member")


def restore_after_a_drill(machines: Machines) -> None:
    before = machines.state()
    check("keep it up to date" in machines.follow("Test the backup"), "the drill has not checked the members")
    machines.refuses(f"echo 'the next pasted line' | {RESTORE}", 1, "this was not done")
    check(machines.state() == before, "a drill or a refused restore has changed something")
    machines.sh("cp -r prod before-restore")
    # The archive gets this write only while the members stop.
    late_write = f"{CTL} put /state 'after the drill'"
    revision = put(machines, "before the question")
    answer = f"{{ until grep -q 'type the' asked; do sleep 0.1; done; {late_write} >&2; echo prod; }}"
    printed = machines.sh(f": >asked; {answer} | {machines.take('Restore the cluster with one command').strip()} | tee asked")
    check(re.search("Loses: +no keys", printed) and "write the archive" in printed, printed)
    check_restored(machines, "after the drill", revision)
    machines.await_no_finding()
    machines.on(1, "etcdutl snapshot status /var/lib/etcd/prod.etcd/before-*/member/snap/db")
    for command in "restore --yes", "restore --yes --allow-older-files", "drill":
        machines.refuses(f"etcdutl cluster {command} before-restore", 1, "this directory is an old copy")
    machines.refuses("etcdutl cluster deliver before-restore --replace-member", 1, "from before a restore")


def failed_download(machines: Machines) -> None:
    revision = put(machines, "kept")
    before = machines.state()
    machines.sh("cp -r prod offline; sed -i s/:9000/:9/ offline/operator/archive.env")
    machines.refuses("etcdutl cluster restore offline --yes", 1, "s3://backups/prod")
    machines.refuses(f"{CTL} snapshot save backup.db; head -c -1 backup.db >cut.db; {RESTORE} --yes --snapshot-file cut.db", 1, "checksum")
    check(machines.state() == before, "a failed download has changed something")
    # The bucket fails after the question.
    hide = "mv minio/backups minio/hidden"
    machines.refuses(interrupted("10.0.0.1 fence", hide, f"{RESTORE} --yes"), 1, "have been started again")
    machines.sh("rm -rf minio/backups; mv minio/hidden minio/backups")
    check(put(machines, "kept") == revision + 1, "it is no longer the old cluster")
    machines.sh("etcdutl cluster deliver prod")


def restore_killed_at_each_step(machines: Machines) -> None:
    wanted = put(machines, "wanted")
    revision = put(machines, "unwanted")
    retry("the archive has the writes", lambda: machines.sh(f"{CTL} archive status --wait 1m"))
    command = f"{RESTORE} --yes --to-revision {wanted}"
    for step in "3 check", "2 fence", "1 stage", "3 stage", "1 install", "2 install", "3 install":
        killed = interrupted(f"10.0.0.{step}", 'kill -9 "$ETCDUTL"', command)
        machines.sh(f"{killed} >>killed.log 2>&1 && exit 1; [ $? = 137 ]")
        if step.endswith("check"):
            continue
        if step.endswith("install"):
            # A recorded restore knows its state.
            command = f"{RESTORE} --yes"
        # A boot would do this. Neither it nor a delivery may bring an old member back.
        machines.on(3 if step == "1 stage" else 2, "flock /run/quorate-cluster.lock systemctl start --no-block etcd")
        if step in ("1 stage", "1 install"):
            check("unfinished" in machines.sh("etcdutl cluster deliver prod 2>&1 || true"), f"a delivery runs after {step}")
            check(machines.member_pids()[1:] == ["0", "0"], f"an old member runs after {step}")
    check(f"has reached revision {revision}" in machines.sh("cat killed.log"), "the loss was not shown")
    machines.refuses(f"{command} --to-revision {revision}", 1, "comes first")
    machines.sh(command)
    check_restored(machines, "wanted", revision)
    machines.sh("etcdutl cluster status prod")


def kill_after_the_record(machines: Machines, flags: str = "") -> None:
    killed = interrupted("10.0.0.1 install", 'kill -9 "$ETCDUTL" "$PPID"', f"{RESTORE} --yes {flags}")
    machines.sh(f"{killed} >>killed.log 2>&1 && exit 1; [ $? = 137 ]")


def restore_given_up(machines: Machines) -> None:
    kill_after_the_record(machines, "--to-time '0s ago'")
    for number in MEMBERS:
        machines.on(number, "rm /etc/systemd/system/etcd.service.d/quorate-restore.conf; systemctl daemon-reload; systemctl start --no-block etcd")
    revision = put(machines, "after giving up")
    before = machines.state()
    machines.refuses(f"echo no | {RESTORE}", 1, "this was not done")
    check(machines.state() == before, "a restore was given up without consent")
    machines.refuses(f"(echo prod; echo no) | {RESTORE}", 1, "this was not done")
    machines.sh("etcdutl cluster deliver prod; etcdutl cluster drill prod")
    check(put(machines, "after giving up") == revision + 1, "it is no longer the old cluster")


def choice_of_an_earlier_restore(machines: Machines) -> None:
    """The restore is killed when its cluster runs. That takes writes, and then loses all disks."""
    put(machines, "in the file")
    machines.sh(f"{CTL} snapshot save backup.db; {RESTORE} --yes --snapshot-file backup.db")
    machines.sh("sed -i '$s/is-finished: true/is-finished: false/' prod/operator/restores.yml")
    revision = put(machines, "after the file")
    machines.sh(f"{CTL} archive status --wait 1m")
    for number in MEMBERS:
        wipe(machines, number)
    check("is given up" in machines.sh(f"{RESTORE} --yes"), "the restore was not unfinished")
    check_restored(machines, "after the file", revision)


def only_voter_is_off(machines: Machines) -> None:
    """The file lists three voters, but the cluster has shrunk to one since."""
    revision = put(machines, "before it shrank")
    machines.sh(f"{CTL} snapshot save backup.db")
    for number in 2, 3:
        wipe(machines, number)
        machines.on(number, "mv /usr/bin/etcd /usr/bin/hidden")
    machines.sh(f"{RESTORE} --yes --snapshot-file backup.db --gone m2,m3")
    for number in 2, 3:
        machines.on(number, "mv /usr/bin/hidden /usr/bin/etcd")
    machines.power(1, is_on=False)
    machines.refuses(f"{RESTORE} --yes --snapshot-file backup.db", 1, "--gone m1")
    machines.power(1, is_on=True)
    machines.sh("etcdutl cluster deliver prod")
    retry("all vote", lambda: machines.sh(f"{CTL} member list | grep -c ', false$' | grep -x 3"))
    check_restored(machines, "before it shrank", revision)


def members_that_are_not_gone(machines: Machines) -> None:
    revision = put(machines, "kept")
    for number in 2, 3:
        machines.on(number, "mv /usr/bin/etcd /usr/bin/hidden")
    machines.refuses(f"{RESTORE} --yes --gone m2,m3", 1, "still takes writes")
    for number in 2, 3:
        machines.on(number, "mv /usr/bin/hidden /usr/bin/etcd")
    machines.boot(6)
    machines.on(6, "apt-get install -y ./etcd-*.deb")
    machines.sh("cp -r prod elsewhere; etcdutl cluster add-member elsewhere m6=10.0.0.6; rm -r elsewhere/members/m[123]")
    machines.refuses("etcdutl cluster restore elsewhere --yes --gone m1,m2,m3", 1, "still takes writes")
    machines.refuses("etcdutl cluster restore elsewhere --yes --gone m7", 128, "the known ones: m1, m2, m3, m6")
    machines.destroy(6)
    check(put(machines, "kept") == revision + 1, "it is no longer the old cluster")


def moved_archive(machines: Machines) -> None:
    machines.sh("cp -r prod before-move; sed -i 's,s3://backups/prod,&-moved,' prod/members/*/etcd.yml")
    killed = interrupted("10.0.0.3 restart", 'kill -9 "$ETCDUTL" "$PPID"', "etcdutl cluster deliver prod")
    machines.sh(f"{killed} >>killed.log 2>&1 && exit 1; [ $? = 137 ]")
    machines.sh("etcdutl cluster deliver prod")
    machines.refuses("etcdutl cluster drill before-move", 1, "this directory is an old copy")
    machines.sh("etcdutl cluster drill prod")


def restore_without_a_machine(machines: Machines) -> None:
    revision = put(machines, "while m3 was off")
    machines.sh(f"{CTL} snapshot save backup.db")
    for number in 2, 3:
        machines.power(number, is_on=False)
    machines.refuses(f"{RESTORE} --yes", 1, "--gone m2,m3")
    machines.power(2, is_on=True)
    printed = machines.sh(f"{RESTORE} --yes --snapshot-file backup.db")
    check(re.search("Left out: +m3", printed), printed)
    machines.power(3, is_on=True)
    put(machines, "restored")
    retry("doctor blames m3", lambda: "another cluster is in use on m3" in machines.sh(f"{CTL} doctor || true"))
    printed = machines.sh("etcdutl cluster status prod || true")
    check("from before a restore" in printed and "cluster deliver prod" in printed, printed)
    machines.sh("etcdutl cluster deliver prod")
    retry("m3 votes", lambda: machines.sh(f"{CTL} member ready"))
    check_restored(machines, "restored", revision)


def all_machines_are_new(machines: Machines) -> None:
    revision = put(machines, "before the fire")
    machines.sh(f"{CTL} archive status --wait 1m")
    # The restored data is lost too.
    kill_after_the_record(machines)
    for number in MEMBERS:
        machines.destroy(number)
    for number in MEMBERS:
        machines.boot(number)
        machines.on(number, "apt-get install -y ./etcd-*.deb")
    check("is given up" in machines.sh(f"(echo prod; echo no) | {RESTORE} || true"), "a lost restore is not given up")
    machines.refuses("etcdutl cluster deliver prod", 1, RESTORE)
    check(RESTORE in machines.sh("etcdutl cluster status prod || true"), "the status names another step")
    machines.sh(f"echo prod | {RESTORE}")
    check_restored(machines, "before the fire", revision)
    machines.await_no_finding()
