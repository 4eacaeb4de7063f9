#!/usr/bin/env python3
"""Prints Rust code that compiles only while the public items of a release are there: items.py RUSTDOC_JSON...

The code calls each function with its types, builds each struct, matches each enum, implements each trait, and requires each
trait that a type had. It leaves out the modules that are generated from the contract, which `buf breaking` checks.
"""

import json
import re
import sys

GENERATED = {"switchyard_proto::v1", "switchyard_proto::serving", "switchyard_proto::meshes"}
# Rustdoc names a type of another crate by the private module that defines it.
PUBLIC = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::(io|net|time|ops|marker|convert|iter|future|task|str|sync|fmt|pin|hash|collections|num|ffi|panic)::(?:[a-z_]+::)+", r"std::\1::"),
    (r"^(bytes|prost|serde_json|tonic|http)::(?!body|metadata|server|service)(?:[a-z_]+::)+", r"\1::"),
    (r"^(tonic|tokio|tokio_util|opentelemetry_sdk)::(\w+)::(?:[a-z_]+::)+", r"\1::\2::"),
    (r"^(clap|futures|serde|tower|tracing)_(?:builder|core|service)::(?:[a-z_]+::)*", r"\1::"),
    (r"^std::(boxed|clone|cmp|default|marker|option|result|string|vec)::(?!Phantom|Ordering)", ""),
]
# Crates that the tests do not depend on.
UNKNOWN = ("askama::", "tonic_reflection::", "tracing_subscriber::")
# Traits that only the compiler implements or that are unstable, and those that depend on private details more than they promise.
IGNORED = {"StructuralPartialEq", "Freeze", "UnsafeUnpin", "Unpin", "UnwindSafe", "RefUnwindSafe", "Drop", "TrivialClone"}


class Unnameable(Exception):
    """A type that the tests cannot name. It is left to inference."""


def named(signature, parameters):
    """Gives the elided lifetimes of a function's signature a name, which they need in a bound."""
    name, bracket, rest = re.match(r"(fn \w+)(<?)(.*)", signature).groups()
    rest, count = re.subn(r"(?<=&)(?!')|'_ ?", "'any ", rest)
    outlives = "".join(f"{',' if at or ' where ' in rest else ' where'} {it}: 'any" for at, it in enumerate(parameters))
    return f"{name}<'any{', ' if bracket else '>'}{rest}{outlives}" if count else signature


def names(*all):
    return tuple(it["name"] for generics in all for it in generics["params"] if not it["name"].startswith(("impl ", "'_")))


