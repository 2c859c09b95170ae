# shellcheck shell=bash
# Starts ZooKeeper with the settings that Bitnami's image makes of the variables. Each login has a single user here.
set -eu
data=/bitnami/zookeeper/data
mkdir -p $data
[ -f $data/myid ] || echo $((${HOSTNAME##*-} + FIRST_ID)) >$data/myid

# section NAME OPTIONS
section() {
  echo "$1 { org.apache.zookeeper.server.auth.DigestLoginModule required $2; };" >>/tmp/jaas.conf
}

# stores PREFIX KIND CLIENT_AUTH
stores() {
  cat "/secrets/$2-crt/tls.key" "/secrets/$2-crt/tls.crt" >"/tmp/$2.pem"
  cp "/secrets/$2-crt/ca.crt" "/tmp/$2-trust.pem"
  printf '%s\n' "$1.keyStore.location=/tmp/$2.pem" "$1.trustStore.location=/tmp/$2-trust.pem" "$1.clientAuth=$3" \
    serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
}

: >/tmp/jaas.conf
read -r -a servers <<<"$ZOO_SERVERS"
{
  printf '%s\n' dataDir=$data clientPort=2181 tickTime=2000 initLimit=10 syncLimit=5 admin.enableServer=false \
    '4lw.commands.whitelist=srvr, mntr, ruok' ${ZOO_DATA_LOG_DIR:+"dataLogDir=$ZOO_DATA_LOG_DIR"}
  for server in "${servers[@]}"; do
    [ ${#servers[@]} = 1 ] || echo "server.${server##*::}=${server%::*};2181"
  done
  if [ "$ZOO_ENABLE_AUTH" = yes ]; then
    echo authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
    section Server "user_$ZOO_SERVER_USERS=\"$(cat /secrets/client-auth/server-password)\""
  fi
  if [ "$ZOO_ENABLE_QUORUM_AUTH" = yes ]; then
    printf 'quorum.auth.%s=true\n' enableSasl learnerRequireSasl serverRequireSasl
    section QuorumServer "user_$ZOO_QUORUM_SERVER_USERS=\"$(cat /secrets/quorum-auth/quorum-server-password)\""
    section QuorumLearner "username=\"$ZOO_QUORUM_LEARNER_USER\" password=\"$(cat /secrets/quorum-auth/quorum-learner-password)\""
  fi
  [ -z "${ZOO_TLS_CLIENT_AUTH:-}" ] || { echo secureClientPort=3181; stores ssl client "$ZOO_TLS_CLIENT_AUTH"; }
  [ -z "${ZOO_TLS_QUORUM_CLIENT_AUTH:-}" ] || { echo sslQuorum=true; stores ssl.quorum quorum "$ZOO_TLS_QUORUM_CLIENT_AUTH"; }
} >/tmp/zoo.cfg

flags=(-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dzookeeper.electionPortBindRetry=0 ${JVMFLAGS:+"$JVMFLAGS"})
# In FIPS mode, which is its default, this ZooKeeper refuses logins with a password.
[ ! -s /tmp/jaas.conf ] || flags+=(-Djava.security.auth.login.config=/tmp/jaas.conf -Dzookeeper.fips-mode=false)
LD_LIBRARY_PATH=/java/lib exec /java/bin/java "${flags[@]}" -Dlogback.configurationFile=/java/zookeeper/logback.xml -Dcompat.log=INFO \
  -cp "/java/zookeeper/$ZOOKEEPER/*" org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg
