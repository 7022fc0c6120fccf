#!/usr/bin/env python3
"""Adds the public items of the crate `client`, or its messages in `proto`, to the module of its tests that names all released ones.

  tests/compatibility/released/client_api.py CRATE.JSON       README.md has the command that makes the file with rustdoc

Each item becomes one line of Rust that compiles only while a program can use the item in the same way. Lines are
never removed. A kind of item or type that this program does not know is an error.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any

MODULE = Path(__file__).resolve().parents[3] / "crates/net/client/tests/it/released.rs"
HEAD = """\
//! Every public item that a release of this crate had, with its signature, fields, variants and traits. If a line does
//! not compile, a change breaks programs that use a release: keep the item, and mark it as deprecated if need be.
//!
//! `tests/compatibility/released/client_api.py` adds the lines of a new release. Not to be edited.

#![allow(dead_code, deprecated, clippy::all, reason = "generated code that is only compiled")]

"""
FORMAT_VERSION = 61

# rustdoc names the module that defines an item. These are the public paths of those that are defined in a private one.
PUBLIC_MODULES = {
    "bytes::bytes": "bytes",
    "core::future::future": "std::future",
    "core::io::error": "std::io",
    "core::net::socket_addr": "std::net",
    "core::ops::function": "std::ops",
    "futures_core::stream": "tokio_stream",
    "gotext::url": "gotext",
    "http_body_util::full": "http_body_util",
    "hyper::body::incoming": "hyper::body",
    "prost::message": "prost",
    "std::collections::hash::map": "std::collections",
    "tls::error": "tls",
    "tls::handshake::connector": "tls",
    "tls::settings": "tls",
    "tokio::time::instant": "tokio::time",
    "tonic::codec::compression": "tonic::codec",
    "tonic::codec::decode": "tonic",
    "tonic::request": "tonic",
    "tonic::response": "tonic",
    "tonic::status": "tonic",
    "tonic::transport::channel::endpoint": "tonic::transport",
    "tonic::transport::error": "tonic::transport",
}
PRELUDE = {"Clone", "Copy", "Default", "Eq", "Fn", "Future", "Into", "Option", "PartialEq", "Result", "Send", "String", "Sync", "ToString", "TryInto", "Unpin", "Vec"}
# Traits that a program can't name as a bound, or that follow from private fields and are no promise.
IGNORED_TRAITS = {"Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe"}
# The modules of `proto` whose messages programs build with struct literals.
MESSAGE_MODULES = {"authpb", "etcdserverpb", "health", "mvccpb", "quoratepb", "v3electionpb", "v3lockpb"}
CHANNEL = "tonic::transport::Channel"


def variant(tagged: Json) -> tuple[str, Json]:
    """The tag and the content of one of rustdoc's enums."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    def __init__(self, doc: Json) -> None:
        if doc["format_version"] != FORMAT_VERSION:
            sys.exit(f"rustdoc's format is {doc['format_version']} now, not {FORMAT_VERSION}: adapt this program")
        self.doc = doc
        self.name: str = self.item(doc["root"])["name"]
        self.exports = list(self._walk(doc["root"], self.name))
        self.public_paths = {id_: path for path, id_ in self.exports}

    def item(self, id_: int) -> Json:
        return self.doc["index"][str(id_)]

    def _walk(self, module: int, prefix: str) -> Iterator[tuple[str, int]]:
        for id_ in self.item(module)["inner"]["module"]["items"]:
            kind, inner = variant(self.item(id_)["inner"])
            if kind == "module":
                yield from self._walk(id_, f"{prefix}::{self.item(id_)['name']}")
            elif kind != "use":
                yield f"{prefix}::{self.item(id_)['name']}", id_
            elif inner["is_glob"]:
                raise NotImplementedError(f"use {inner['source']}::*")
            elif "module" in self.doc["index"].get(str(inner["id"]), {}).get("inner", {}):
                yield from self._walk(inner["id"], f"{prefix}::{inner['name']}")
            else:
                yield f"{prefix}::{inner['name']}", inner["id"]

    def is_foreign(self, id_: int) -> bool:
        return bool(self.doc["paths"][str(id_)]["crate_id"] != 0)

    def path(self, id_: int) -> str:
        if not self.is_foreign(id_):
            return self.public_paths[id_]
        *modules, name = self.doc["paths"][str(id_)]["path"]
        module = PUBLIC_MODULES.get("::".join(modules))
        if modules[0] in ("core", "alloc"):
            if name in PRELUDE and modules[1] not in ("fmt", "io"):
                return str(name)
            modules[0] = "std"
        return f"{module or '::'.join(modules)}::{name}"


class Writer:
    """Writes types. `known` has what stands for a generic parameter, for `Self`, and for the elided lifetime `'_`."""

    def __init__(self, crate: Crate, known: dict[str, str]) -> None:
        self.crate, self.known = crate, known

    def knowing(self, more: dict[str, str]) -> Writer:
        return Writer(self.crate, self.known | more)

    def name(self, name: str) -> str:
        return self.known.get(name, name)

    def type(self, tagged: Json) -> str:
        kind, inner = variant(tagged)
        match kind:
            case "primitive" | "generic":
                return self.name(inner)
            case "resolved_path":
                return self.path(inner)
            case "borrowed_ref":
                lifetime = self.name(inner["lifetime"] or "'_")
                before = ("" if lifetime == "'_" else f"{lifetime} ") + ("mut " if inner["is_mutable"] else "")
                return f"&{before}{self.type(inner['type'])}"
            case "slice":
                return f"[{self.type(inner)}]"
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' if len(inner) == 1 else ''})"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return "dyn " + " + ".join(self.path(bound["trait"]) for bound in inner["traits"])
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
        raise NotImplementedError(kind)

    def path(self, path: Json) -> str:
        name = self.crate.path(path["id"])
        if not path["args"]:
            return name
        kind, inner = variant(path["args"])
        if kind == "parenthesized":
            output = f" -> {self.type(inner['output'])}" if inner["output"] else ""
            return f"{name}({', '.join(map(self.type, inner['inputs']))}){output}"
        args = [self.name(arg["lifetime"]) if "lifetime" in arg else self.type(arg["type"]) for arg in inner["args"]]
        fixed = [f"{each['name']} = {self.type(each['binding']['equality']['type'])}" for each in inner["constraints"]]
        return name + angled(args + fixed)

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(bound.get("outlives") or self.path(bound["trait_bound"]["trait"]) for bound in bounds)

    def parameters(self, generics: Json) -> tuple[list[str], list[str]]:
        """The generic parameters that are not known, and their bounds."""
        names, clauses = [], []
        for parameter in generics["params"]:
            name, type_ = parameter["name"], parameter["kind"].get("type", {})
            if name not in self.known and not type_.get("is_synthetic"):
                names.append(name)
                if type_.get("bounds"):
                    clauses.append(f"{name}: {self.bounds(type_['bounds'])}")
        for predicate in (each["bound_predicate"] for each in generics["where_predicates"]):
            subject = predicate["type"]
            while "qualified_path" in subject:
                subject = subject["qualified_path"]["self_type"]
            if subject.get("generic") in names:
                clauses.append(f"{self.type(predicate['type'])}: {self.bounds(predicate['bounds'])}")
        return names, clauses


def function(writer: Writer, callee: str, inner: Json, outer: tuple[list[str], list[str]]) -> str:
    """A function with the same signature that calls it. `outer` has the parameters and bounds of its `impl`."""
    own = writer.parameters(inner["generics"])
    names, clauses = outer[0] + own[0], outer[1] + own[1]
    inputs, output = inner["sig"]["inputs"], inner["sig"]["output"]
    types = [writer.type(type_) for _, type_ in inputs]
    result = writer.type(output) if output else "()"
    if inputs and inputs[0][0] == "self" and ("&" in result or "'_" in result):
        # A result with an elided lifetime borrows from `self`.
        borrowing = writer.knowing({"'_": "'s"})
        names, types[0], result = ["'s", *names], borrowing.type(inputs[0][1]), borrowing.type(output)
    names.sort(key=lambda name: not name.startswith("'"))
    is_async, is_const = inner["header"]["is_async"], inner["header"]["is_const"]
    arguments = [f"a{i}" for i in range(len(types))]
    declared = ", ".join(f"{argument}: {type_}" for argument, type_ in zip(arguments, types, strict=True))
    head = f"{'async ' * is_async}{'const ' * is_const}fn f{angled(names)}({declared}) -> {result}"
    where = f" where {', '.join(clauses)}" if clauses else ""
    return f"const _: () = {{ {head}{where} {{ {callee}({', '.join(arguments)}){'.await' * is_async} }} }};"


def pattern(writer: Writer, path: str, shape: Json) -> str:
    """A match arm that names all fields of a struct or a variant, and their types."""
    kind, inner = variant(shape)
    if inner is None:
        return f"{path} => {{}}"
    ids = inner if kind == "tuple" else inner["fields"]
    is_open = None in ids if kind == "tuple" else inner["has_stripped_fields"]
    fields = [writer.crate.item(id_) for id_ in ids if id_ is not None]
    bindings = [f"{field['name']}: a{i}" for i, field in enumerate(fields)] + [".."] * is_open
    checks = "".join(f"let _: &{writer.type(field['inner']['struct_field'])} = a{i}; " for i, field in enumerate(fields))
    return f"{path} {{ {', '.join(bindings)} }} => {{ {checks}}}"


def example(crate: Crate, path: str, generics: Json) -> tuple[Writer, str]:
    """The type with arguments for its parameters. Those of the generated clients get the channel that programs use."""
    argument = CHANNEL if "::rpc::" in path else "()"
    known = {each["name"]: "'static" if "lifetime" in each["kind"] else argument for each in generics["params"]}
    return Writer(crate, known), path + angled(list(known.values()))


