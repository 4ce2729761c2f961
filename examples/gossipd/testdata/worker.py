"""The WSGI application for TestUWSGI. As a script, it enters a user without a request."""
import functools
import os
import time
from typing import Any, Callable, Dict, List

import gossipd

client = gossipd.Client(timeout=60)
lasting_session = functools.lru_cache(client.session)  # created at its first use in each worker


def enter() -> str:
    try:
        lasting_session().enter(os.environ["ROOM"], "ann")
    except gossipd.Error as err:
        return str(err)
    return "entered"


def application(environ: Dict[str, Any], start_response: Callable[..., object]) -> List[bytes]:
    start_response("200 OK", [])
    if environ["PATH_INFO"] == "/follow":
        room = "briefly " + os.environ["ROOM"]
        session = client.session()
        try:
            session.enter(room, "bob")
            return [next(client.follow(room)).user.encode()]
        finally:
            session.close()
    return [enter().encode()]


if __name__ == "__main__":
    print(enter(), flush=True)
    time.sleep(3600)
else:
    print("started", flush=True)
