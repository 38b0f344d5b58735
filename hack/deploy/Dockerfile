# A Headroom image with only the static programs and their licences. The programs run as an unprivileged user.
#
#   git archive HEAD | docker build -f hack/deploy/Dockerfile -t headroom -
#   docker run --network host -v headroom:/data headroom      # a single-node cluster on loopback
#
# The archive has only committed files, and gives the programs their commit. To build the working tree instead, use
# BuildKit, which limits the context to the sources in Dockerfile.dockerignore. Those programs report no commit:
#
#   docker buildx build --load -f hack/deploy/Dockerfile -t headroom .
#
# To join a cluster, mount the node's credentials, readable by user 65532, and pass flags to run:
#
#   docker run --restart unless-stopped -v node1:/data -v $PWD/node1:/data/headroom-data/certs:ro \
#     -p 4300:4300/udp -p 4300:4300/tcp headroom \
#     run --listen 0.0.0.0:4300 --advertise 10.0.0.1:4300 --seed 10.0.0.1:4300 --credentials headroom-data/certs
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum LICENSE ./
COPY hack/notices.sh hack/
COPY hack/deploy hack/deploy/
COPY workloads workloads/
COPY node node/
COPY loadgen loadgen/
COPY planner planner/
COPY reports reports/
RUN for p in node loadgen planner reports; do CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o /out/bin/headroom-$p ./$p || exit 1; done
RUN install -D -m 644 LICENSE /out/licenses/copyright && hack/notices.sh >/out/licenses/THIRD-PARTY-NOTICES
# The data directory has to exist: as the missing parent of a mount point, it would belong to root.
RUN install -d -m 700 -o 65532 -g 65532 /out/data /out/data/headroom-data

FROM scratch
COPY --from=build /out/bin/ /bin/
COPY --from=build /out/licenses/ /licenses/
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
# The default data-dir, with the default credentials directory, is /data/headroom-data.
WORKDIR /data
# The image has no home directory for the ledger of headroom-loadgen copy.
ENV XDG_STATE_HOME=/data/headroom-data
VOLUME /data
EXPOSE 4300/udp 4300/tcp 9300
# SIGTERM hands the partitions over. Allow time for that: docker stop --time 40.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["headroom-node", "status"]
ENTRYPOINT ["headroom-node"]
CMD ["run", "--http", "0.0.0.0:9300"]