class Crate:
    def __init__(self, file):
        with open(file) as text:
            found = json.load(text)
        self.index, self.paths, self.items, self.names = found["index"], found["paths"], [], {}
        root = self.item(found["root"])
        self.name = root["name"]
        self.collect(root, self.name)

    def item(self, id):
        return self.index.get(str(id))

    def collect(self, module, path):
        for item in filter(None, map(self.item, module["inner"]["module"]["items"])):
            name = item["name"]
            if use := item["inner"].get("use"):
                assert not use["is_glob"], use
                name, item = use["name"], self.item(use["id"])
            self.items.append((f"{path}::{name}", item))
            if item is None:
                continue
            self.names.setdefault(item["id"], f"{path}::{name}")
            if summary := self.paths.get(str(item["id"])):
                DEFINED.setdefault("::".join(summary["path"]), f"{path}::{name}")
            if "module" in item["inner"]:
                self.collect(item, f"{path}::{name}")

    def path(self, path):
        name = self.names.get(path["id"])
        if name is None:
            summary = self.paths.get(str(path["id"]))
            if summary is None or summary["crate_id"] == 0:
                raise Unnameable(path["path"])
            name = "::".join(summary["path"])
            if name.startswith(UNKNOWN):
                raise Unnameable(name)
            name = DEFINED.get(name, name)
            for private, public in PUBLIC:
                name = re.sub(private, public, name)
        return name + self.arguments(path["args"])

    def arguments(self, arguments):
        if not arguments:
            return ""
        if call := arguments.get("parenthesized"):
            return f"({self.types(call['inputs'])}) -> {self.type(call['output'])}"
        angle = arguments["angle_bracketed"]
        parts = [it["lifetime"] if "lifetime" in it else self.type(it["type"]) if "type" in it else it["const"]["expr"] for it in angle["args"]]
        for it in angle["constraints"]:
            binding = it["binding"]
            is_equal = "equality" in binding
            parts.append(it["name"] + (f" = {self.type(binding['equality']['type'])}" if is_equal else f": {self.bounds(binding['constraint'])}"))
        return f"<{', '.join(parts)}>" if parts else ""

    def types(self, types):
        return ", ".join(map(self.type, types))

    def type(self, type):
        if type is None:
            return "()"
        [(kind, it)] = type.items()
        match kind:
            case "primitive":
                return "!" if it == "never" else it
            case "generic":
                return self.own if it == "Self" else it
            case "resolved_path":
                return self.path(it)
            case "tuple":
                return f"({self.types(it)}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                return f"&{it['lifetime'] + ' ' if it['lifetime'] else ''}{'mut ' * it['is_mutable']}{self.type(it['type'])}"
            case "dyn_trait":
                return f"(dyn {' + '.join([self.path(of['trait']) for of in it['traits']] + [it['lifetime']] * bool(it['lifetime']))})"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "function_pointer":
                binder = ", ".join(of["name"] for of in it["generic_params"])
                return f"for<{binder}> fn({self.types(of for _, of in it['sig']['inputs'])}) -> {self.type(it['sig']['output'])}"
            case "qualified_path":
                owner = self.type(it["self_type"])
                return f"<{owner} as {self.path(it['trait'])}>::{it['name']}" if it["trait"]["path"] else f"{owner}::{it['name']}"
        raise NotImplementedError(kind)

    def bounds(self, bounds):
        def bound(it):
            of = it["trait_bound"]
            binder = ", ".join(parameter["name"] for parameter in of["generic_params"])
            return f"for<{binder}> " * bool(binder) + "?" * (of["modifier"] == "maybe") + self.path(of["trait"])

        return " + ".join(it["outlives"] if "outlives" in it else bound(it) for it in bounds if "use" not in it)

    def generics(self, *all):
        """Returns the parameters and the `where` clause of a function that has all these generics."""
        lifetimes, types, clauses = [], [], []
        for it in (it for generics in all for it in generics["params"]):
            [(kind, of)] = it["kind"].items()
            if kind == "lifetime":
                lifetimes.append(it["name"] + (f": {' + '.join(of['outlives'])}" if of["outlives"] else ""))
            elif kind == "const":
                types.append(f"const {it['name']}: {self.type(of['type'])}")
            elif not of["is_synthetic"]:
                types.append(it["name"] + (f": {self.bounds(of['bounds'])}" if of["bounds"] else ""))
        for it in (it["bound_predicate"] for generics in all for it in generics["where_predicates"]):
            clauses.append(f"{self.type(it['type'])}: {self.bounds(it['bounds'])}")
        parameters = ", ".join(it for it in lifetimes + types if it != "'_")
        return f"<{parameters}>" * bool(parameters), f" where {', '.join(clauses)}" * bool(clauses)

    def inferred(self, type):
        try:
            return self.type(type)
        except Unnameable:
            return "_"

    def function(self, path, function, *outer):
        """Returns a function that takes the same arguments, makes the call, and checks the type of the result."""
        try:
            parameters, clause = self.generics(*outer, function["generics"])
        except Unnameable:
            return f"use {path} as _;"
        inputs = [self.inferred(type) for _, type in function["sig"]["inputs"]]
        arguments = ", ".join(f"a{at}: {type}" for at, type in enumerate(inputs) if type != "_")
        is_async = function["header"]["is_async"]
        call = f"{path}({', '.join('any()' if type == '_' else f'a{at}' for at, type in enumerate(inputs))}){'.await' * is_async}"
        result = self.inferred(function["sig"]["output"])
        # The type of a variable cannot be `impl Trait`, but that of an argument can.
        if "impl " in result:
            body = f"{named(f'fn returns{parameters}(_: {result}){clause}', names(*outer, function['generics']))} {{}} returns({call});"
        else:
            body = f"let _: {result} = {call};"
        return f"{'async ' * is_async}fn calls{parameters}({arguments}){clause} {{ {body} }}"

    def fields(self, kind):
        """Returns name and type of each public field, and whether there are others."""
        [(shape, of)] = kind.items() if isinstance(kind, dict) else [("unit", [])]
        items = [self.item(it) for it in (of["fields"] if isinstance(of, dict) else of)]
        fields = [(it["name"], self.inferred(it["inner"]["struct_field"])) for it in items if it]
        return fields, None in items or (isinstance(of, dict) and of["has_stripped_fields"])

    def pattern(self, path, item, kind):
        """Returns a match arm that names every field, so that a new one breaks it, unless programs have to write `..`."""
        fields, has_more = self.fields(kind)
        bound = [f"{name}: f{at}" for at, (name, _) in enumerate(fields)] + [".."] * (has_more or "non_exhaustive" in item["attrs"])
        checks = "".join(f" let _: &{type} = f{at};" for at, (_, type) in enumerate(fields))
        return f"{path} {{ {', '.join(bound)} }} => {{{checks} }}"

    def data(self, path, item, data):
        parameters, clause = self.generics(data["generics"])
        self.own = path + f"<{', '.join(names(data['generics']))}>" * bool(parameters)
        if "variants" in data:
            variants = [self.item(it) for it in data["variants"]]
            arms = [self.pattern(f"{path}::{it['name']}", it, it["inner"]["variant"]["kind"]) for it in variants]
            arms += ["_ => {}"] * ("non_exhaustive" in item["attrs"] or data["has_stripped_variants"])
        else:
            arms = [self.pattern(path, item, data["kind"])]
        yield f"fn reads{parameters}(it: &{self.own}){clause} {{ match it {{ {' '.join(arms)} }} }}"
        traits = {}
        for impl in (self.item(it)["inner"]["impl"] for it in data["impls"]):
            if impl["blanket_impl"] or impl["is_negative"] or (impl["trait"] and impl["trait"]["path"] in IGNORED):
                continue
            try:
                self.own = self.type(impl["for"])
                if impl["trait"]:
                    key = (*self.generics(impl["generics"]), names(impl["generics"]), self.own)
                    traits.setdefault(key, []).append(self.path(impl["trait"]))
                    continue
            except Unnameable:
                continue
            for member in map(self.item, impl["items"]):
                name = f"<{self.own}>::{member['name']}"
                if function := member["inner"].get("function"):
                    yield self.function(name, function, impl["generics"])
                else:
                    parameters, clause = self.generics(impl["generics"])
                    yield f"fn has{parameters}(){clause} {{ let _: {self.type(member['inner']['assoc_const']['type'])} = {name}; }}"
        for (parameters, clause, generic, own), paths in traits.items():
            bound, types = f"Own: {' + '.join(sorted(paths))}", "".join(f"{it}, " for it in generic if it[0] != "'")
            inner = f"{parameters[:-1]}, {bound}>" if parameters else f"<{bound}>"
            # The argument implies the bounds between the lifetimes of the type.
            check = f"{named(f'fn is{inner}(){clause}', generic)} {{}} is::<{types}{own}>();"
            yield f"fn implements{parameters}(_: &{own}){clause} {{ {check} }}"

    def trait(self, path, trait):
        """Returns an implementation with the required items only, so that a further one breaks it."""
        self.own, members = "Self", []
        for member in map(self.item, trait["items"]):
            [(kind, of)] = member["inner"].items()
            if kind == "function" and not of["has_body"]:
                parameters, clause = self.generics(of["generics"])
                inputs = ", ".join(f"{'self' if name == 'self' else '_'}: {self.type(type)}" for name, type in of["sig"]["inputs"])
                members.append(f"fn {member['name']}{parameters}({inputs}) -> {self.type(of['sig']['output'])}{clause} {{ any() }}")
            elif kind == "assoc_const" and of["value"] is None:
                members.append(f"const {member['name']}: {self.type(of['type'])} = any();")
            elif kind != "function":
                raise NotImplementedError(kind)
        return f"struct Own; impl {path} for Own {{ {' '.join(members)} }}"

    def checks(self, path, item):
        [(kind, it)] = item["inner"].items() if item else [("module", None)]
        match kind:
            case "module":
                yield f"use {path} as _;"
            case "function":
                yield self.function(path, it)
            case "constant" | "static":
                yield f"fn has() {{ let _: &{self.type(it['type'])} = &{path}; }}"
            case "struct" | "enum":
                yield from self.data(path, item, it)
            case "type_alias":
                parameters, _ = self.generics(it["generics"])
                yield f"fn same{parameters}(it: {path}{parameters}) -> {self.type(it['type'])} {{ it }}"
            case "trait":
                yield self.trait(path, it)
            case _:
                raise NotImplementedError(kind)


DEFINED: dict = {}
crates = [Crate(file) for file in sys.argv[1:]]
print("// Written by items.py. Never edit it: a line that no longer compiles is a program that no longer does.")
print("const fn any<T>() -> T { unreachable!() }")
for crate in crates:
    for path, item in sorted(crate.items, key=lambda it: it[0]):
        if not any(path.startswith(f"{it}::") for it in GENERATED):
            for check in crate.checks(path, item):
                print(f"const _: () = {{ {check} }};")
