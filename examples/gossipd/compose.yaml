# Start a three-node cluster: docker compose -f examples/gossipd/compose.yaml up --build --wait
# List its members: docker compose -f examples/gossipd/compose.yaml exec one /gossipd members
x-node: &node
  image: gossipd
  build:
    context: ../..
    dockerfile: examples/gossipd/Dockerfile
    args: [VERSION] # taken from the environment; needed only if there is no .git directory
  command: "run --cluster demo --listen :7946 --seeds gossip:7946 --store /data/store --keep config:"
  networks:
    default:
      aliases: [gossip] # one DNS name that resolves to all nodes
  healthcheck:
    test: [CMD, /gossipd, check]
    interval: 5s
  restart: unless-stopped

services: # --name defaults to the host name
  one:
    <<: *node
    hostname: one
    volumes: ["one:/data"]
  two:
    <<: *node
    hostname: two
    volumes: ["two:/data"]
  three:
    <<: *node
    hostname: three
    volumes: ["three:/data"]

volumes:
  one:
  two:
  three:
