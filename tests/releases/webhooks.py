"""Records stores with events that their webhook has not accepted, and how the release sends them.

Events are given up after three days. So the programs run with a clock that is 50 years ahead, and
the events are still new whenever a test reads them.
"""

import json

from rollouts import CLUSTERS, manifests
from setting import OUT, POSTGRES, RELEASE, User, dump_database, output, save, wait_until
from stubs import Stubs

FLAG = "--webhooks webhooks.yaml"
FLEET = {
    "clusters": [{"name": context, "labels": {"is": context}} for context in CLUSTERS],
    "stages": [{"name": "east", "select": "is=east"}, {"name": "west", "approval": True}],
}
# Two of `approved`, three of `aborted`, and one of `awaiting`.
UNDELIVERED = 6


def user_of_the_future(name: str) -> User:
    user = User(name)
    library = output("faketime", "now", "printenv", "LD_PRELOAD").strip()
    user.variables.update(LD_PRELOAD=library, FAKETIME="+50y", FAKETIME_DONT_FAKE_MONOTONIC="1")
    return user


def roll_out(user: User, stubs: Stubs, flags: str) -> None:
    """Leaves three rollouts with events. The receiver accepts only the very first one."""
    suffix = f"{user.name}-{RELEASE}"
    user.write("fleet.yaml", json.dumps(FLEET))

    for case, order in [("approved", "approve"), ("aborted", "abort"), ("awaiting", None)]:
        name = f"{case}-{suffix}"
        stubs.accepts_events = case == "approved"
        user.write("app.yaml", manifests(name, "1"))
        target = f"-n {suffix} --create-namespace --fleet fleet.yaml --app-version 1"
        user.expect(6, f"switchyard deploy {name} -f app.yaml {target} --yes {flags}")
        wait_until("the first event", lambda: stubs.events)

        stubs.accepts_events = False
        if order:
            user.expect(0, f"switchyard rollout {order} {name} --yes {flags}")
    stubs.events.clear()


def record_command() -> None:
    (OUT / "webhooks").mkdir(exist_ok=True)
    user = user_of_the_future("sending-command")
    stubs = Stubs(user)
    roll_out(user, stubs, FLAG)
    user.copy_store(OUT / "webhooks/command.db")

    stubs.accepts_events = True
    user.expect(0, f"switchyard rollout status awaiting-{user.name}-{RELEASE} {FLAG}")
    assert len(stubs.events) == UNDELIVERED, stubs.events
    save("webhooks/command.jsonl", stubs.events)


def record_server() -> None:
    # The database still has the rollouts of the former part of the recording.
    output("psql", POSTGRES, "--command", "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    user = user_of_the_future("sending-server")
    stubs = Stubs(user)
    # PostgreSQL's own clock is 50 years behind that of the server.
    flags = f"{FLAG} --retention 100years"

    server, address = user.start_executor(flags)
    try:
        roll_out(user, stubs, f"--executor {address}")
    finally:
        server.terminate()
        server.wait()
    dump_database("webhooks/server.sql")

    stubs.accepts_events = True
    server, _ = user.start_executor(flags)
    try:
        wait_until("the events", lambda: len(stubs.events) == UNDELIVERED)
    finally:
        server.terminate()
        server.wait()
    save("webhooks/server.jsonl", stubs.events)
