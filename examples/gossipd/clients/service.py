"""A service that reads its configuration from gossipd and discovers its other instances:

    python3 service.py payments 10.0.0.5:9000

It needs only the standard library and a local gossipd. Set GOSSIPD_API to the address of the control API.
"""
import http.client
import json
import os
import signal
import socket
import sys
import threading
import time
from urllib.error import HTTPError
from urllib.parse import urlencode

API = os.environ.get("GOSSIPD_API", ":8000")  # :PORT on this machine, HOST:PORT or unix:PATH
HOST = "localhost" if API.startswith("unix:") else "127.0.0.1" + API if API.startswith(":") else API


def call(method, path, body=None, timeout=30, **query):
    """Sends a request to gossipd and returns the response. Raises OSError if the request fails."""
    connection = http.client.HTTPConnection(HOST, timeout=timeout)
    if API.startswith("unix:"):
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(timeout)
        connection.sock.connect(API[len("unix:"):])
    connection.request(method, path + "?" + urlencode(query), body)
    response = connection.getresponse()
    if response.status != 200:
        raise HTTPError(path, response.status, response.read().decode(), response.headers, None)
    return response


def follow(prefix):
    """Yields the values of all keys that start with prefix, initially and after each change.

    If gossipd restarts, nothing is yielded until it has the cluster's data again, because it refuses the requests.
    """
    last = None
    while True:
        try:
            # Start the watch before listing the keys, so that no change is missed. gossipd sends a space every
            # 15 seconds, so the timeout detects a connection that was lost without being closed.
            changes = call("GET", "/v1/watch", timeout=60, prefix=prefix)
            line = "{}"
            while line:
                infos = json.load(call("GET", "/v1/infos", prefix=prefix))
                values = {info["key"]: info.get("text", "") for info in infos}
                if values != last:
                    last = values
                    yield dict(values)
                # The watch replays all keys and may lag behind the list, so use it only as a cue to list again.
                while line := changes.readline().strip():
                    change = json.loads(line)
                    value = None if change["event"] in ("deleted", "expired") else change.get("text", "")
                    if value != values.get(change["key"]):
                        break
        except (OSError, http.client.HTTPException, ValueError) as err:  # ValueError means truncated JSON
            print("gossipd:", err, file=sys.stderr)
        time.sleep(1)


def register(key, value):
    """Holds a key for as long as this process lives, and sets it again whenever gossipd has restarted."""
    while True:
        try:
            with call("PUT", "/v1/hold", value.encode(), timeout=60, key=key) as events:
                while events.read1():  # gossipd deletes the key when this connection closes
                    pass
        except (OSError, http.client.HTTPException) as err:
            print("gossipd:", err, file=sys.stderr)
        time.sleep(1)


def show(prefix):
    for values in follow(prefix):
        sys.stdout.write(f"{prefix} {json.dumps(values)}\n")  # a single write, because two threads print
        sys.stdout.flush()


if __name__ == "__main__":
    name, address = sys.argv[1:]
    own = f"service:{name}:{address}"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    threading.Thread(target=register, args=(own, address), daemon=True).start()
    threading.Thread(target=show, args=("config:",), daemon=True).start()
    show(f"service:{name}:")
