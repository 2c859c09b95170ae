# Three servers on the ports 2181 to 2183 of this machine: docs/operating/containers.md.
name: paddock

x-server: &server
  image: ${PADDOCK_IMAGE:-paddock}
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  # Healthy when it is part of a quorum, for services that depend on it.
  healthcheck:
    test: ["CMD", "zkServer.sh", "status"]
    interval: 5s
    start_period: 1m

x-environment: &environment
  ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
  ZOO_AUTOPURGE_PURGEINTERVAL: "1"
  ZOO_4LW_COMMANDS_WHITELIST: srvr,mntr,ruok

services:
  zoo1:
    <<: *server
    # Only one service builds the shared image, because parallel builds of one tag can conflict.
    build:
      context: ..
      dockerfile: docker/Dockerfile
    hostname: zoo1
    environment:
      <<: *environment
      ZOO_MY_ID: "1"
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8081:8080"]
    volumes: ["data1:/data", "datalog1:/datalog"]
  zoo2:
    <<: *server
    hostname: zoo2
    environment:
      <<: *environment
      ZOO_MY_ID: "2"
    ports: ["127.0.0.1:2182:2181", "127.0.0.1:8082:8080"]
    volumes: ["data2:/data", "datalog2:/datalog"]
  zoo3:
    <<: *server
    hostname: zoo3
    environment:
      <<: *environment
      ZOO_MY_ID: "3"
    ports: ["127.0.0.1:2183:2181", "127.0.0.1:8083:8080"]
    volumes: ["data3:/data", "datalog3:/datalog"]

volumes:
  data1:
  datalog1:
  data2:
  datalog2:
  data3:
  datalog3:
