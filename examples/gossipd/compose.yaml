# Make a key, and keep it for later starts: export CLUSTER_KEY=$(openssl rand -base64 32)
# Start a three-node cluster: docker compose -f examples/gossipd/compose.yaml up --build --wait
# List its members: docker compose -f examples/gossipd/compose.yaml exec one /gossipd members
x-node: &node
  image: gossipd
  pull_policy: never # service "one" builds the image
  command: "run --cluster demo --listen :7946 --seeds gossip:7946 --store /data/store --shared-keys /run/secrets/shared.key"
  secrets: [shared.key]
  networks:
    default:
      aliases: [gossip] # one DNS name that resolves to all nodes
  healthcheck:
    test: [CMD, /gossipd, check]
    interval: 5s
  stop_grace_period: 30s # a node may need that long to hand over and store its last writes
  restart: unless-stopped

services: # --name defaults to the host name
  one:
    <<: *node
    build: # in one service only, because concurrent builds of the same image name can fail
      context: ../..
      dockerfile: examples/gossipd/Dockerfile
      args: [VERSION] # taken from the environment; needed only if there is no .git directory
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

secrets:
  shared.key: {environment: CLUSTER_KEY}

volumes:
  one:
  two:
  three:
