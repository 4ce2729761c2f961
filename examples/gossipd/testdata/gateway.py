"""The WSGI application and the configuration for TestGunicorn."""
from typing import Any, Callable, Dict, Iterator

import gossipd

client = gossipd.Client(timeout=60)
sessions = {"/imported": client.session()}
sessions["/imported"].flush()


def post_worker_init(worker: object) -> None:
    sessions["/own"] = client.session()
    print("started", flush=True)


def app(environ: Dict[str, Any], start_response: Callable[..., object]) -> Iterator[bytes]:
    start_response("200 OK", [])
    if session := sessions.get(environ["PATH_INFO"]):
        try:
            session.enter("lobby", "ann")
            yield f"refused: {session.flush()}".encode()
        except gossipd.Error as err:
            yield str(err).encode()
    else:
        for change in client.follow("quiet", idle=0.1):
            yield f"data: {change.user}\n\n".encode() if change else b":\n\n"
