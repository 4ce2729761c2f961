"""A client for gossipd that needs only the standard library of Python 3.9 or later. Copy this file into your project.

    import gossipd

    client = gossipd.Client("unix:gossipd.sock")

    revision = client.put("color", "red")
    client.get("color", revision=revision)  # "red", through any daemon of the cluster

    decision = client.allow("api", "ann")
    if not decision:
        print("try again in", decision.retry_after, "seconds")

    with client.session() as session:
        session.enter("lobby", "ann", "away")
        for change in client.follow("lobby"):
            print(change.event, change.user, change.value)

Clients and sessions are safe for concurrent use, and survive a restart of the daemon. Calls block, so use
asyncio.to_thread in a coroutine; Follower has an example. A client also survives a fork, but a session does not.
Problems in the background and the daemon's warnings about a write are reported to the logger "gossipd".
"""
import _queue
import _socket
import base64
import collections
import contextlib
import functools
import http.client
import importlib
import json
import logging
import math
import os
import queue
import re
import socket
import sys
import threading
import time
import weakref
from typing import (Any, Callable, Counter, Deque, Dict, Generator, Iterator, NamedTuple, Optional, Set, Tuple, Type, TypeVar,
                    Union, overload)
from urllib.parse import urlencode

__all__ = ["Change", "Client", "Decision", "Error", "Follower", "Room", "Rooms", "Session", "TooOld", "Unavailable"]

_log = logging.getLogger("gossipd")

_PAUSE = 0.1  # seconds between two attempts; short, because other nodes wait only briefly for a session to return
_LIMIT_PAUSE = 1  # seconds after which to enter the users again that a limit has refused
_POLL = 0.05  # the most seconds between two checks of a green thread that waits for a native one
_SILENCE = 60  # seconds without a heartbeat after which a connection counts as lost
_BATCH_SIZE = 128 << 10  # approximate number of characters in a batch of users
_IDLE_CONNECTIONS = 16
_READ_AHEAD = 64  # lines that a follower holds for its consumer
_UWSGI_SCRIPTS = {"py", "pyrun", "pyshell", "pyshell-oneshot"}  # options with which uWSGI runs Python instead of a server

_T = TypeVar("_T")
_Place = Tuple[str, str]  # a room and a user
_Line = Dict[str, Any]  # a decoded line of a stream


class Error(Exception):
    """A request has failed. status is the HTTP status, or None without a response.

    revision is set if a write has taken effect, but was not confirmed.
    """

    def __init__(self, message, status=None, revision=None):
        super().__init__(message)
        self.status = status
        self.revision = revision


class Unavailable(Error):
    """The daemon is down, is not ready, is at a limit, or has not received a write in time. A later attempt may succeed."""


class TooOld(Error):
    """The daemon does not know the route or a parameter, or a revision is empty."""


class Decision(NamedTuple):
    """The result of Client.allow. It is true if the request is admitted."""

    allowed: bool
    limit: int
    remaining: int
    retry_after: float  # in seconds; 0 if the request is admitted
    headers: Dict[str, str]  # X-RateLimit-* and Retry-After, for the response to your own client

    def __bool__(self):
        return self.allowed


class Change(NamedTuple):
    """A change in a room. event is "joined", "updated" or "left"."""

    event: str
    room: str
    user: str
    value: str


class Room(NamedTuple):
    """The result of Client.list_room."""

    users: Dict[str, str]  # the value of each user
    settled: bool  # if false, as after a restart of the daemon, do not take a missing user to have left


class Rooms(NamedTuple):
    """The result of Client.list_rooms."""

    rooms: Dict[str, int]  # the number of users in each room
    settled: bool  # see Room


