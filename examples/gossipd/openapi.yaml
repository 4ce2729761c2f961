openapi: 3.1.0
info:
  title: gossipd
  version: "1"
  license: {name: Apache 2.0, identifier: Apache-2.0}
  description: |
    The HTTP API of gossipd. It has no authentication. README.md and the pages in docs explain how to use it.

    A duration is text such as 500ms, 10s, 12h or 7d. A response of the type application/x-ndjson has one JSON value on
    each line, and its schema describes one line. Streams also send spaces between the lines as a heartbeat.

    A body of the type application/octet-stream is stored byte for byte, so a generated client must not encode it as JSON.
    With openapi-fetch, pass `bodySerializer: (body) => body`. For a stream, pass `parseAs: "stream"`, or the call never returns.

    A query parameter that is unknown or repeated gets status 400, except on the status page and on --proxy-api.

    A request other than GET or HEAD is dropped with status 503 if its client has closed either direction of the connection, so
    that a write that has timed out does not replace a newer one. A write that the daemon has begun can still take effect.

    Any route of the control API can respond with status 503 at --max-connections or the limit on open files. Streams are refused first.

    The address of --metrics serves only /metrics, /live, /ready and /safe.
servers:
  - url: http://127.0.0.1:8000
    description: The address of --api, which may also be a Unix socket
security: []