def data_type(crate: Crate, path: str, kind: str, inner: Json) -> Iterator[str]:
    writer, type_ = example(crate, path, inner["generics"])
    if kind == "struct":
        arms = [pattern(writer, path, inner["kind"])]
    else:
        variants = [crate.item(id_) for id_ in inner["variants"]]
        arms = [pattern(writer, f"{path}::{each['name']}", each["inner"]["variant"]["kind"]) for each in variants]
    yield f"const _: fn(&{type_}) = |x| match x {{ {' '.join(arms)} }};"
    traits = []
    for block in (crate.item(id_)["inner"]["impl"] for id_ in inner["impls"]):
        if block["trait"] is None:
            yield from methods(crate, path, block)
        elif not (block["blanket_impl"] or block["is_negative"] or block["trait"]["path"] in IGNORED_TRAITS):
            types = [item for item in map(crate.item, block["items"]) if "assoc_type" in item["inner"]]
            fixed = [f"{item['name']} = {writer.type(item['inner']['assoc_type']['type'])}" for item in types]
            traits.append(writer.path(block["trait"]) + angled(fixed))
    yield f"const _: fn() = || {{ fn has<T: {' + '.join(sorted(traits))}>() {{}} has::<{type_}>() }};"


def methods(crate: Crate, path: str, block: Json) -> Iterator[str]:
    writer = example(crate, path, block["generics"])[0] if "::rpc::" in path else Writer(crate, {})
    owner = writer.type(block["for"])
    writer = writer.knowing({"Self": owner})
    for item in map(crate.item, block["items"]):
        yield function(writer, f"<{owner}>::{item['name']}", item["inner"]["function"], writer.parameters(block["generics"]))


def reexport(crate: Crate, path: str, id_: int) -> str:
    """Of another crate's item, rustdoc gives only the kind and the path."""
    match kind := crate.doc["paths"][str(id_)]["kind"]:
        case "function":
            return f"const _: () = {{ let _same_signature = [{path}, {crate.path(id_)}]; }};"
        case "struct" | "enum" | "type_alias":
            return f"const _: fn({path}) -> {crate.path(id_)} = |x| x;"
        case _:
            raise NotImplementedError(f"{path} is a {kind} of another crate")


def lines(crate: Crate, path: str, id_: int) -> Iterator[str]:
    if crate.is_foreign(id_):
        yield reexport(crate, path, id_)
        return
    writer = Writer(crate, {})
    kind, inner = variant(crate.item(id_)["inner"])
    match kind:
        case "constant":
            yield f"const _: {writer.type(inner['type'])} = {path};"
        case "function":
            yield function(writer, path, inner, ([], []))
        case "type_alias":
            writer, alias = example(crate, path, inner["generics"])
            yield f"const _: fn({alias}) -> {writer.type(inner['type'])} = |x| x;"
        case "struct" | "enum":
            yield from data_type(crate, path, kind, inner)
        case _:
            raise NotImplementedError(f"{path} is a {kind}")


def report_line(crate: Crate, path: str, kind: str, inner: Json) -> str:
    """Names all fields or variants in a way that allows for more, because the messages in `reports` grow."""
    if kind == "enum":
        variants = [f"{path}::{crate.item(id_)['name']}" for id_ in inner["variants"]]
        return f"const _: &[{path}] = &[{', '.join(variants)}];"
    fields = [crate.item(id_) for id_ in inner["kind"]["plain"]["fields"]]
    checks = "".join(f"let _: {Writer(crate, {}).type(field['inner']['struct_field'])} = x.{field['name']}; " for field in fields)
    return f"const _: fn({path}) = |x| {{ {checks}}};"


def message_lines(crate: Crate, path: str, id_: int) -> Iterator[str]:
    """A struct literal with all fields and their types, or a match with all variants."""
    module = path.split("::")[1]
    if module == "reports":
        yield report_line(crate, path, *variant(crate.item(id_)["inner"]))
    if module not in MESSAGE_MODULES:
        return
    kind, inner = variant(crate.item(id_)["inner"])
    if kind == "enum":
        yield next(data_type(crate, path, kind, inner))
        return
    fields = [crate.item(field) for field in inner["kind"]["plain"]["fields"]]
    types = ", ".join(Writer(crate, {}).type(field["inner"]["struct_field"]) for field in fields)
    names = ", ".join("r#type" if field["name"] == "type" else field["name"] for field in fields)
    yield f"const _: fn({types}) -> {path} = |{names}| {path} {{ {names} }};"


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    crate = Crate(json.loads(Path(sys.argv[1]).read_text()))
    old = MODULE.read_text().removeprefix(HEAD).splitlines() if MODULE.exists() else []
    lines_of = message_lines if crate.name == "proto" else lines
    new = [line for path, id_ in sorted(crate.exports) for line in lines_of(crate, path, id_)]
    merged = list(dict.fromkeys(old + new))
    MODULE.write_text(HEAD + "".join(f"{line}\n" for line in merged))
    print(f"{len(merged) - len(old)} lines added to {MODULE}")


if __name__ == "__main__":
    main()