class Client:
    """Sends requests to one daemon. It connects on demand, and reuses its connections.

    api is unix:PATH, HOST:PORT or :PORT, and defaults to $GOSSIPD_API or :8000. While the daemon is unavailable, a call
    keeps trying for timeout seconds, and then raises Unavailable. The daemon drops a write that has timed
    out, but one that it has already begun can still take effect.
    """

    def __init__(self, api: Optional[str] = None, timeout: float = 10):
        self.api = api or os.environ.get("GOSSIPD_API") or ":8000"
        self.timeout = timeout
        self._idle: Deque[_Connection] = collections.deque()
        self._pid = os.getpid()
        self._socket_type: Optional[Type[socket.socket]] = None  # None means the program's own
        _check_address(self.api)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def __del__(self):
        self.close()

    def close(self) -> None:
        """Closes the idle connections. Sessions and followers continue until you call their own close."""
        try:
            while True:
                self._idle.pop().close()
        except IndexError:
            pass

    def put(self, key: str, value: Union[str, bytes], *, ttl: Optional[float] = None, replicas: Optional[int] = None) -> str:
        """Sets a key for ttl seconds, and waits until that many replicas on other nodes have it.

        With a ttl of None or 0, the key never expires. A warning, as about a rate limit that has no effect, is logged.

        Returns the revision for get, which is "" if the daemon is stopping. If the daemon has too few peers for replicas, as
        just after its start, the call raises Unavailable immediately, with the revision.
        """
        if not isinstance(value, (str, bytes)):
            raise TypeError(f"a value must be str or bytes, not {type(value).__name__}")
        body = value.encode() if isinstance(value, str) else value
        return self._write("PUT", body, (200,), key=key, ttl=_duration(ttl), replicas=replicas)

    def delete(self, key: str, *, replicas: Optional[int] = None) -> str:
        """Deletes a key on all nodes, even if this daemon does not have it. Returns a revision, as put does."""
        return self._write("DELETE", None, (200, 404), key=key, replicas=replicas)

    def _write(self, method, body, accept, **query):
        def attempt(left):
            return self._call(method, "/v1/info", body, accept, left + 1, timeout=_duration(min(left, _SILENCE)), **query)

        return self._retry(attempt).body.get("revision", "")

    def get(self, key: str, *, revision: Optional[str] = None) -> Optional[str]:
        """Returns the value of a key as text, or None if the key does not exist.

        With a revision from put or delete, the result reflects that change or a later one. Without one, the result may be
        stale. An empty revision raises TooOld, so pass "cookie or None" for one that may be missing.
        """
        value = self.get_bytes(key, revision=revision)
        return None if value is None else value.decode()

    def get_bytes(self, key: str, *, revision: Optional[str] = None) -> Optional[bytes]:
        """Is like get, for a value that is not UTF-8."""
        if revision == "":
            raise TooOld("the revision is empty: pass None to read without one. "
                         "If put or delete has returned it, that daemon was stopping")

        def attempt(left):
            wait = _duration(min(left, _SILENCE)) if revision else None
            return self._call("GET", "/v1/info", None, (200, 404), left + 1, key=key, revision=revision, timeout=wait)

        response = self._retry(attempt)
        return base64.b64decode(response.body["raw_bytes"] or "") if response.status == 200 else None

    def wait_until_safe(self) -> None:
        """Waits until the daemon has the cluster's data. Reads wait for that too."""

        def attempt(left):
            status = self._call("GET", "/v1/status", None, (200,), left).body
            if not status["safe"]:
                raise Unavailable(f"gossipd is not ready: {status['safe_reason']}")

        self._retry(attempt)

    def allow(self, limiter: str, tenant: str, cost: int = 1, *, timeout: float = 1) -> Decision:
        """Charges a request to a tenant of a limiter from --rate-limits, and returns whether it is admitted.

        It makes one attempt of up to timeout seconds, because a second one could charge the tenant twice. Catch
        Unavailable to decide what happens to requests while the daemon is down, is not ready, or has --max-tenants tenants.
        With a cost above 1, the limit and the remainder count requests of that cost.
        """
        response = self._call("POST", "/v1/allow", None, (200, 429), timeout, limiter=limiter, tenant=tenant, cost=cost)
        names = ("X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "Retry-After")
        headers = {name: response.headers[name] for name in names if name in response.headers}
        body = response.body
        return Decision(body["allowed"], body["limit"], body["remaining"], body["retry_after_seconds"], headers)

    def session(self) -> "Session":
        """Starts a session, which keeps users in rooms until it is closed or this process ends."""
        return Session(self)

    def room(self, room: str) -> Dict[str, str]:
        """Returns the users in a room, with their values. Some may be missing after a restart; see list_room."""
        return self.list_room(room).users

    def rooms(self) -> Dict[str, int]:
        """Returns the number of users in each room. Some may be missing after a restart; see list_rooms."""
        return self.list_rooms().rooms

    def list_room(self, room: str) -> Room:
        """Is like room, but also returns whether the listing is settled, which a program that polls must check."""
        body = self._retry(lambda left: self._call("GET", "/v1/room", None, (200,), left, room=room)).body
        return Room({user["user"]: user.get("text", "") for user in body["users"]}, body["settled"])

    def list_rooms(self) -> Rooms:
        """Is like rooms, but also returns whether the listing is settled."""
        body = self._retry(lambda left: self._call("GET", "/v1/rooms", None, (200,), left)).body
        return Rooms({room["room"]: room["users"] for room in body["rooms"]}, body["settled"])

    @overload
    def follow(self, room: Optional[str] = None, *, idle: None = None) -> "Follower[Change]": ...

    @overload
    def follow(self, room: Optional[str] = None, *, idle: float) -> "Follower[Optional[Change]]": ...

    def follow(self, room: Optional[str] = None, *, idle: Optional[float] = None) -> "Follower[Any]":
        """Yields "joined" for each user in a room, or in all rooms, and then each change, until the Follower is closed.

        With idle, it also yields None after that many seconds without a change, even while the daemon is down. A handler
        can then write to its browser, and so notice that the browser has gone.

        After a restart of the daemon, it yields only what has changed in the meantime.
        """
        if idle is not None and not 0 < idle < threading.TIMEOUT_MAX:
            raise ValueError(f"invalid idle {idle!r}: pass a positive number of seconds, or None")
        watch = _RoomWatch(self.api, room)
        return Follower(watch, _follow(watch, idle))

    def _retry(self, attempt):
        """Calls attempt with the remaining seconds until it succeeds, or the client's timeout has passed."""
        deadline = time.monotonic() + self.timeout
        while True:
            try:
                return attempt(max(_PAUSE, deadline - time.monotonic()))
            except Unavailable as err:
                if err.revision or time.monotonic() + _PAUSE >= deadline:
                    raise
            (_green_sleep() or time.sleep)(_PAUSE)

    def _call(self, method, path, body, accept, seconds, **query):
        """Sends one request, and raises Error unless the daemon responds with a status in accept."""
        connection = self._connection()
        try:
            response = connection.call(method, path, body, accept, seconds, query)
        except BaseException:
            connection.interrupt()  # close alone would not reach the daemon while a forked child has a copy of the socket
            connection.close()  # it may be in the middle of a response
            raise
        if len(self._idle) < _IDLE_CONNECTIONS:
            self._idle.append(connection)
        else:
            connection.close()
        return response

    def _connection(self):
        if self._pid != os.getpid():  # after a fork, the connections belong to the parent
            self.close()
            self._pid = os.getpid()
        with contextlib.suppress(IndexError):
            while not (connection := self._idle.pop()).is_open():
                connection.close()
            return connection
        return _Connection(self.api, self._socket_type)


class Follower(Generator[_T, None, None]):
    """The generator that Client.follow returns. One thread at a time may iterate over it, and any thread may close it.

    Canceling a task does not stop its thread, so close the follower when a coroutine ends:

        with client.follow("lobby") as changes:
            while change := await asyncio.to_thread(next, changes, None):
                print(change)

    Such a loop occupies one of asyncio's few threads, so let one follower serve all browsers of a process.
    """

    def __init__(self, watch: "_RoomWatch", changes: Generator[_T, None, None]) -> None:
        self._watch = watch
        self._changes = changes  # does not refer to self, so that dropping the follower ends the watch immediately

    def __enter__(self) -> "Follower[_T]":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def settled(self) -> bool:
        """Whether the changes so far add up to the users who are present. It advances only while you iterate.

        It is false at first, and from the loss of the daemon until the daemon's rooms have settled. Users who have left
        during an outage are reported only then.
        """
        return self._watch.is_settled

    def close(self) -> None:
        """Ends the iteration, also in a thread that is waiting for a change. It does not block."""
        self._watch.close()

    def send(self, value: None) -> _T:
        if self._watch.is_closed:
            raise StopIteration
        return self._changes.send(value)

    def throw(self, *exception: Any) -> _T:
        return self._changes.throw(*exception)


def _follow(watch: "_RoomWatch", idle: Optional[float]) -> Generator[Optional[Change], None, None]:
    """Yields the changes in the lines of watch, and None after idle seconds without a change."""
    known: Dict[_Place, str] = {}  # the value for each (room, user)
    unconfirmed: Set[_Place] = set()  # the part of known that the current connection has not mentioned

    def apply(line: _Line) -> Iterator[Change]:
        place, value = (line.get("room", ""), line.get("user", "")), line.get("text", "")
        unconfirmed.discard(place)
        if line["event"] == "disconnected":
            unconfirmed.update(known)
            watch.is_settled = False
        elif line["event"] == "replayed":  # the daemon sends this only when all gateways have had time to return
            for gone in sorted(unconfirmed):
                yield Change("left", *gone, known.pop(gone))
            unconfirmed.clear()
            watch.is_settled = True
        elif line["event"] == "left" and place in known:
            yield Change("left", *place, known.pop(place))
        elif line["event"] in ("joined", "updated") and known.get(place) != value:
            event = "updated" if place in known else "joined"
            known[place] = value
            yield Change(event, *place, value)

    with contextlib.closing(watch):
        resumed = time.monotonic()
        while True:
            line = watch.next_line(None if idle is None else max(0, resumed + idle - time.monotonic()))
            if watch.is_closed:
                return
            for change in apply(line) if line else [None]:
                yield change
                resumed = time.monotonic()


class _RoomWatch:
    """Reads the lines of successive watches, with the event "disconnected" before each.

    A thread does the reading, because http.client can neither continue after a timeout nor interrupt a connection attempt.
    There is no lock, so that close is safe in a signal handler, in a finalizer and after a fork.
    """

    def __init__(self, api: str, room: Optional[str]) -> None:
        self.is_closed = False
        self.is_settled = False  # set by the consumer
        self._api = api
        self._room = room
        self._pid: Optional[int] = None  # of the process in which the thread runs
        self._connection: Optional[_Connection] = None
        self._reset()

    def _reset(self) -> None:
        self._lines: "queue.SimpleQueue[Union[_Line, Exception, None]]" = _new_queue()
        self._credits: "queue.SimpleQueue[None]" = _new_queue()  # one for each line that the thread may add
        for _ in range(_READ_AHEAD):
            self._credits.put(None)

    def next_line(self, timeout: Optional[float]) -> Optional[_Line]:
        """Returns the next line, or None after timeout seconds or once the watch is closed."""
        if self._pid != os.getpid():  # the first call, or the first after a fork
            self._pid = os.getpid()
            self._reset()
            threading.Thread(target=self._read, name="gossipd", daemon=True).start()
        try:
            line = None if self.is_closed else self._lines.get(timeout=_cooperate(self._lines.qsize, timeout))
        except queue.Empty:
            return None
        self._credits.put(None)
        if isinstance(line, Exception):
            raise line
        return line

    def close(self) -> None:
        self.is_closed = True
        self._lines.put(None)
        self._credits.put(None)
        if self._connection:
            self._connection.interrupt()

    def _add(self, line: _Line) -> None:
        if not self.is_closed:
            self._credits.get()
            self._lines.put(line)

    def _read(self) -> None:
        outage = _Outage("follow rooms")
        while True:
            self._add({"event": "disconnected"})
            try:
                self._connection = _Connection(self._api, _background_socket_type())
                if self.is_closed:  # after the assignment, so that close cannot miss the connection
                    return
                with self._connection.stream("GET", "/v1/watch-rooms", room=self._room) as lines:
                    outage.end()
                    for line in lines:
                        self._add(line)
            except Unavailable as err:
                if not self.is_closed:
                    outage.report(err)
            except Exception as err:
                self._lines.put(err)
                return
            _pause_background()


class Session:
    """Keeps users in rooms. Create it with Client.session.

    It belongs to one process. In a forked child, close does nothing, and the other methods raise Error. Under gunicorn
    --preload, create the session in each worker, as in the hook post_worker_init. uWSGI before 2.0.27 needs
    --enable-threads, without which enter raises Error outside the request that created the session.

    Call enter and leave once for each connection of a user, who stays until the last connection has left. They do not
    block: a background thread sends the changes in batches, and enters all users again after the daemon has restarted.
    """

    def __init__(self, client: Client):
        if (green := _patcher(threading.get_ident)) and not _patcher(socket.socket):
            raise Error(f"a session's threads cannot run, because {green} has patched threads but not sockets: patch sockets too")
        self._stall_reason = _stall_reason()
        if self._stall_reason:
            self._request = _uwsgi_request()
            _warn_once(f"a session works only within one request, because {self._stall_reason}")
        self._client = client
        self._sender = client  # sends the batches
        if socket_type := _background_socket_type():  # the background threads cannot use the program's connections
            self._sender = Client(client.api)
            self._sender._socket_type = socket_type
        self._pid = os.getpid()
        self._changed = threading.Condition()  # guards the remaining fields, whose keys are (room, user)
        self._counts: Counter[_Place] = collections.Counter()  # the connections of each user
        self._values: Dict[_Place, str] = {}  # the value that each user should have
        self._accepted: Dict[_Place, str] = {}  # the value that the daemon has last accepted
        self._refused: Dict[_Place, str] = {}  # the reason why the daemon has refused a user's latest change
        self._unsent: Set[_Place] = set()
        self._returning: Set[_Place] = set()  # accepted by an earlier session, and not yet by this one
        self._postponed: Set[_Place] = set()  # refused because of a limit, and due again at self._retry_at
        self._retry_at = math.inf
        self._is_sending = False
        self._id = None  # None while there is no connection
        self._connection = None
        self._error = None  # the latest failure, for flush
        self._is_closed = False
        self._crash: Optional[Exception] = None  # the exception that has ended a thread, and so closed the session
        self._threads = [threading.Thread(target=self._run, args=(loop,), name="gossipd", daemon=True)
                         for loop in (self._hold, self._send)]
        try:
            for thread in self._threads:
                thread.start()
        except RuntimeError:  # the process is out of threads, and the caller gets no session to close
            self._end()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def enter(self, room: str, user: str, value: str = "") -> None:
        """Counts a connection of a user, and sets the user's value. See flush for users that the daemon refuses."""
        self._check_process()
        if self._stall_reason and _uwsgi_request() != self._request:
            raise Error(f"a session's threads cannot run between requests, because {self._stall_reason}")
        _check_text(room, user, value)
        with self._changed:
            self._counts[room, user] += 1
            self._set((room, user), value)

    def update(self, room: str, user: str, value: str) -> None:
        """Sets the value of a user. It does nothing unless the user has entered the room."""
        self._check_process()
        _check_text(value)
        with self._changed:
            if (room, user) in self._counts:
                self._set((room, user), value)

    def leave(self, room: str, user: str) -> None:
        """Ends a connection of a user. It does nothing unless the user has entered the room."""
        self._check_process()
        place = (room, user)
        with self._changed:
            if self._counts[place] > 1:
                self._counts[place] -= 1
            elif place in self._counts:
                del self._counts[place]
                for table in (self._values, self._accepted, self._refused):
                    table.pop(place, None)
                self._postponed.discard(place)
                self._unsent.add(place)
                self._changed.notify_all()

    def flush(self) -> Dict[Tuple[str, str], str]:
        """Waits until the daemon has all changes, and returns the reason for each (room, user) that it has refused.

        A user who was refused because of a limit is tried again every second. One with an invalid name is not.
        """
        self._check_process()
        is_sent = False  # stays true, because another thread may add a change between the two waits

        def is_done() -> bool:
            nonlocal is_sent
            with self._changed:
                is_sent = is_sent or bool(self._id and not self._unsent and not self._is_sending)
                return is_sent or self._is_closed

        timeout = _cooperate(is_done, self._client.timeout)
        with self._changed:
            self._changed.wait_for(is_done, timeout)
            self._check_open()
            if not is_sent:
                raise self._error or Unavailable("gossipd has not accepted all changes in time")
            return dict(self._refused)

    def close(self) -> None:
        """Ends the session, so that all of its users leave."""
        if self._pid != os.getpid():
            return
        self._end()
        for thread in self._threads:
            thread.join(_cooperate(lambda: not thread.is_alive(), self._client.timeout))
        if self._sender is not self._client:
            self._sender.close()

    def _end(self, crash: Optional[Exception] = None) -> None:
        with self._changed:
            self._crash = self._crash or crash
            self._is_closed = True
            self._disconnect()

    def _run(self, loop: Callable[[], None]) -> None:
        """Runs the loop of a thread. If it fails, the session ends, instead of accepting changes that nothing sends."""
        try:
            loop()
        except Exception as err:
            self._end(err)
            raise

    def _check_open(self) -> None:
        if self._crash:
            raise Error(f"the session is closed, because its thread has failed with {self._crash!r}: "
                        "start another session") from self._crash
        if self._is_closed:
            raise Error("the session is closed")

    def _check_process(self) -> None:
        """Raises Error in a forked child. Call it before taking the lock, which a thread may have held during the fork."""
        if self._pid != os.getpid():
            raise Error(f"this session was created in process {self._pid} before a fork, as under gunicorn --preload, "
                        f"and does not work in process {os.getpid()}: call Client.session in each worker, after the fork")

    def _set(self, place, value):
        self._check_open()
        self._values[place] = value
        self._unsent.add(place)
        self._changed.notify_all()

    def _disconnect(self):
        if self._connection:
            self._connection.interrupt()
        self._id = None
        self._connection = None
        self._changed.notify_all()

    def _hold(self):
        """Keeps a session open. It does not wait for the daemon to be ready, because the other nodes' delay is running."""
        outage = _Outage("open a session")
        while not self._is_closed:
            connection = _Connection(self._client.api, self._sender._socket_type)
            try:
                with connection.stream("POST", "/v1/session") as lines:
                    outage.end()
                    for line in lines:
                        if "session" in line and not self._begin(line["session"], connection):
                            break
            except Error as err:
                with self._changed:
                    self._error = err
                if not self._is_closed:
                    outage.report(err)
            with self._changed:
                self._disconnect()
                self._changed.wait_for(lambda: self._is_closed, _PAUSE)

    def _begin(self, session, connection):
        with self._changed:
            if self._is_closed:
                return False
            self._id = session
            self._connection = connection
            self._error = None
            self._unsent = set(self._values)
            self._returning = set(self._accepted)
            self._changed.notify_all()
            return True

    def _send(self):
        outage = _Outage("enter users")
        while work := self._next_batch():
            session, batch = work
            try:
                self._deliver(session, batch)
                outage.end()
            except Error as err:
                outage.report(err)
                with self._changed:
                    self._error = err
                    self._unsent.update(place for place, _ in batch)
                    # A batch that has timed out could still be applied after a later one, unless its session ends.
                    if self._id == session and (err.status == 410 or isinstance(err.__cause__, socket.timeout)):
                        self._disconnect()
                _pause_background()

    def _next_batch(self):
        """Waits for changes, and returns the session's ID and a list of (place, value), in which None means a leave."""
        with self._changed:
            self._is_sending = False
            self._changed.notify_all()
            while not self._is_closed:
                if time.monotonic() >= self._retry_at:
                    self._unsent |= self._postponed
                    self._postponed = set()
                    self._retry_at = math.inf
                if self._id and self._unsent:
                    break
                self._changed.wait(_PAUSE if self._retry_at < math.inf else None)
            if self._is_closed:
                return None

            # The users who were present go first. At a limit, others would take their places, and they would seem to leave.
            due = (self._unsent & self._returning) or self._unsent
            batch, size = [], 0
            while due and size < _BATCH_SIZE:
                room, user = place = due.pop()
                self._unsent.discard(place)
                value = self._values.get(place)
                batch.append((place, value))
                size += len(room) + len(user) + len(value or "") + 32
            self._is_sending = True
            return self._id, batch

    def _deliver(self, session, batch):
        body = {"enter": {}, "leave": {}}
        for (room, user), value in batch:
            if value is None:
                body["leave"].setdefault(room, []).append(user)
            else:
                body["enter"].setdefault(room, {})[user] = value

        try:
            response = self._sender._call("PUT", "/v1/presence", json.dumps(body).encode(), (200,), _SILENCE, session=session)
            refused = response.body.get("refused", {})
        except Error as err:
            if err.status not in (400, 413):
                raise
            if len(batch) > 1:  # split the batch, so that one bad user cannot block the others
                self._deliver(session, batch[:len(batch) // 2])
                self._deliver(session, batch[len(batch) // 2:])
                return
            (room, user), _ = batch[0]
            refused = {room: {user: {"error": str(err)}}}

        with self._changed:
            news = [place for place, value in batch if self._record(place, value, refused.get(place[0], {}).get(place[1]))]
            reason = self._refused[news[0]] if news else None
        if news:
            _log.warning("gossipd has refused %.100r: %s (refusals in this batch: %d)", news[0], reason, len(news))

    def _record(self, place, value, refusal):
        """Records the daemon's verdict on one change, and returns whether it is a new refusal."""
        self._returning.discard(place)
        if value is None or place not in self._values:
            return False
        if not refusal:
            self._accepted[place] = value
            self._refused.pop(place, None)
            return False

        is_new = place not in self._refused
        self._refused[place] = refusal["error"]
        if refusal.get("retry"):
            self._postponed.add(place)
            self._retry_at = min(self._retry_at, time.monotonic() + _LIMIT_PAUSE)
        elif self._values[place] == value and place in self._accepted:
            self._values[place] = self._accepted[place]  # otherwise the user could not return after a restart
        return is_new


def _stall_reason() -> Optional[str]:
    """Returns the cause and the remedy if background threads stop while the program waits for its next request."""
    # An idle worker of uWSGI waits in C code, where no green thread runs, and by default before 2.0.27 it holds the GIL.
    # Event loops and scripts wait in Python code instead.
    uwsgi: Any = sys.modules.get("uwsgi")
    if not isinstance(getattr(uwsgi, "has_threads", None), int):
        return None
    if uwsgi.loop not in (None, b"simple", b"async") or uwsgi.mule_id() or uwsgi.opt.keys() & _UWSGI_SCRIPTS:
        return None
    if green := _patcher(threading.get_ident):
        return (f"{green} has patched them and uWSGI does not run its event loop: "
                "use gevent with --gevent, or unpatched threads with --enable-threads")
    return None if uwsgi.has_threads else "uWSGI has disabled threads: start uWSGI with --enable-threads"


def _uwsgi_request() -> object:
    """Identifies the current request. uwsgi.request_id does not: under --async, it changes when another request ends."""
    uwsgi: Any = sys.modules["uwsgi"]
    try:
        if not uwsgi.get_logvar("gossipd_request"):  # uWSGI keeps these variables for each request
            uwsgi.set_logvar("gossipd_request", os.urandom(8).hex())
        return uwsgi.get_logvar("gossipd_request")
    except SystemError:  # this thread serves no requests
        return None


@functools.lru_cache
def _warn_once(message: str) -> None:
    _log.warning(message)


# eventlet and gevent replace threads, sockets, queues and sleep with cooperative ("green") versions, and a program may patch
# any subset of them. Two rules make every subset work. A background thread blocks only on objects of its own kind, green or
# native. A caller lets other green threads run whenever reading from a socket would.


def _patcher(obj: object) -> Optional[str]:
    """Returns "eventlet" or "gevent" if a class or function comes from that package."""
    package = str(obj.__module__).partition(".")[0]
    return package if package in ("eventlet", "gevent") else None


def _background_socket_type() -> Optional[Type[socket.socket]]:
    """Returns the socket class for a background thread, or None if socket.socket is of the right kind."""
    threads, sockets = _patcher(threading.get_ident), _patcher(socket.socket)
    socket_type: Optional[Type[socket.socket]] = None
    if threads and not sockets:
        socket_type = importlib.import_module("gevent.socket" if threads == "gevent" else "eventlet.green.socket").socket
    elif not threads and sockets == "gevent":
        socket_type = importlib.import_module("gevent.monkey").get_original("socket", "socket")
    elif not threads and sockets == "eventlet":
        socket_type = importlib.import_module("eventlet.patcher").original("socket").socket
    return socket_type


def _new_queue() -> Any:
    """Returns an unbounded queue of the background threads' kind, whose put never blocks."""
    green = _patcher(threading.get_ident)
    return importlib.import_module(green + ".queue").Queue() if green else _queue.SimpleQueue()


def _pause_background() -> None:
    threading.Event().wait(_PAUSE)  # unlike time.sleep, an event is always of the thread's kind


def _green_sleep() -> Optional[Callable[[float], object]]:
    """Returns the sleep function of the package that has patched sockets, if there is one and the caller may use it."""
    green = _patcher(socket.socket)
    if not green:
        return None
    package = sys.modules[green]
    event_loop = package.get_hub() if green == "gevent" else package.hubs.get_hub().greenlet
    return None if package.getcurrent() is event_loop else package.sleep  # a signal handler runs in the event loop


def _cooperate(is_ready: Callable[[], object], timeout: Optional[float]) -> Optional[float]:
    """Precedes a blocking wait for a background thread, and returns the timeout for that wait. None means no timeout.

    With green sockets and native threads, blocking would stop all green threads, so it polls is_ready and returns 0.
    """
    if _patcher(threading.get_ident) or not (sleep := _green_sleep()):
        return timeout
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    pause = 0.001
    while not is_ready() and (left := deadline - time.monotonic()) > 0:
        sleep(min(pause, left))
        pause = min(2 * pause, _POLL)
    return 0


_streams: "weakref.WeakSet[_Connection]" = weakref.WeakSet()


def _abandon_streams():
    """Closes a forked child's copies of the streams' sockets, which would keep a session open after the parent has died."""
    for connection in _streams:
        connection.abandon()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_streams)


class _Outage:
    """Logs a failure once, instead of after each attempt."""

    def __init__(self, action):
        self._action = action
        self._reported = None

    def report(self, err):
        if str(err) != self._reported:
            self._reported = str(err)
            _log.warning("cannot %s, and will keep trying: %s", self._action, err)

    def end(self):
        self._reported = None


_Response = collections.namedtuple("_Response", "status headers body")


class _Connection(http.client.HTTPConnection):
    """A connection to the control API, for one thread at a time. It reports every failure as an Error."""

    def __init__(self, api: str, socket_type: Optional[Type[socket.socket]] = None) -> None:
        self._api = api
        self._socket_type = socket_type  # None means socket.socket
        self._socket = None  # of the latest request; HTTPConnection forgets it if the response will end the connection
        self._is_interrupted = False
        self._is_unix = api.startswith("unix:")
        super().__init__("localhost" if self._is_unix else "127.0.0.1" + api if api.startswith(":") else api)

    def connect(self) -> None:
        if self._is_unix:
            self._dial(socket.AF_UNIX, self._api[len("unix:"):])
        elif self._socket_type:
            self._dial_tcp()
        else:
            super().connect()

    def _dial_tcp(self) -> None:
        """Tries each address of the host, without the functions of the module socket, which may be patched."""
        addresses = _socket.getaddrinfo(self.host, self.port, 0, socket.SOCK_STREAM)
        for count, (family, _, _, _, address) in enumerate(addresses, 1):
            try:
                self._dial(family, address)
                break
            except OSError:
                if count == len(addresses):
                    raise
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def _dial(self, family: int, address: Any) -> None:
        if self.sock:  # of a failed attempt
            self.sock.close()
        self.sock = (self._socket_type or socket.socket)(family)
        self.sock.settimeout(self.timeout)
        self.sock.connect(address)

    def is_open(self):
        """Reports whether an idle connection can be reused. One that the daemon has closed is readable."""
        if not self.sock:
            return False
        try:
            self.sock.settimeout(0)
            self.sock.recv(1, socket.MSG_PEEK)
        except OSError as err:
            return isinstance(err, BlockingIOError)
        return False

    def interrupt(self):
        """Ends the request, even if another thread is about to send it or is reading its response."""
        self._is_interrupted = True
        if sock := self.sock or self._socket:
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def abandon(self):
        """Closes this process's copy of the socket, even if a response still refers to it."""
        if sock := self.sock or self._socket:
            with contextlib.suppress(OSError):
                os.close(sock.detach())

    def call(self, method, path, body, accept, seconds, query):
        target = _target(path, query)
        with self._failures():
            response = self._open(method, target, body, seconds)
            for warning in response.headers.get_all("Gossipd-Warning", ()):
                _log.warning("gossipd warns about %.200r: %s", query.get("key", path), warning)
            return _decode(response, accept)

    @contextlib.contextmanager
    def stream(self, method, path, **query):
        """Sends a request, and provides an iterator over the JSON lines of the response. It then closes the connection."""
        target = _target(path, dict(query, newlines="true"))
        _streams.add(self)
        with self._failures(), contextlib.closing(self), self._open(method, target, None, _SILENCE) as response:
            if response.status != 200:
                _decode(response, accept=())
            yield (json.loads(line) for line in response if line.strip())

    def _open(self, method, target, body, seconds):
        self.timeout = seconds
        is_reused = self.sock is not None
        if is_reused:
            self.sock.settimeout(seconds)
        try:
            self.request(method, target, body)
        except ConnectionError:
            if not is_reused:
                raise
            # The daemon has just closed the idle connection. It has not received the request, so even allow may repeat it.
            self.close()
            return self._open(method, target, body, seconds)
        self._socket = self.sock
        if self._is_interrupted:
            raise ConnectionAbortedError("the request was interrupted")
        return self.getresponse()

    @contextlib.contextmanager
    def _failures(self):
        try:
            yield
        except (OSError, http.client.HTTPException, ValueError) as err:  # ValueError means truncated JSON
            raise Unavailable(f"no response from gossipd at {self._api}: {err}") from err


def _decode(response, accept):
    """Reads a whole response, and raises Error unless it comes from gossipd and has a status in accept."""
    text, status = response.read(), response.status
    is_json = response.headers.get_content_type() == "application/json"
    body = json.loads(text) if is_json else {}
    if is_json and status in accept:
        return _Response(status, response.headers, body)

    message = body.get("error") or f"status {status}: {text[:200]!r}"
    if status >= 500 or status in (408, 429):
        raise Unavailable(message, status, body.get("revision"))
    if is_json and (status in (404, 405) or message.startswith("unknown parameter")):
        raise TooOld(f"gossipd is too old for this request: {message}", status)
    raise Error(message, status)


def _target(path, query):
    return path + "?" + urlencode({name: value for name, value in query.items() if value is not None})


def _duration(seconds):
    return None if seconds is None else f"{math.ceil(seconds * 1000)}ms"


def _check_address(api):
    match = re.fullmatch(r"unix:.+|(?:[\w.-]*|\[[\w:.%]+\]):([0-9]+)", api)
    if not match or int(match[1] or 0) > 65535:
        raise ValueError(f"invalid address {api!r}: use unix:PATH, HOST:PORT or :PORT")


def _check_text(*texts):
    for text in texts:
        if not isinstance(text, str):
            raise TypeError(f"a room, user or value must be str, not {type(text).__name__}")
        text.encode()  # raises a ValueError for a lone surrogate, which JSON would not preserve
