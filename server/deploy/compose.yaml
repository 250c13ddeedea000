# Three members on one machine: docker compose -f server/deploy/compose.yaml up --build
# Client ports: 2379, 22379 and 32379. No TLS: use only on a trusted network.

x-member: &member
  image: quorate
  build:
    context: ../..
    dockerfile: server/deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 15s

x-cluster: &cluster
  QUORATE_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  QUORATE_INITIAL_CLUSTER_TOKEN: compose

services:
  m1:
    <<: *member
    environment:
      <<: *cluster
      QUORATE_NAME: m1
      QUORATE_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
      QUORATE_ADVERTISE_CLIENT_URLS: http://m1:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/quorate"]
  m2:
    <<: *member
    environment:
      <<: *cluster
      QUORATE_NAME: m2
      QUORATE_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
      QUORATE_ADVERTISE_CLIENT_URLS: http://m2:2379
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/quorate"]
  m3:
    <<: *member
    environment:
      <<: *cluster
      QUORATE_NAME: m3
      QUORATE_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
      QUORATE_ADVERTISE_CLIENT_URLS: http://m3:2379
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/quorate"]

volumes:
  m1:
  m2:
  m3:
