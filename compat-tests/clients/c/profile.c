/* Turns the runner's variables into the TLS and SASL options of a new client. */
#include "harness.h"

#include <stdlib.h>
#include <string.h>

/* From lib/testkit/c_client_init.c. Both `tls` and `sasl` may be NULL. */
zhandle_t *zookeeper_init_secured(const char *host, watcher_fn watcher, int timeout, void *context, zcert_t *tls, zoo_sasl_params_t *sasl);

static zoo_sasl_params_t login;

static void *new_mutex(void) {
    pthread_mutex_t *mutex = malloc(sizeof *mutex);
    pthread_mutex_init(mutex, NULL);
    return mutex;
}

static int lock_mutex(void *mutex) { return pthread_mutex_lock(mutex); }

static int unlock_mutex(void *mutex) { return pthread_mutex_unlock(mutex); }

void load_profile(void) {
    login.mechlist = getenv("PROFILE_SASL");
    if (login.mechlist == NULL) return;
    const char *user = getenv("PROFILE_USER");
    login.service = "zookeeper";
    login.host = user == NULL ? "127.0.0.1" : "zk-sasl-md5";
    login.callbacks = zoo_sasl_make_basic_callbacks(user == NULL ? "" : user, NULL, getenv("PROFILE_PASSWORD_FILE"));
    /* Each client logs in on its own thread, and the SASL library has no locks by default. */
    sasl_set_mutex(new_mutex, lock_mutex, unlock_mutex, free);
    if (sasl_client_init(NULL) != SASL_OK) exit(2);
}

zhandle_t *open_handle(const char *address, watcher_fn watcher, int timeout, void *context) {
    zcert_t tls = {.ca = getenv("PROFILE_CA"), .cert = getenv("PROFILE_CERTIFICATE"), .key = getenv("PROFILE_KEY")};
    if (tls.cert == NULL) {
        tls.cert = getenv("UNUSED_KEY_STORE");
        tls.key = tls.cert;
    }
    return zookeeper_init_secured(address, watcher, timeout, context, tls.ca == NULL ? NULL : &tls, login.mechlist == NULL ? NULL : &login);
}
