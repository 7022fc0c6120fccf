"""Deliveries with changed settings, dead machines, two operators, wrong clocks, and old or lost directories."""

import re

from harness import check, retry
from machines import CHECKOUT, MEMBERS, Machines, interrupted

DELIVER = "etcdutl cluster deliver prod"
STATUS = "etcdutl cluster status prod"


def changed_settings(machines: Machines) -> None:
    before = machines.state()
    check(machines.sh(DELIVER).count("up to date") == 3, "a second delivery has work")
    check("nothing to do" in machines.sh(STATUS) and machines.state() == before, "something has changed")

    for line in "heartbeat-interval: soon", "auto-compaction-mode: never":
        machines.sh(f"rm -rf typo; cp -r prod typo; echo '{line}' >>typo/members/m2/etcd.yml")
        machines.refuses("etcdutl cluster deliver typo", 1, "m2/etcd.yml")
    machines.sh("rm -r typo; cp -r prod typo; echo AWS_ACCESS_KEY_ID=only >typo/operator/archive.env")
    machines.refuses("etcdutl cluster deliver typo", 1, "no member would start")
    machines.sh("cp prod/operator/archive.env typo/operator; echo GOOGLE_APPLICATION_CREDENTIALS=/nowhere >>typo/operator/archive.env")
    check(machines.sh("etcdutl cluster deliver typo || true; rm -r typo").count("names /nowhere") == 3, "a missing file is not noticed")
    for mistake, reason in (
        ("sed -i 's/a&secret/wrong/' operator/archive.env", "--allow-refused-credentials"),
        ("cp members/m1/server* members/m2", "m2/server.pem"),
        ("cp members/m2/peer.pem members/m2/server.pem; cp members/m2/peer-key.pem members/m2/server-key.pem", "does not accept it"),
        ("truncate -s 300 members/m3/peer-ca.pem", "m3/peer-ca.pem"),
    ):
        machines.refuses(f"rm -rf typo; cp -r prod typo; (cd typo; {mistake}); etcdutl cluster deliver typo", 1, reason)
    check("lacks" in machines.sh("cp -r prod partial; rm -r partial/members/m3; etcdutl cluster status partial || true"), "m3 is missed")
    check(machines.state() == before, "a refused delivery has changed something")

    # As an editor on Windows saves it.
    machines.sh(r"""for file in prod/members/*/etcd.yml; do
        { printf '\xef\xbb\xbf'; grep -v '^#' $file; echo 'max-txn-ops: 200'; } | sed 's/$/\r/' >edited; mv edited $file; done""")
    check(machines.sh(f"{STATUS} || true").count("outdated") == 3, "the status misses the change")
    pids = machines.member_pids()
    machines.power(3, is_on=False)
    printed = machines.sh(f"{DELIVER} --wait 2s 2>&1 || true")
    check(re.search("m1 .* still needs a restart.*\nm2 .* keeps its former settings", printed), printed)
    check(re.search("m3 .* cannot be reached", printed) and "3 of 3" in printed, printed)
    check(machines.member_pids()[:2] == pids[:2], "the last majority was restarted")
    machines.power(3, is_on=True)
    with machines.writing():
        check(machines.sh(DELIVER).count("restarted") == 3, "a restart was forgotten")
    check(all(old != new for old, new in zip(pids, machines.member_pids(), strict=True)), "a member has its old settings")

    for number in 2, 3:
        machines.on(number, "systemctl kill --signal STOP etcd")
    printed = machines.sh(f"{DELIVER} --wait 1s && exit 1; true")
    check(printed.count("is not ready") == 3, printed)
    for number in 2, 3:
        machines.on(number, "systemctl kill --signal CONT etcd")
    machines.sh(DELIVER)