paths:
  /v1/info:
    get:
      operationId: get
      summary: Read a key
      description: >-
        A daemon that has waited for the revision echoes it, also with status 404. Without the echo, the response may be
        stale.
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/revision"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Info"}}}
        "404":
          $ref: "#/components/responses/Failure"
          description: The key does not exist.
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys, or the revision has not arrived in time.
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: put
      summary: Set a key
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/ttl"
        - $ref: "#/components/parameters/stored"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Change"}}}
        "413":
          $ref: "#/components/responses/Failure"
          description: The value exceeds --max-value.
        "503":
          $ref: "#/components/responses/Failure"
          description: >-
            The node is at a limit or is stopping. With a revision, the change has taken effect but was not confirmed.
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: delete
      summary: Delete a key
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/stored"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Change"}}}
        "404":
          $ref: "#/components/responses/Failure"
          description: The node did not have the key. It is deleted on all nodes nevertheless.
        "503":
          $ref: "#/components/responses/Failure"
          description: >-
            The node is at a limit or is stopping. With a revision, the change has taken effect but was not confirmed.
        default: {$ref: "#/components/responses/Failure"}

  /v1/default:
    put:
      operationId: putDefault
      summary: Set a key unless it has a value
      description: A TTL other than 0s is an error.
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/ttl"
        - $ref: "#/components/parameters/stored"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Change"}}}
        "409":
          $ref: "#/components/responses/Failure"
          description: The key has been deleted or has expired.
        "413":
          $ref: "#/components/responses/Failure"
          description: The value exceeds --max-value.
        "503":
          $ref: "#/components/responses/Failure"
          description: >-
            The node is at a limit or is stopping. With a revision, the change has taken effect but was not confirmed.
        default: {$ref: "#/components/responses/Failure"}

  /v1/repair:
    put:
      operationId: repair
      summary: Set a key whose timestamp is in the future
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/ttl"
        - $ref: "#/components/parameters/stored"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Change"}}}
        "413":
          $ref: "#/components/responses/Failure"
          description: The value exceeds --max-value.
        "503":
          $ref: "#/components/responses/Failure"
          description: >-
            The node is at a limit or is stopping. With a revision, the change has taken effect but was not confirmed.
        default: {$ref: "#/components/responses/Failure"}

  /v1/hold:
    put:
      operationId: hold
      summary: Set a key for as long as the connection is open
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/ttl"
        - $ref: "#/components/parameters/newlines"
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Hold"}}}
        "413":
          $ref: "#/components/responses/Failure"
          description: The value exceeds 64 KiB.
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-holds holds, or the node is at another limit.
        default: {$ref: "#/components/responses/Failure"}

  /v1/infos:
    get:
      operationId: list
      summary: List entries
      parameters:
        - $ref: "#/components/parameters/prefix"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Info"}}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys.
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: deleteAll
      summary: Delete the keys with a prefix that this node has
      parameters:
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/all"
        - $ref: "#/components/parameters/stored"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Deletion"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys, or the deletions were not confirmed.
        default: {$ref: "#/components/responses/Failure"}

  /v1/keys:
    get:
      operationId: listKeys
      summary: List keys
      parameters:
        - $ref: "#/components/parameters/prefix"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {type: string}}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys.
        default: {$ref: "#/components/responses/Failure"}

  /v1/watch:
    get:
      operationId: watch
      summary: Follow the existing entries and their changes
      parameters:
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/mark"
        - $ref: "#/components/parameters/newlines"
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Info"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node is not ready, there are --max-watches watches, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/explain:
    get:
      operationId: explain
      summary: Say how an entry has reached this node
      parameters:
        - $ref: "#/components/parameters/key"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Explanation"}}}
        "404":
          $ref: "#/components/responses/Failure"
          description: The key does not exist.
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys.
        default: {$ref: "#/components/responses/Failure"}

  /v1/backup:
    get:
      operationId: export
      summary: Export entries
      description: The command `gossipd import --help` describes the lines.
      parameters:
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/allow_partitioned"
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/x-ndjson: {schema: {type: object}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys, is behind its peers, or is cut off from other nodes.
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: import
      summary: Import entries
      description: A backup without its trailer gets status 400, after its entries have been imported.
      parameters:
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/overwrite"
        - $ref: "#/components/parameters/undelete"
      requestBody:
        content: {application/x-ndjson: {schema: {type: object}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node is at a limit, or may be missing keys, which undelete does not allow.
        default: {$ref: "#/components/responses/Failure"}

  /v1/allow:
    post:
      operationId: allow
      summary: Charge a request to a tenant
      parameters:
        - $ref: "#/components/parameters/limiter"
        - $ref: "#/components/parameters/tenant"
        - $ref: "#/components/parameters/cost"
      responses:
        "200":
          description: The request is admitted.
          headers:
            Cache-Control: {$ref: "#/components/headers/Cache-Control"}
            X-RateLimit-Limit: {$ref: "#/components/headers/X-RateLimit-Limit"}
            X-RateLimit-Remaining: {$ref: "#/components/headers/X-RateLimit-Remaining"}
            X-RateLimit-Reset: {$ref: "#/components/headers/X-RateLimit-Reset"}
          content: {application/json: {schema: {$ref: "#/components/schemas/Decision"}}}
        "429":
          description: The request is refused.
          headers:
            Cache-Control: {$ref: "#/components/headers/Cache-Control"}
            X-RateLimit-Limit: {$ref: "#/components/headers/X-RateLimit-Limit"}
            X-RateLimit-Remaining: {$ref: "#/components/headers/X-RateLimit-Remaining"}
            X-RateLimit-Reset: {$ref: "#/components/headers/X-RateLimit-Reset"}
            Retry-After: {$ref: "#/components/headers/Retry-After"}
          content: {application/json: {schema: {$ref: "#/components/schemas/Decision"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node is not ready, or there are --max-tenants tenants.
        default: {$ref: "#/components/responses/Failure"}

  /v1/session:
    post:
      operationId: openSession
      summary: Open a session, whose users stay for as long as the connection is open
      description: When the response ends, open a new session immediately and enter all users again.
      parameters:
        - $ref: "#/components/parameters/newlines"
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Session"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-sessions sessions, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/presence:
    put:
      operationId: changePresence
      summary: Enter and leave rooms
      parameters:
        - $ref: "#/components/parameters/session"
      requestBody:
        content: {application/json: {schema: {$ref: "#/components/schemas/Batch"}}}
      responses:
        "200":
          description: OK
          headers: {Gossipd-Warning: {$ref: "#/components/headers/Gossipd-Warning"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/BatchResult"}}}
        "410":
          $ref: "#/components/responses/Failure"
          description: The session has ended.
        "413":
          $ref: "#/components/responses/Failure"
          description: The body exceeds --max-batch. Nothing was applied.
        "503":
          $ref: "#/components/responses/Failure"
          description: The daemon is stopping or busy.
        default: {$ref: "#/components/responses/Failure"}

  /v1/room:
    get:
      operationId: getRoom
      summary: List the users in a room
      parameters:
        - $ref: "#/components/parameters/room"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Room"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/rooms:
    get:
      operationId: listRooms
      summary: List rooms
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Rooms"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The node may be missing keys, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/watch-rooms:
    get:
      operationId: watchRooms
      summary: Follow the users in one room or in all
      description: A user whom the watch has not mentioned by the event replayed is not present.
      parameters:
        - {name: room, in: query, schema: {type: string}}
        - $ref: "#/components/parameters/newlines"
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Presence"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-watches watches, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/event:
    post:
      operationId: publish
      summary: Publish an event
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/replicas"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Written"}}}
        "413":
          $ref: "#/components/responses/Failure"
          description: The payload is too large.
        "503":
          $ref: "#/components/responses/Failure"
          description: The node is at a limit, or the event was not confirmed.
        default: {$ref: "#/components/responses/Failure"}

  /v1/watch-events:
    get:
      operationId: watchEvents
      summary: Follow a topic
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/from"
        - $ref: "#/components/parameters/replay"
        - $ref: "#/components/parameters/positions"
        - $ref: "#/components/parameters/progress"
        - $ref: "#/components/parameters/newlines"
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Event"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-watches watches, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: resumeEvents
      summary: Follow a topic from the position in the body
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/from"
        - $ref: "#/components/parameters/replay"
        - $ref: "#/components/parameters/positions"
        - $ref: "#/components/parameters/progress"
        - $ref: "#/components/parameters/newlines"
      requestBody:
        content: {text/plain: {schema: {type: string}}}
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Event"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-watches watches, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/members:
    get:
      operationId: listMembers
      summary: List the members
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Member"}}}}
        default: {$ref: "#/components/responses/Failure"}

  /v1/watch-members:
    get:
      operationId: watchMembers
      summary: Follow the members
      parameters:
        - $ref: "#/components/parameters/newlines"
      responses:
        "200":
          description: OK
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Member"}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: There are --max-watches watches, or the daemon is stopping.
        default: {$ref: "#/components/responses/Failure"}

  /v1/meta:
    get:
      operationId: getMeta
      summary: Read the metadata of a member, by default this node
      parameters:
        - {name: node, in: query, schema: {type: string}}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Meta"}}}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: setMeta
      summary: Set this node's metadata
      requestBody:
        content: {application/octet-stream: {schema: {}}}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Written"}}}
        "413":
          $ref: "#/components/responses/Failure"
          description: The metadata is too large.
        default: {$ref: "#/components/responses/Failure"}

  /v1/bar:
    put:
      operationId: bar
      summary: Ban another node, with the reason in the body
      parameters:
        - $ref: "#/components/parameters/node"
      requestBody:
        content: {text/plain: {schema: {type: string}}}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: unbar
      summary: Lift a ban
      parameters:
        - $ref: "#/components/parameters/node"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}
        default: {$ref: "#/components/responses/Failure"}

  /v1/status:
    get:
      operationId: getStatus
      summary: Describe this node
      parameters:
        - $ref: "#/components/parameters/wait"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
        default: {$ref: "#/components/responses/Failure"}

  /v1/join:
    post:
      operationId: join
      summary: Connect to a node
      parameters:
        - $ref: "#/components/parameters/address"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Peer"}}}
        "409":
          $ref: "#/components/responses/Failure"
          description: The node cannot be joined; see reason.
        "503":
          $ref: "#/components/responses/Failure"
          description: Another attempt may succeed; see reason.
        default: {$ref: "#/components/responses/Failure"}

  /v1/bootstrap:
    post:
      operationId: bootstrap
      summary: Declare that this node has the cluster's data
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}
        default: {$ref: "#/components/responses/Failure"}

  /v1/leave:
    post:
      operationId: leave
      summary: Leave the cluster and stop the daemon
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}
        "503":
          $ref: "#/components/responses/Failure"
          description: The daemon is stopping, but its last writes may be lost.
        default: {$ref: "#/components/responses/Failure"}

  /v1/forget:
    post:
      operationId: forget
      summary: Remove a failed member
      parameters:
        - $ref: "#/components/parameters/node"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Forgotten"}}}
        default: {$ref: "#/components/responses/Failure"}

  /live:
    get:
      operationId: checkLive
      summary: Check that the node is running
      responses:
        "200":
          description: OK
          content: {text/plain: {schema: {type: string}}}
        "503":
          description: The check has failed, for the reason in the body.
          content: {text/plain: {schema: {type: string}}}

  /ready:
    get:
      operationId: checkReady
      summary: Check that the node has the cluster's data
      responses:
        "200":
          description: OK
          content: {text/plain: {schema: {type: string}}}
        "503":
          description: The check has failed, for the reason in the body.
          content: {text/plain: {schema: {type: string}}}

  /safe:
    get:
      operationId: checkSafe
      summary: Do the same check as /ready
      responses:
        "200":
          description: OK
          content: {text/plain: {schema: {type: string}}}
        "503":
          description: The check has failed, for the reason in the body.
          content: {text/plain: {schema: {type: string}}}

  /metrics:
    get:
      operationId: getMetrics
      summary: Read the Prometheus metrics
      responses:
        "200":
          description: OK
          content: {text/plain: {schema: {type: string}}}

  /:
    get:
      operationId: getPage
      summary: Show the status page
      description: The page's own parameters, forms, styles and scripts are not an API.
      responses:
        "200":
          description: OK
          content: {text/html: {schema: {type: string}}}
    post:
      operationId: postPage
      summary: Submit a form of the status page
      requestBody:
        content: {application/x-www-form-urlencoded: {schema: {type: object}}}
      responses:
        "303":
          description: The change was made.

  /state.json:
    get:
      operationId: getPageState
      summary: Read the data of the status page
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}

  /infos.json:
    get:
      operationId: searchPageInfos
      summary: Search the entries as the status page does
      parameters:
        - $ref: "#/components/parameters/q"
        - $ref: "#/components/parameters/after"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}

  /info.json:
    get:
      operationId: getPageInfo
      summary: Read an entry as the status page shows it
      parameters:
        - $ref: "#/components/parameters/key"
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: object}}}

  /v1/allow/{limiter}/{header}:
    summary: Charge a request on behalf of a reverse proxy
    description: >-
      This is the only route of --proxy-api, and the control API does not have it. The method, the host, the query, the body
      and any further segments of the path are ignored, because the proxy's client can choose them. Every response has
      `Cache-Control: no-store`.
    servers:
      - url: http://127.0.0.1:8100
        description: The address of --proxy-api, which may also be a Unix socket
    parameters:
      - {name: limiter, in: path, required: true, schema: {type: string}, description: A name from --rate-limits.}
      - name: header
        in: path
        required: true
        schema: {type: string}
        description: >-
          The request header that holds the tenant. Of X-Forwarded-For, the last address counts. If the list ends with an element
          such as `except 10.0.0.0/8 fd00::/8`, the last address outside those ranges counts.
    get:
      operationId: allowProxiedGet
      summary: Charge a proxied GET request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    head:
      operationId: allowProxiedHead
      summary: Charge a proxied HEAD request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    post:
      operationId: allowProxiedPost
      summary: Charge a proxied POST request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    put:
      operationId: allowProxiedPut
      summary: Charge a proxied PUT request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    patch:
      operationId: allowProxiedPatch
      summary: Charge a proxied PATCH request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    delete:
      operationId: allowProxiedDelete
      summary: Charge a proxied DELETE request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    options:
      operationId: allowProxiedOptions
      summary: Charge a proxied OPTIONS request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}
    trace:
      operationId: allowProxiedTrace
      summary: Charge a proxied TRACE request
      responses:
        "200": {$ref: "#/components/responses/ProxyAdmitted"}
        "429": {$ref: "#/components/responses/ProxyRefused"}
        default: {$ref: "#/components/responses/ProxyFailure"}

