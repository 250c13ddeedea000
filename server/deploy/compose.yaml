# Three members on one machine, with mutual TLS, RBAC and hourly backups. See README.md.
# Client ports: 2379, 22379 and 32379.
name: quorate

x-image: &image
  image: quorate
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-member: &member
  <<: *image
  # The service `ca` builds the image.
  pull_policy: never
  depends_on:
    ca: { condition: service_completed_successfully }
  restart: unless-stopped
  stop_grace_period: 15s
  # The second path would otherwise get an anonymous volume.
  tmpfs: [/tmp, /var/lib/quorate.pki]
  healthcheck:
    test: [CMD, quorate, endpoint, health, --endpoints=https://localhost:2379]
    # Covers the wait after a restore.
    start_period: 3m

x-settings: &settings
  QUORATE_SHARED_CA_DIR: /etc/quorate/shared
  QUORATE_PKI_DIR: /tmp/pki
  # Client commands in `docker compose exec` authenticate as root.
  QUORATECTL_PKI_DIR: /tmp/pki
  # The members bootstrap only if none of them knows the others. One that has lost its volume joins.
  QUORATE_INITIAL_CLUSTER: m1=https://m1:2380,m2=https://m2:2380,m3=https://m3:2380
  QUORATE_JOIN: https://m1:2380,https://m2:2380,https://m3:2380
  QUORATE_REJOIN_FILE: none
  QUORATE_BACKUP_LOCATION: /var/backups/quorate

services:
  ca:
    <<: *image
    build:
      context: ../..
      dockerfile: server/deploy/Dockerfile
    entrypoint: [sh, -c, "test -d /etc/quorate/shared/ca || quorate cert create-ca /etc/quorate/shared"]
    network_mode: none
    tmpfs: [/var/lib/quorate, /var/lib/quorate.pki]
    healthcheck: { disable: true }
    volumes: ["ca:/etc/quorate/shared"]
  m1:
    <<: *member
    environment: { <<: *settings, QUORATE_ADVERTISE_HOST: m1 }
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/quorate", "ca:/etc/quorate/shared:ro", "backups:/var/backups/quorate"]
  m2:
    <<: *member
    environment: { <<: *settings, QUORATE_ADVERTISE_HOST: m2 }
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/quorate", "ca:/etc/quorate/shared:ro", "backups:/var/backups/quorate"]
  m3:
    <<: *member
    environment: { <<: *settings, QUORATE_ADVERTISE_HOST: m3 }
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/quorate", "ca:/etc/quorate/shared:ro", "backups:/var/backups/quorate"]

volumes:
  ca:
  backups:
  m1:
  m2:
  m3:
