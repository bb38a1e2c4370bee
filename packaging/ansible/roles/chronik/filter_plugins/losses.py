"""Finds what new files would take from a broker. It returns names, and never a value.

The functions take the texts of /etc/chronik by their file names. They run on the control machine.
"""

import re
import tomllib
from collections.abc import Callable, Collection, Mapping

Files = Mapping[str, str]

# survey.yml has rules of its own for these.
IDENTITY = {"node-id", "cluster-id", "data-dir", "peers", "bootstrap"}


def losses(old: Files, new: Files, named: Collection[str]) -> list[str]:
    r"""`named` has the settings that the inventory gives a value.

    >>> old = {"users": "\ufeffa:1\r\n# c:3\r\nb:2", "environment": "A=1\nB=2"}
    >>> losses(old, {"users": "b:9", "environment": "B=9"}, [])
    ['A', 'user:a']
    """
    lost = lost_settings(text(old, "chronik.toml"), text(new, "chronik.toml"), named)
    lost |= variables(old) - variables(new)
    lost |= users(old) - users(new)
    # A change of the authority keeps the old one for a while. Without one in common, these are another cluster's keys.
    if authorities(old) and authorities(new) and authorities(old).isdisjoint(authorities(new)):
        lost.add("peer-ca.pem")
    return sorted(lost)


def lost_settings(old_text: str, new_text: str, named: Collection[str]) -> set[str]:
    r"""A setting is also lost if the role would replace its value with one that the inventory does not state.

    >>> sorted(lost_settings('a."b.c" = 1\nd = 1\ne = 1\n[f]\ng = [1, 2]', 'd = 2\ne = 2\n"f.g" = "1,2"', ["e"]))
    ['a.b.c', 'admin-bind-addr', 'd']
    >>> lost_settings('data-dir = "/var/lib/chronik"', "", [])
    set()
    >>> old = '"log.dirs" = ["/a/", "/b", "/var/lib/chronik"]'
    >>> lost_settings(old, '"log.dirs" = "/c, /a"', ["log.dirs", "admin-bind-addr"])
    {'log.dirs:/b'}
    >>> lost_settings("no TOML", "", [])
    {'chronik.toml'}
    """
    try:
        old = settings(tomllib.loads(old_text))
    except tomllib.TOMLDecodeError:
        return {"chronik.toml"}
    if old:
        # The role has another default than the broker.
        old.setdefault("admin-bind-addr", "127.0.0.1")
    new = settings(tomllib.loads(new_text))
    lost = {name for name, value in old.items() if name not in named and new.get(name) != value}
    # The replicas in a directory go offline when it leaves the list.
    return lost | {"log.dirs:" + path for path in log_dirs(old) - log_dirs(new)}


def log_dirs(found: Mapping[str, str]) -> set[str]:
    """The broker uses its data-dir whether or not the list has it."""
    return {path.strip().rstrip("/") for path in found.get("log.dirs", "").split(",")} - {"", "/var/lib/chronik"}


def settings(table: Mapping[str, object], prefix: str = "") -> dict[str, str]:
    found: dict[str, str] = {}
    for key, value in table.items():
        name = prefix + key
        if isinstance(value, dict):
            found |= settings(value, name + ".")
        elif name not in IDENTITY:
            found[name] = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    return found


def variables(files: Files) -> set[str]:
    return set(re.findall(r"(?m)^\s*(\w+) *=[^=\n]", text(files, "environment")))


def users(files: Files) -> set[str]:
    return {"user:" + name.strip() for name in re.findall(r"(?m)^\s*([^#\s:][^:\n]*):", text(files, "users"))}


def authorities(files: Files) -> set[str]:
    return set(re.findall(r"BEGINCERTIFICATE-+([^-]+)", "".join(text(files, "peer-ca.pem").split())))


def text(files: Files, name: str) -> str:
    return files.get(name, "").removeprefix("\ufeff")


class FilterModule:
    def filters(self) -> dict[str, Callable[..., object]]:
        return {"chronik_losses": losses}