components:
  parameters:
    address:
      name: address
      in: query
      required: true
      schema: {type: string}
      description: The HOST:PORT of a node.
    after:
      name: after
      in: query
      schema: {type: string}
      description: The last key of the previous page.
    all:
      name: all
      in: query
      schema: {type: boolean}
      description: Allow an empty prefix, which deletes all keys.
    allow_partitioned:
      name: allow_partitioned
      in: query
      schema: {type: boolean}
      description: Export even if the node is cut off from other nodes, which may have newer keys.
    cost:
      name: cost
      in: query
      schema: {type: integer, minimum: 0, default: 1}
      description: The number of requests to charge. 0 only reads. Above 1, the limit and the remainder count requests of this cost.
    from:
      name: from
      in: query
      schema: {type: string}
      description: The position after which to resume.
    key:
      name: key
      in: query
      required: true
      schema: {type: string}
      description: The key.
    limiter:
      name: limiter
      in: query
      required: true
      schema: {type: string}
      description: A name from --rate-limits.
    mark:
      name: mark
      in: query
      schema: {type: boolean}
      description: >-
        Send the event replayed after the existing keys. While its limits keep keys from the node, the watch omits that event,
        and closes once the node has all keys.
    newlines:
      name: newlines
      in: query
      schema: {type: boolean}
      description: Send each heartbeat as an empty line instead of a space.
    node:
      name: node
      in: query
      required: true
      schema: {type: string}
      description: The name or ID of a node.
    overwrite:
      name: overwrite
      in: query
      schema: {type: boolean}
      description: Replace newer values too.
    positions:
      name: positions
      in: query
      schema: {type: boolean}
      description: Add a position to each line.
    prefix:
      name: prefix
      in: query
      schema: {type: string}
      description: The beginning of the keys, matched literally. The default is all keys.
    progress:
      name: progress
      in: query
      schema: {type: boolean}
      description: Also send positions while the topic is quiet.
    q:
      name: q
      in: query
      schema: {type: string}
      description: The text to search the keys for.
    replay:
      name: replay
      in: query
      schema: {type: boolean}
      description: Begin with the events that the node has retained.
    replicas:
      name: replicas
      in: query
      schema: {type: integer, minimum: 0}
      description: Wait until this many peers have the change.
    revision:
      name: revision
      in: query
      schema: {type: string}
      description: First wait for the change of this key that has returned this revision. The timeout may be up to 1m.
    room:
      name: room
      in: query
      required: true
      schema: {type: string}
      description: The room.
    session:
      name: session
      in: query
      required: true
      schema: {type: string}
      description: The ID from POST /v1/session.
    stored:
      name: stored
      in: query
      schema: {type: string}
      description: Wait for up to this duration until the change is on this node's disk.
    tenant:
      name: tenant
      in: query
      required: true
      schema: {type: string}
      description: Whose limit to charge.
    timeout:
      name: timeout
      in: query
      schema: {type: string}
      description: How long to wait, as a duration. The default is 10s, or 45s for a repair.
    topic:
      name: topic
      in: query
      required: true
      schema: {type: string}
      description: The topic, of letters, digits and the characters ._-/%+~
    ttl:
      name: ttl
      in: query
      schema: {type: string}
      description: The time to live, as a duration.
    undelete:
      name: undelete
      in: query
      schema: {type: boolean}
      description: Restore deleted keys too.
    wait:
      name: wait
      in: query
      schema: {type: string}
      description: Wait for up to this duration until the node is ready.

  headers:
    Cache-Control: {description: A decision must not be cached., schema: {type: string, const: no-store}}
    Gossipd-Warning:
      description: >-
        A problem that did not fail the request, such as a tenant's limit that may have no effect. The header may be repeated.
      schema: {type: string}
    X-RateLimit-Limit: {description: The tenant's limit., schema: {type: integer}}
    X-RateLimit-Remaining: {description: The number of requests that remain., schema: {type: integer}}
    X-RateLimit-Reset: {description: "The Unix time of the next admission if none remain, or else of a full bucket.", schema: {type: integer}}
    Retry-After: {description: The number of seconds after which to try again., schema: {type: integer}}

  responses:
    Failure:
      description: The request has failed. Status 400 means that it is invalid, and 503 that another attempt may succeed.
      content: {application/json: {schema: {$ref: "#/components/schemas/Failure"}}}
    ProxyAdmitted:
      description: The request is admitted. The body is empty.
      headers:
        X-RateLimit-Limit: {$ref: "#/components/headers/X-RateLimit-Limit"}
        X-RateLimit-Remaining: {$ref: "#/components/headers/X-RateLimit-Remaining"}
        X-RateLimit-Reset: {$ref: "#/components/headers/X-RateLimit-Reset"}
    ProxyRefused:
      description: The request is refused.
      headers:
        X-RateLimit-Limit: {$ref: "#/components/headers/X-RateLimit-Limit"}
        X-RateLimit-Remaining: {$ref: "#/components/headers/X-RateLimit-Remaining"}
        X-RateLimit-Reset: {$ref: "#/components/headers/X-RateLimit-Reset"}
        Retry-After: {$ref: "#/components/headers/Retry-After"}
      content: {text/plain: {schema: {type: string}}}
    ProxyFailure:
      description: >-
        Status 400 means an unknown limiter or an invalid tenant, 431 that the headers exceed 64 KiB, and 503 that there are
        --max-tenants tenants.
      content: {text/plain: {schema: {type: string}}}

  schemas:
    Batch:
      description: Values by room and user to enter, and users by room to leave. Leaves are applied first.
      type: object
      properties:
        enter: {type: object, additionalProperties: {type: object, additionalProperties: {type: [string, "null"]}}}
        leave: {type: object, additionalProperties: {type: [array, "null"], items: {type: string}}}
    BatchResult:
      description: The number of the session's users, and the refusals by room and user. All other changes were applied.
      type: object
      required: [users]
      properties:
        users: {type: integer}
        refused: {type: object, additionalProperties: {type: object, additionalProperties: {$ref: "#/components/schemas/Refusal"}}}
    Change:
      description: The result of a write or deletion of one key. It has no `revision` if the node has stopped meanwhile.
      type: object
      properties:
        stored: {type: boolean}
        replicas: {type: integer}
        revision: {type: string}
    Decision:
      description: Whether a request is admitted.
      type: object
      required: [allowed, limit, remaining, retry_after_seconds]
      properties:
        allowed: {type: boolean}
        limit: {type: integer}
        remaining: {type: integer}
        retry_after_seconds: {type: number}
        error: {type: string}
    Deletion:
      description: The result of a deletion by prefix.
      type: object
      required: [deleted]
      properties:
        stored: {type: boolean}
        replicas: {type: integer}
        deleted: {type: integer}
    Event:
      description: A line in a watch of a topic. `event` is published, gap, started or progress.
      type: object
      required: [event, topic, raw_bytes, node_id]
      properties:
        event: {type: string}
        topic: {type: string}
        text: {type: string}
        raw_bytes: {type: [string, "null"], contentEncoding: base64}
        node_id: {type: integer, format: uint64}
        node: {type: string}
        node_id_str: {type: string}
        seq: {type: integer, format: uint64}
        missed: {type: integer, format: uint64}
        reason: {type: string}
        position: {type: string}
    Explanation:
      description: An entry, and how it has reached this node.
      type: object
      required: [key, raw_bytes, node_id, written, hops]
      properties:
        event: {type: string}
        time: {type: string, format: date-time}
        key: {type: string}
        text: {type: string}
        raw_bytes: {type: [string, "null"], contentEncoding: base64}
        node_id: {type: integer, format: uint64}
        node: {type: string}
        node_id_str: {type: string}
        written: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        announced: {type: boolean}
        revision: {type: string}
        hops: {type: integer}
        peer: {type: string}
        taken: {type: string, format: date-time}
    Failure:
      description: >-
        An error. `reason` is the cause of a failed join. `revision` is set as in a success if a key is missing or a write has
        too few peers to confirm it.
      type: object
      required: [error]
      properties:
        error: {type: string}
        reason: {type: string}
        revision: {type: string}
    Forgotten:
      description: Empty if the member was removed. Otherwise, it says when the member drops off the list.
      type: object
      properties:
        state: {type: string}
        listed_until: {type: string, format: date-time}
    Hold:
      description: A line in the response to a hold. `event` is held, overwritten, deleted or expired.
      type: object
      required: [event, key, node_id]
      properties:
        event: {type: string}
        key: {type: string}
        node_id: {type: integer, format: uint64}
        node: {type: string}
        node_id_str: {type: string}
    Imported:
      description: The entries of an import, counted by outcome.
      type: object
      required: [written, newer, deleted, expired]
      properties:
        written: {type: integer}
        newer: {type: integer}
        deleted: {type: integer}
        expired: {type: integer}
        forgotten: {type: integer}
        future: {type: integer}
        blocked: {type: integer}
    Info:
      description: >-
        An entry. `text` is absent if the value is empty or not UTF-8. In a watch, `event` is added, updated, deleted, expired
        or replayed. `revision` echoes the parameter of a read. Use `node_id_str` where JSON numbers are rounded.
      type: object
      required: [key, raw_bytes, node_id, written]
      properties:
        event: {type: string}
        time: {type: string, format: date-time}
        key: {type: string}
        text: {type: string}
        raw_bytes: {type: [string, "null"], contentEncoding: base64}
        node_id: {type: integer, format: uint64}
        node: {type: string}
        node_id_str: {type: string}
        written: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        announced: {type: boolean}
        revision: {type: string}
    Lag:
      description: How far the node is behind its peers.
      type: object
      required: [seconds, writes, stalled]
      properties:
        seconds: {type: number}
        writes: {type: integer, format: uint64}
        peer: {type: string}
        stalled: {type: boolean}
    Member:
      description: A member, or a change in a watch of the members. `state` is alive, suspect, failed, left or barred.
      type: object
      required: [node_id, address, state, since]
      properties:
        event: {type: string}
        node_id: {type: integer, format: uint64}
        node_id_str: {type: string}
        name: {type: string}
        address: {type: string}
        state: {type: string}
        since: {type: string, format: date-time}
        zone: {type: string}
        dial_only: {type: boolean}
        draining: {type: boolean}
        meta: {type: string}
        meta_raw_bytes: {type: [string, "null"], contentEncoding: base64}
    Meta:
      description: The metadata of a member.
      type: object
      required: [raw_bytes, node_id]
      properties:
        text: {type: string}
        raw_bytes: {type: [string, "null"], contentEncoding: base64}
        node_id: {type: integer, format: uint64}
        node: {type: string}
        node_id_str: {type: string}
    Peer:
      description: The node that a join has found.
      type: object
      required: [node_id, address]
      properties:
        node_id: {type: integer, format: uint64}
        node_id_str: {type: string}
        name: {type: string}
        address: {type: string}
        dial_only: {type: boolean}
    Presence:
      description: A user in a room. In a watch, `event` is joined, updated, left or replayed.
      type: object
      required: [room, user, raw_bytes]
      properties:
        event: {type: string}
        room: {type: string}
        user: {type: string}
        text: {type: string}
        raw_bytes: {type: [string, "null"], contentEncoding: base64}
    Refusal:
      description: Why a user was refused. Try again only if `retry` is true.
      type: object
      required: [error]
      properties:
        error: {type: string}
        retry: {type: boolean}
    Room:
      description: The users in a room. Some may be missing unless `settled` is true.
      type: object
      required: [settled, users]
      properties:
        settled: {type: boolean}
        users: {type: array, items: {$ref: "#/components/schemas/Presence"}}
    RoomSize:
      description: The number of users in a room.
      type: object
      required: [room, users]
      properties:
        room: {type: string}
        users: {type: integer}
    Rooms:
      description: The rooms that have users. Some may be missing unless `settled` is true.
      type: object
      required: [settled, rooms]
      properties:
        settled: {type: boolean}
        rooms: {type: array, items: {$ref: "#/components/schemas/RoomSize"}}
    Session:
      description: The first line of the response that keeps a session open.
      type: object
      required: [session]
      properties:
        session: {type: string}
    Share:
      description: The data of one writer or prefix.
      type: object
      required: [name, keys, bytes]
      properties:
        name: {type: string}
        keys: {type: integer}
        bytes: {type: integer, format: int64}
        hidden_keys: {type: integer}
    Status:
      description: The state of this node. Only the command `gossipd status --json` adds `verdict` and `paused`.
      type: object
      required: [node_id, cluster, ready, partitioned, links, failures, safe, lag]
      properties:
        node_id: {type: integer, format: uint64}
        node_id_str: {type: string}
        name: {type: string}
        cluster: {type: string}
        version: {type: string}
        ready: {type: boolean}
        reason: {type: string}
        partitioned: {type: boolean}
        links: {type: [array, "null"], items: {type: string}}
        failures: {type: [array, "null"], items: {type: string}}
        store_error: {type: string}
        safe: {type: boolean}
        safe_reason: {type: string}
        zone: {type: string}
        dial_only: {type: boolean}
        encryption: {type: string}
        allow_plaintext: {type: boolean}
        plaintext_links: {type: [array, "null"], items: {type: string}}
        address_error: {type: string}
        lag: {$ref: "#/components/schemas/Lag"}
        withheld: {type: integer}
        holds: {type: integer}
        sessions: {type: integer}
        session_users: {type: integer}
        usage: {$ref: "#/components/schemas/Usage"}
        busy_prefix: {type: string}
        retention_seconds: {type: number}
        withdrawal_retention_seconds: {type: number}
        versions_blocked: {type: integer, format: uint64}
        verdict: {$ref: "#/components/schemas/Verdict"}
        paused: {type: boolean}
    Usage:
      description: How much data the node holds.
      type: object
      required: [keys, bytes, max_bytes, writer_bytes, writers, prefixes]
      properties:
        keys: {type: integer}
        bytes: {type: integer, format: int64}
        max_bytes: {type: integer, format: int64}
        limited_by: {type: string}
        incomplete: {type: boolean}
        writer_bytes: {type: integer, format: int64}
        max_writer_bytes: {type: integer, format: int64}
        writers: {type: [array, "null"], items: {$ref: "#/components/schemas/Share"}}
        prefixes: {type: [array, "null"], items: {$ref: "#/components/schemas/Share"}}
        hidden_keys: {type: integer}
        hidden_bytes: {type: integer, format: int64}
    Verdict:
      description: The summary at the top of the status page.
      type: object
      required: [level, text, details]
      properties:
        level: {type: string}
        text: {type: string}
        details: {type: [array, "null"], items: {type: string}}
    Written:
      description: The acknowledgments that the request has waited for.
      type: object
      properties:
        stored: {type: boolean}
        replicas: {type: integer}
