#!/usr/bin/env python3
"""Compares the public Rust items of a release with the present ones, as rustdoc's JSON describes them.

    signatures.py RELEASED_FOLDER PRESENT_FOLDER UPGRADE_PAGE

It fails if an item is gone or has another type, or if a released trait requires a further item. Fields and variants
that released types have gained are listed, and the upgrade page must name each as `Type::name`.

cargo-semver-checks does not compare the types of fields, parameters and results. It also does not follow a re-export
into another crate, which is how this workspace keeps its paths.
"""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

# An item's crate, and its id in that crate's description.
ItemId = tuple[str, int]

# These say nothing about an item's type, or list members, which are compared one by one.
IGNORED_KEYS = {"impls", "implementations", "items", "variants", "fields", "has_body", "is_const", "is_stripped"}

# The other traits that the compiler implements by itself are unstable, or concern only `catch_unwind`.
AUTO_TRAITS = {"Send", "Sync", "Unpin"}


@dataclass(frozen=True)
class Declaration:
    """One thing that users' code can rely on."""

    signature: str
    # Where it is in the source.
    place: str = ""
    # The type or trait that it belongs to, if users' code breaks when that gains such a member.
    owner: str = ""
    is_required_of_implementors: bool = False


class Workspace:
    """The crates of one tree."""

    def __init__(self, folder: Path) -> None:
        self.crates: dict[str, Json] = {path.stem: json.loads(path.read_text()) for path in folder.glob("*.json")}
        if not self.crates:
            sys.exit(f"signatures: {folder} has no description of a crate")
        self.by_definition: dict[tuple[str, ...], ItemId] = {}
        for crate, description in self.crates.items():
            for number, summary in description["paths"].items():
                if number in description["index"] and summary["crate_id"] == 0:
                    self.by_definition[(summary["kind"], *summary["path"])] = (crate, int(number))
        # Each item's public paths, the shortest first.
        self.paths: dict[ItemId, list[str]] = {}
        # The one path by which signatures refer to each item.
        self.names: dict[ItemId, str] = {}
        self.foreign_exports: dict[str, str] = {}
        for crate, description in sorted(self.crates.items()):
            self.walk((crate, description["root"]), crate, ())
        for item, paths in self.paths.items():
            paths.sort(key=lambda path: (path.count("::"), path))
            self.names[item] = paths[0]

    def use_names_of(self, released: "Workspace") -> None:
        """Calls each item what the release calls it, so that a move or a further path changes no signature."""
        released_names = {(released.kind(item), name) for item, name in released.names.items()}
        for item, paths in self.paths.items():
            self.names[item] = next((path for path in paths if (self.kind(item), path) in released_names), paths[0])

    def item(self, item: ItemId) -> Json:
        return self.crates[item[0]]["index"][str(item[1])]

    def kind(self, item: ItemId) -> str:
        return str(next(iter(self.item(item)["inner"])))

    def resolve(self, crate: str, number: int | None) -> ItemId | None:
        """Returns the item that an id in one crate means, unless it is not one of ours."""
        description = self.crates[crate]
        if number is not None and str(number) in description["index"]:
            return (crate, number)
        summary = description["paths"].get(str(number))
        return self.by_definition.get((summary["kind"], *summary["path"])) if summary else None

    def walk(self, module: ItemId, path: str, ancestors: tuple[ItemId, ...]) -> None:
        """Records the public paths below a module."""
        if module in ancestors:
            return
        crate = module[0]
        for number in self.item(module)["inner"]["module"]["items"]:
            member = self.item((crate, number))
            export = member["inner"].get("use")
            name = export["name"] if export else member["name"]
            target = self.resolve(crate, export["id"]) if export else (crate, number)
            if target is None:
                self.foreign_exports[f"{path}::{name}"] = self.name_of(crate, export["id"])
            elif export and export["is_glob"]:
                self.walk(target, path, (*ancestors, module))
            elif name is not None and member["visibility"] == "public":
                self.paths.setdefault(target, []).append(f"{path}::{name}")
                if self.kind(target) == "module":
                    self.walk(target, f"{path}::{name}", (*ancestors, module))

    def name_of(self, crate: str, number: int) -> str:
        item = self.resolve(crate, number)
        if item in self.names:
            return self.names[item]
        if item is not None:
            return str(self.item(item)["name"])
        summary = self.crates[crate]["paths"].get(str(number))
        return "::".join(summary["path"]) if summary else "?"

    def normal(self, crate: str, node: Json) -> Json:
        """Returns a part of a description without what may differ between two equal declarations."""
        if isinstance(node, list):
            return [self.normal(crate, part) for part in node]
        if not isinstance(node, dict):
            return node
        if "id" in node and "path" in node:
            return {"name": self.name_of(crate, node["id"]), "args": self.normal(crate, node["args"])}
        parts = {key: part for key, part in node.items() if key not in IGNORED_KEYS}
        if "is_c_variadic" in parts:
            # Callers do not see the names of parameters.
            parts["inputs"] = [[name == "self", type_] for name, type_ in parts["inputs"]]
        if isinstance(parts.get("kind"), dict) and "tuple" in parts["kind"]:
            parts["kind"] = len(parts["kind"]["tuple"])
        if "type" in parts and ("const" in parts or "value" in parts):
            # A constant's value may change.
            parts = {"type": parts["type"]}
        return {key: self.normal(crate, part) for key, part in parts.items()}

    def declare(self, item: ItemId, name: str, context: Json = None, owner: str = "") -> Iterator[tuple[str, Declaration]]:
        """Yields the declaration of an item, and those of its members."""
        crate, description, kind = item[0], self.item(item), self.kind(item)
        inner = description["inner"][kind]
        is_open = "non_exhaustive" in str(description["attrs"])
        signature = json.dumps([kind, self.normal(crate, inner), context, is_open], sort_keys=True)
        place = f"{description['span']['filename']}:{description['span']['begin'][0]}" if description["span"] else ""
        is_trait_item = kind in ("function", "assoc_const", "assoc_type") and bool(owner)
        has_default = is_trait_item and bool(inner.get("has_body") or inner.get("type" if kind == "assoc_type" else "value"))
        yield name, Declaration(signature, place, "" if has_default else owner, is_trait_item and not has_default)
        if has_default:
            yield f"the default of {name}", Declaration("")
        if kind == "function" and inner["header"]["is_const"]:
            yield f"the 'const' of {name}", Declaration("")
        is_closed = not is_open and '"has_stripped_fields": true' not in signature
        for number in members_of(kind, inner):
            member = (crate, number)
            separator = "." if self.kind(member) == "struct_field" else "::"
            member_name = f"{name}{separator}{self.item(member)['name']}"
            yield from self.declare(member, member_name, owner=name if is_closed else "")

    def declare_impl(self, crate: str, impl: Json) -> Iterator[tuple[str, Declaration]]:
        trait = self.normal(crate, impl["trait"])
        type_ = self.normal(crate, impl["for"])
        generics = self.normal(crate, impl["generics"])
        if trait is None:
            for number in impl["items"]:
                name = f"{words(type_)}::{self.item((crate, number))['name']}"
                yield from self.declare((crate, number), name, context=generics)
        elif not impl["is_synthetic"]:
            types = [self.item((crate, number))["inner"].get("assoc_type") for number in impl["items"]]
            signature = [generics, self.normal(crate, [type_ for type_ in types if type_])]
            yield f"impl {words(trait)} for {words(type_)}", Declaration(json.dumps(signature, sort_keys=True))
        elif trait["name"].rpartition("::")[2] in AUTO_TRAITS and not impl["is_negative"]:
            yield f"impl {words(trait)} for {words(type_)}", Declaration("")

    def declarations(self) -> dict[str, Declaration]:
        found = {path: Declaration(target) for path, target in self.foreign_exports.items()}
        for item, paths in self.paths.items():
            # A module and a function may have one name.
            prefix = "the module " if self.kind(item) == "module" else ""
            if prefix:
                found.update((prefix + path, Declaration("")) for path in paths)
                continue
            found.update((path, Declaration(self.names[item])) for path in paths)
            found.update(self.declare(item, self.names[item]))
        for crate, description in self.crates.items():
            for entry in description["index"].values():
                impl = entry["inner"].get("impl")
                if impl and impl["blanket_impl"] is None and self.is_public(crate, impl["for"]):
                    found.update(self.declare_impl(crate, impl))
        return found

    def is_public(self, crate: str, type_: Json) -> bool:
        item = self.resolve(crate, type_["resolved_path"]["id"]) if "resolved_path" in type_ else None
        return item is None or item in self.names


