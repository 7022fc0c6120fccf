"""Random records in the layout of SkyDNS get the same answers as from CoreDNS. docs/services.md lists the differences.

The long form compares with a current CoreDNS, which is built from its source. The short one has conda-forge's, and asks for no TXT records,
because CoreDNS has changed their rules since.
"""

import random
import re

from harness import CACHE, Failed, eventually
from programs import coredns
from world import World, dig, put_all, scenario

LABELS = ["a", "b", "c", "d"]
TYPES = ["A", "AAAA", "SRV", "MX", "CNAME", "PTR", "NAPTR"]
Answer = tuple[str, list[str]]


def name(rng: random.Random, zone: str, labels: list[str]) -> str:
    return ".".join([*rng.choices(labels, k=rng.randint(1, 3)), zone])


def record(rng: random.Random, zone: str) -> dict[str, object]:
    """Names lead to a part that has only addresses: CoreDNS asks other servers about the rest."""
    hosts = [f"127.0.1.{rng.randrange(9)}", f"127.0.2.{rng.randrange(9)}", f"fd00::{rng.randrange(1, 9)}", f"{rng.choice(LABELS)}.to.{zone}", ""]
    options: dict[str, object] = {
        "port": rng.choice([80, 443]),
        "priority": rng.choice([5, 10]),
        "weight": rng.randint(1, 200),
        "text": "t" * rng.choice([3, 300]),
        "mail": True,
        "targetstrip": 1,
        "owner": "other",
    }
    fields = {"host": rng.choice(hosts), "ttl": 60} | {key: value for key, value in options.items() if rng.random() < 0.3}
    if ".to." in str(fields["host"]):
        fields.pop("targetstrip", None)
    return fields


def answers(w: World, port: int, questions: list[str]) -> list[Answer]:
    (w.folder / "questions").write_text("\n".join(questions) + "\n")
    text = dig(port, "+tcp", "+noall", "+comments", "+answer", "+additional", "-f", str(w.folder / "questions"))
    found = []
    for response in text.split(";; ->>HEADER<<-")[1:]:
        records = {" ".join(line.split()) for line in response.splitlines()[1:] if line and not line.startswith(";")}
        found.append((re.findall(r"status: (\w+)", response)[0], sorted(records)))
    return found


def without_ttls(answer: Answer) -> Answer:
    return answer[0], sorted({re.sub(r" \d+ IN ", " 0 IN ", record, count=1) for record in answer[1]})


def aliases(asked: str, answer: Answer) -> set[str]:
    return {words[4] for words in map(str.split, answer[1]) if (words[0], words[3]) == (f"{asked}.", "CNAME")}


def is_listed_difference(question: str, ours: Answer, theirs: Answer, their_addresses: Answer) -> bool:
    """`their_addresses` has CoreDNS's answers to queries for A and AAAA of the same name."""
    ours, theirs = without_ttls(ours), without_ttls(theirs)
    if ours == theirs:
        return True
    asked, kind = question.split()
    has_alias, targets = bool(aliases(asked, theirs)), aliases(asked, their_addresses)
    if kind not in ["A", "AAAA"] and aliases(asked, ours):
        hides_server = any(words[3] == "MX" or (words[3] == "SRV" and words[6] != "0") for words in map(str.split, theirs[1]))
        return aliases(asked, ours) == targets and not hides_server
    if kind == "CNAME" and has_alias:
        has_address = any(record.startswith(f"{asked}. 0 IN A") for record in without_ttls(their_addresses)[1])
        return ours == ("NOERROR", []) and (len(targets) != 1 or has_address)
    if kind in ["A", "AAAA", "TXT"] and has_alias:
        data = [{tuple(record.split()[3:]) for record in records if record.split()[3] != "CNAME"} for _, records in (ours, theirs)]
        return ours[0] == theirs[0] and data[0] == data[1]
    differing = {record.split()[3] for record in set(ours[1]) ^ set(theirs[1])}
    if kind in ["CNAME", "PTR"]:
        return (ours, theirs) == (("NOERROR", []), ("NXDOMAIN", []))
    if kind == "SRV":
        return ours[0] == theirs[0] and differing == {"AAAA"} and set(theirs[1]) < set(ours[1])
    return kind == "MX" and ours[0] == theirs[0] and differing <= {"A", "AAAA"}


@scenario
def skydns_records_get_the_answers_of_coredns(w: World) -> None:
    w.start("--dns-skydns-zones=test")
    port, _ = coredns(w, w.servers[0], "test", CACHE / "bin/coredns") if w.is_long_form else coredns(w, w.servers[0], "test")
    types, questions = TYPES + ["TXT"] * w.is_long_form, []
    records: dict[str, object] = {}

    def put(name: str, fields: object) -> None:
        records["/skydns/" + "/".join(reversed(name.split(".")))] = fields

    for seed in range(60 if w.is_long_form else 4):
        rng, zone = random.Random(seed), f"s{seed}.test"
        for number, label in enumerate(LABELS):
            put(f"x.{label}.to.{zone}", {"host": f"127.0.3.{number}", "ttl": 60})
            put(f"y.{label}.to.{zone}", {"host": f"fd01::{number + 1}"})
        for _ in range(25):
            put(name(rng, zone, LABELS), record(rng, zone))
        questions += [f"{name(rng, zone, [*LABELS, *LABELS, '*', 'any'])} {rng.choice(types)}" for _ in range(120)]
    for path, group in [("a.g", "one"), ("b.g", ""), ("c.x.g", "two"), ("d.x.g", "one")]:
        put(f"{path}.test", {"host": f"127.0.4.{ord(path[0])}", "group": group})
    put("one.ns.dns.test", {"host": "127.0.5.1"})
    put("apex.dns.test", {"host": "127.0.5.2"})
    put_all(w.servers[0], records)
    questions += ["g.test A", "x.g.test A", "test NS", "test A"]
    for server in [port, w.dns_port()]:
        eventually("the last record is served", lambda: dig(server, "+short", "apex.dns.test") == "127.0.5.2\n")
    ours, theirs = answers(w, w.dns_port(), questions), answers(w, port, questions)
    ipv4, ipv6 = (answers(w, port, [f"{question.split()[0]} {kind}" for question in questions]) for kind in ["A", "AAAA"])
    addresses = [(one[0], one[1] + other[1]) for one, other in zip(ipv4, ipv6, strict=True)]
    wrong = [each for each in zip(questions, ours, theirs, addresses, strict=True) if each[1] != each[2] and not is_listed_difference(*each)]
    if wrong:
        lines = [f"\n{q}\n  ours    {a[0]} {set(a[1]) - set(b[1])}\n  CoreDNS {b[0]} {set(b[1]) - set(a[1])}" for q, a, b, _ in wrong[:8]]
        raise Failed(f"{len(wrong)} answers differ:{''.join(lines)}")
    if sum(bool(found) for _, found in ours) < len(questions) / 8:
        raise Failed("hardly any question has an answer")
