"""Every call of proto/calls.txt, with a request that makes the member hold as much as that call can."""

import base64
import json
from dataclasses import dataclass
from pathlib import Path

TABLE = Path(__file__).resolve().parents[3] / "proto" / "calls.txt"
# The keys: many under BIG, one that is written all the time, and one that leads an election.
BIG, HOT, LEADER = b"/big/", b"/hot", b"/election/1"
VALUE = bytes(range(256)) * 400

# A message is a list of fields, each with its number, its name in JSON and its value.
Message = list[tuple[int, str, "int | bytes | Message"]]
REPEATED = {"success"}

ALL_BIG: Message = [(1, "key", BIG), (2, "range_end", b"/big0")]
PUT: Message = [(1, "key", HOT), (2, "value", VALUE[:10_000]), (4, "prev_kv", 1)]
REQUESTS: dict[str, Message] = {
    "Range": ALL_BIG,
    "RangeStream": ALL_BIG,
    "Put": PUT,
    "DeleteRange": [(1, "key", HOT), (3, "prev_kv", 1)],
    "Txn": [(2, "success", [(2, "request_put", PUT)]), (2, "success", [(1, "request_range", ALL_BIG)])],
    "Watch": [(1, "create_request", [(1, "key", b"/"), (2, "range_end", b"0"), (3, "start_revision", 1), (6, "prev_kv", 1)])],
    "LeaseGrant": [(1, "TTL", 5)],
    "Lock": [(1, "name", b"/election")],
    "Leader": [(1, "name", b"/election")],
    "Observe": [(1, "name", b"/election")],
}
V2_PATHS = ["/v2/keys/big?recursive=true", "/v2/keys/?recursive=true&wait=true&stream=true&waitIndex=1", "/v2/members"]


@dataclass
class Call:
    name: str
    path: str
    json_path: str | None
    wire: bytes
    json: bytes


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def to_wire(message: Message) -> bytes:
    out = b""
    for number, _, value in message:
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            data = value if isinstance(value, bytes) else to_wire(value)
            out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def to_json(message: Message) -> dict[str, object]:
    fields: dict[str, list[object]] = {}
    for _, name, value in message:
        if isinstance(value, int):
            shown: object = True if name == "prev_kv" else value
        else:
            shown = base64.b64encode(value).decode() if isinstance(value, bytes) else to_json(value)
        fields.setdefault(name, []).append(shown)
    return {name: values if name in REPEATED else values[0] for name, values in fields.items()}


def all_calls() -> list[Call]:
    """A call without an entry in REQUESTS gets the empty request."""
    calls = []
    for row in (line.split() for line in TABLE.read_text().splitlines() if line and not line.startswith("#")):
        request, json_path = REQUESTS.get(row[0], []), row[-1].split(",")[0]
        text = json.dumps(to_json(request)).encode()
        calls.append(Call(row[0], row[1], None if json_path == "-" else json_path, to_wire(request), text))
    assert set(REQUESTS) <= {call.name for call in calls}
    return calls