def members_of(kind: str, inner: Json) -> list[int]:
    """Returns the ids of the public fields, the variants or a trait's items."""
    if kind == "enum":
        return list(inner["variants"])
    if kind == "trait":
        return list(inner["items"])
    if kind not in ("struct", "variant") or not isinstance(inner["kind"], dict):
        return []
    fields = next(iter(inner["kind"].values()))
    return [number for number in (fields["fields"] if isinstance(fields, dict) else fields) if number is not None]


def words(node: Json) -> str:
    """Returns a type as a short text, such as `From<Host>`."""
    if isinstance(node, list):
        return ", ".join(filter(None, map(words, node)))
    if not isinstance(node, dict):
        return node if isinstance(node, str) else ""
    if "name" in node and "args" in node:
        arguments = words(node["args"])
        return f"{node['name']}<{arguments}>" if arguments else str(node["name"])
    return ("&" if "borrowed_ref" in node else "") + words(list(node.values()))


def compare(released: dict[str, Declaration], present: dict[str, Declaration]) -> tuple[list[str], list[str]]:
    """Returns the breaks, and the names of the fields and variants that released types have gained."""
    breaks = []
    for name, then in sorted(released.items()):
        now = present.get(name)
        if now is None:
            breaks.append(f"{name} is gone")
        elif now.signature != then.signature:
            breaks.append(f"{name} has another type" + (f", see {now.place}" if now.place else ""))
    additions = []
    for name, now in sorted(present.items()):
        if name in released or now.owner not in released:
            continue
        if now.is_required_of_implementors:
            breaks.append(f"{name} is new, and every implementation of its trait lacks it; give it a default")
        else:
            additions.append("::".join(name.replace(".", "::").split("::")[-2:]))
    return breaks, additions


def main() -> int:
    if len(sys.argv) != 4:
        sys.exit("usage: signatures.py RELEASED_FOLDER PRESENT_FOLDER UPGRADE_PAGE")
    released, present = Workspace(Path(sys.argv[1])), Workspace(Path(sys.argv[2]))
    page = Path(sys.argv[3])
    present.use_names_of(released)
    declarations = released.declarations()
    breaks, additions = compare(declarations, present.declarations())
    for name in additions:
        print(f"added: {name}")
        if f"`{name}`" not in page.read_text():
            breaks.append(f"{page.name} does not name `{name}`")
    for text in breaks:
        print(f"break: {text}")
    print(f"signatures: {len(breaks)} breaks in {len(declarations)} released declarations")
    return 1 if breaks else 0


if __name__ == "__main__":
    sys.exit(main())
