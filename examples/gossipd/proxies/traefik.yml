# Limits each client's address across all replicas of Traefik 3.7 or later. This file is both the static and the dynamic
# configuration. Traefik cannot connect to a Unix socket, so run on each machine, in this file's directory:
#   gossipd run --rate-limits api=600/1m --proxy-api :8100
#   traefik --configFile=traefik.yml
#
# While gossipd is down, or takes more than 250 ms, this configuration ADMITS all requests. It also admits new clients while
# the limiter is full. To refuse these requests with status 502, 503 or 504 instead, remove the lines that end with "fail open".
#
# Behind a CDN or load balancer, uncomment the lines that end with "CDN". Put its address ranges there, and a header that it
# overwrites with the client's address. X-Forwarded-For does not work, because forwardAuth appends the CDN's address to it.

global: {checkNewVersion: false, sendAnonymousUsage: false}
providers:
  file: {filename: traefik.yml}
ping: {manualRouting: true} # fail open

entryPoints:
  web:
    address: "127.0.0.1:8080"
    asDefault: true # keeps your other routers off the entry point "limiter"
    http: {maxHeaderBytes: 16384} # forwardAuth passes the URL on in a header, and gossipd accepts 64 KiB
  # forwardAuth cannot fail open, and waits for 30 s, so it asks gossipd through this entry point. Keep it on loopback.
  limiter:
    address: "127.0.0.1:8089"
    forwardedHeaders:
      trustedIPs: [127.0.0.1]
      notAppendXForwardedFor: true # otherwise, all clients would be the tenant 127.0.0.1

http:
  routers:
    app:
      rule: PathPrefix(`/`)
      middlewares: [limit]
      service: app
    # app-cdn: # CDN
    #   rule: PathPrefix(`/`) && ClientIP(`192.0.2.0/24`) && HeaderRegexp(`CF-Connecting-IP`, `.`) # CDN
    #   middlewares: [limit-cdn] # CDN
    #   service: app # CDN
    limiter: {entryPoints: [limiter], rule: "PathPrefix(`/`)", priority: 1, service: gossipd}
    limiter-open: {entryPoints: [limiter], rule: "PathPrefix(`/`)", priority: 2, service: gossipd-or-admit} # fail open

  middlewares:
    limit:
      forwardAuth:
        address: http://127.0.0.1:8089/v1/allow/api/X-Forwarded-For
        authRequestHeaders: [X-Forwarded-For] # keeps cookies away from gossipd
        trustForwardHeader: false
        maxResponseBodySize: 4096
    # limit-cdn: # CDN
    #   forwardAuth: # CDN
    #     address: http://127.0.0.1:8089/v1/allow/api/CF-Connecting-IP # CDN
    #     authRequestHeaders: [CF-Connecting-IP] # CDN
    #     trustForwardHeader: false # CDN
    #     maxResponseBodySize: 4096 # CDN

  services:
    app:
      loadBalancer:
        servers: [{url: "http://127.0.0.1:9000"}] # your application
    gossipd:
      loadBalancer:
        servers: [{url: "http://127.0.0.1:8100"}]
        serversTransport: gossipd
    gossipd-or-admit: # fail open
      failover: {service: gossipd, fallback: ping@internal, errors: {status: ["502-504"]}} # fail open

  serversTransports:
    gossipd:
      maxIdleConnsPerHost: 32
      forwardingTimeouts: {dialTimeout: 250ms, responseHeaderTimeout: 250ms}