def settings_that_cannot_start(machines: Machines) -> None:
    """`can-stop` notices the directory and the port, but only a start shows what the unit refuses. Root has another password meanwhile."""
    set_password = "etcdctl --context prod user passwd root --interactive=false"
    others = machines.state()[2:4]
    machines.sh(f"echo other | {set_password}")
    drop_in = "/run/systemd/system/etcd.service.d/guard.conf"
    guard = "ExecStartPre=+/bin/sh -c \\\"! grep -q nowhere-else /etc/etcd/member/etcd.yml\\\""
    machines.on(1, f'mkdir -p $(dirname {drop_in}); printf "[Service]\\n{guard}\\n" >{drop_in}; systemctl daemon-reload')
    noticed = [(edit, "might not start") for edit in ("$a log-outputs: [/nowhere/log]", "s/:2381/:22/")]
    for edit, reason in *noticed, ("$a max-wals: 7 # nowhere-else", "is not ready"):
        machines.sh(f"sed -i '{edit}' prod/members/*/etcd.yml")
        printed = machines.sh(f"{DELIVER} --wait 8s 2>&1 && exit 1; true")
        check(re.search(f"m1 .* {reason}", printed) and printed.count("keeps its former settings") == 2, printed)
        check("root has another password" in printed, printed)
        check(machines.state()[2:4] == others, "the settings have reached a member that would fail with them at its next boot")
        machines.sh("sed -i '/nowhere/d; s/:22\\b/:2381/' prod/members/*/etcd.yml")
    machines.sh(f"{set_password} <prod/operator/root-password")
    check(machines.sh(DELIVER).count("up to date") == 2, "a working member was restarted")
    machines.on(1, f"rm {drop_in}; systemctl daemon-reload")


def two_operators(machines: Machines) -> None:
    machines.sh("cp -r prod colleague; echo '# The colleague.' | tee -a colleague/members/*/etcd.yml")
    machines.sh("echo '# The first operator.' >>prod/members/m3/etcd.yml")
    machines.sh(interrupted("10.0.0.2 install", "INTERRUPT_AT= etcdutl cluster deliver colleague 2>meanwhile", DELIVER))
    check("another etcdutl is working" in machines.sh("cat meanwhile"), "two deliveries have run at once")
    before = machines.state("colleague")
    machines.refuses("etcdutl cluster deliver colleague", 1, "--allow-older-files")
    machines.refuses("scp -r colleague/members/m3 10.0.0.3:; ssh 10.0.0.3 sh m3/install.sh", 3, "older copy")
    check("delivered last" in machines.sh("etcdutl cluster status colleague || true"), "the status misses the old copy")
    check(machines.state("colleague") == before, "a refused delivery has changed something")
    machines.sh("etcdutl cluster deliver colleague --allow-older-files")
    machines.refuses(DELIVER, 1, "older copy")
    machines.sh(f"{DELIVER} --allow-older-files; rm -r colleague")


def wrong_clock(machines: Machines) -> None:
    """The certificates are those that a laptop would make whose clock is a year behind, two hours ahead, or in the year 2051."""
    before = machines.state()
    for first, reason in ("-400 days", "has expired"), ("+1 hour", "is not valid before"), ("2051-01-01", "is not valid before 2051"):
        machines.sh(rf"""rm -rf laptop issued; cp -r prod laptop; mkdir issued; cd issued; touch index
            printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\npolicy=p\n[p]\nOU=optional\n' >config
            member=../laptop/members/m2 ca=../laptop/operator/ca/peer-1
            openssl x509 -x509toreq -in $member/peer.pem -key $member/peer-key.pem >request
            openssl ca -batch -config config -md sha256 -cert $ca.pem -keyfile $ca-key.pem -in request -out $member/peer.pem \
              -startdate $(date -ud '{first}' +%Y%m%d%H%M%SZ) -enddate $(date -ud '{first} +365 days' +%Y%m%d%H%M%SZ)""")
        said = machines.sh("etcdutl cluster deliver laptop", 1)
        check(f"peer.pem {reason}" in said and "--allow-invalid-certificates" in said, said)
    check(machines.state() == before, "a refused delivery has changed something")


def company_certificate(machines: Machines) -> None:
    """It stays through all later steps."""
    machines.sh("""new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
        openssl req -x509 $new -days 999 -subj /CN=Company -keyout company-key.pem -out company.pem
        openssl req $new -subj /O=Company -keyout prod/members/m2/server-key.pem |
          openssl x509 -req -CA company.pem -CAkey company-key.pem -days 90 -extfile <(echo subjectAltName=IP:10.0.0.2) -out server.pem
        cp server.pem prod/members/m2
        tee -a prod/members/*/client-ca.pem prod/operator/ca.pem prod/users/*/ca.pem <company.pem""")
    check("needs no restart" in machines.sh(DELIVER), "a certificate has needed a restart")


