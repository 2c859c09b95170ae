# One server on port 2181 of this machine: docs/operating/containers.md.
name: paddock-standalone

services:
  zoo:
    image: ${PADDOCK_IMAGE:-paddock}
    build:
      context: ..
      dockerfile: docker/Dockerfile
    restart: unless-stopped
    read_only: true
    tmpfs: [/tmp]
    environment:
      ZOO_AUTOPURGE_PURGEINTERVAL: "1"
      ZOO_4LW_COMMANDS_WHITELIST: srvr,mntr,ruok
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8080:8080"]
    volumes: ["data:/data", "datalog:/datalog"]

volumes:
  data:
  datalog:
