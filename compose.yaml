# Lets `docker compose up` start one server from the repository's root: docs/operating/containers.md.
name: paddock-standalone
include: [docker/compose.yaml]