def lost_laptop(machines: Machines) -> None:
    pids = machines.member_pids()
    machines.sh("rm -rf application; cp -r prod/users/billing application; mv prod found")
    with machines.writing("./application"):
        machines.follow("Replace a lost directory")
        machines.refuses("etcdutl cluster renew prod", 1, "--round 2")
        machines.sh("etcdutl cluster add-user prod billing; etcdctl --context prod/users/billing put /billing/rebuilt yes")
    machines.sh("cp -r prod/users/billing rebuilt")
    with machines.writing("./rebuilt"):
        machines.sh(f"etcdutl cluster replace-ca prod --round 2; {DELIVER}")
    machines.sh("etcdutl cluster replace-ca prod --round 3")
    machines.refuses("etcdutl cluster replace-ca prod --round check", 1, "still trusts the old CA")
    machines.sh(f"{DELIVER}; etcdutl cluster replace-ca prod --round check; {STATUS}; etcdutl cluster drill prod")
    machines.sh("cmp server.pem prod/members/m2/server.pem")
    machines.sh("etcdctl --context found/operator --command-timeout 1s get key", 1)
    check(machines.member_pids() == pids, "a member has restarted")


def directory_of_an_earlier_release(machines: Machines) -> None:
    """One member with a shared directory and a log of its own. The names in its paths must not become code."""
    for number in MEMBERS:
        machines.on(number, "systemctl stop etcd")
    machines.boot(5)
    machines.on(5, "apt-get install -y ./etcd-*.deb && install -d -o etcd /mnt/share /srv/log")
    machines.sh(rf"""mkdir recorded; tar -xf {CHECKOUT}/tests/compatibility/released/recordings/0.3.0.tar.xz -C recorded --wildcards '*cluster/*'
        mv "$(find recorded -name cluster -type d)" earlier; chmod -R go= earlier
        sed -i 's/127.0.0.78/10.0.0.5/; s|^data-dir:.*|data-dir: "a b $(touch hit)"|' earlier/members/m1/etcd.yml
        printf 'archive-to: /mnt/share/earlier\nwal-dir: /srv/log/wal\n' >>earlier/members/m1/etcd.yml
        cp -r earlier renewed; etcdutl cluster renew renewed
        cp renewed/members/m1/*.pem earlier/members/m1; cp renewed/operator/{{*.pem,context.yml}} earlier/operator
        cp renewed/operator/ca/* earlier/operator/ca
        scp -r earlier/members/m1 root@10.0.0.5:; ssh root@10.0.0.5 sh m1/install.sh""")
    ctl = "etcdctl --context earlier/operator"
    retry("the member serves", lambda: machines.sh(f"{ctl} put key value; {ctl} archive status --wait 1m"))
    check("up to date" in machines.sh("etcdutl cluster deliver earlier"), "the files of an earlier release have needed a change")
    machines.sh("cmp earlier/members/m1/install.sh renewed/members/m1/install.sh; ssh root@10.0.0.5 sh m1/install.sh")
    machines.sh(f"etcdutl cluster drill earlier; {ctl} put last write; etcdutl cluster restore earlier --yes")
    check(machines.sh(f"{ctl} get '' --prefix --print-value-only").split().count("write") == 1, "the last write is lost")
    check(machines.on(5, "find / -xdev -name hit; ls /srv/log").count("\n") == 2, "a name has run, or the old log is lost")
    machines.sh("echo 'max-txn-ops: 200' >>earlier/members/m1/etcd.yml")
    check("accept an outage" in machines.sh("etcdutl cluster deliver earlier --wait 1s || true"), "the only member was restarted")

    machines.sh("etcdutl init usurper m1=10.0.0.5")
    machines.refuses("etcdutl cluster deliver usurper", 1, "--replace-member")
    machines.sh("etcdutl cluster deliver usurper --replace-member")
    check(machines.sh("etcdctl --context usurper/operator get key") == "", "the new member has the old data")
