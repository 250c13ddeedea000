# Image of one member. From the repository root: docker build -f server/deploy/Dockerfile -t quorate .

FROM node:26-bookworm-slim AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/.npm npm run build
# Removes the development dependencies except the AWS SDK, which S3 backups need. `npm ci` installs only what the lockfile
# pins, whereas `npm install NAME` would take the latest release.
RUN --mount=type=cache,target=/root/.npm npm pkg delete peerDependencies peerDependenciesMeta scripts.prepare workspaces \
    && for name in @aws-sdk/client-s3 @aws-sdk/lib-storage; do \
         npm pkg set "dependencies.$name=$(node -p "require('./package.json').devDependencies['$name']")" \
         && npm pkg delete "devDependencies.$name" || exit; \
       done \
    && npm ci --omit=dev --no-audit --no-fund

FROM node:26-bookworm-slim
WORKDIR /opt/quorate
COPY --from=build /src/package.json /src/LICENSE ./
COPY --from=build /src/node_modules ./node_modules
COPY --from=build /src/dist ./dist
COPY --from=build /src/scripts/quorate.cjs ./scripts/
COPY --from=build /src/scripts/entries ./scripts/entries
RUN ln -s /opt/quorate/dist/bin/quorate.js /usr/local/bin/quorate \
    && install -d -o node -g node -m 0700 /var/lib/quorate /var/lib/quorate.pki /etc/quorate/shared /var/backups/quorate

# These rank below flags, QUORATE_* and ETCD_* variables and a config file. The URLs do not apply once TLS is configured.
ENV NODE_ENV=production \
    QUORATE_DEFAULT_DATA_DIR=/var/lib/quorate \
    QUORATE_DEFAULT_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 \
    QUORATE_DEFAULT_ADVERTISE_CLIENT_URLS=http://localhost:2379 \
    QUORATE_DEFAULT_LISTEN_PEER_URLS=http://0.0.0.0:2380
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
VOLUME /var/lib/quorate
# Holds the CAs of a cluster that was created with `quorate init`.
VOLUME /var/lib/quorate.pki
EXPOSE 2379 2380
# With TLS on the client port, probe --listen-metrics-urls or pass the certificates in ETCDCTL_* variables.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["quorate", "endpoint", "health"]
ENTRYPOINT ["quorate"]
CMD ["serve"]
