/* Adds a constructor to ZooKeeper's C client, whose public constructors accept either a certificate or a SASL login, but not both. */
#include "zookeeper.c"

zhandle_t *zookeeper_init_secured(const char *host, watcher_fn watcher, int timeout, void *context, zcert_t *tls, zoo_sasl_params_t *sasl) {
    return zookeeper_init_internal(host, watcher, timeout, NULL, context, ZOO_NO_LOG_CLIENTENV, NULL, tls, sasl);
}
