# The image of a server, in the place of the official ZooKeeper image, Confluent's or Bitnami's: docs/operating/containers.md.

# `make packages` replaces this stage by a folder (--build-context build=…), and so needs no registry.
FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /src
RUN apt-get update && apt-get install -y --no-install-recommends maven unzip libclang1
COPY . .
RUN tools/build-disk-store dist && apt-get update && docker/image-files target/disk-store/paddock /image

FROM scratch AS paddock
COPY --from=build /image/system/ /
COPY --from=build --chown=1000:1000 /image/writable/ /
LABEL org.opencontainers.image.title=Paddock org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/usr/local/bin:/usr/bin:/opt/paddock/bin
ENV ZOOCFGDIR=/conf ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_LOG_DIR=/logs ZOO_TICK_TIME=2000 ZOO_MAX_CLIENT_CNXNS=60
# Bitnami's image has other defaults for these. By their spelling the entry point tells them from a user's values.
ENV ZOO_INIT_LIMIT=05 ZOO_SYNC_LIMIT=02 ZOO_DATA_LOG_DIR=/datalog/.
ENV ZOO_AUTOPURGE_PURGEINTERVAL=0 ZOO_AUTOPURGE_SNAPRETAINCOUNT=3 ZOO_ADMINSERVER_ENABLED=true ZOO_STANDALONE_ENABLED=true
# Run-books call bin/zkCli.sh from the working directory.
WORKDIR /opt/paddock
# Confluent's directories are no volumes here: they would hide the folders of a volume at /var/lib/zookeeper, where manifests keep data.
VOLUME /data /datalog /logs
EXPOSE 2181 2888 3888 8080
HEALTHCHECK --interval=10s --timeout=10s --start-period=5m CMD ["/docker-healthcheck.sh"]
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]

# Compose gives the anonymous volumes of the old container to the new one only if the new image declares them too.
FROM paddock AS confluent
VOLUME /var/lib/zookeeper/data /var/lib/zookeeper/log /etc/zookeeper/secrets

# The last stage is what a build without --target makes.
FROM paddock
