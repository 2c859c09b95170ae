/* One login with ZooKeeper's C client: attempt ADDRESS [USER PASSWORD_FILE]. Prints the id that its znodes get, or "refused". */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>
#include <zookeeper.h>

int main(int count, char **arguments) {
    zoo_sasl_params_t login = {.service = "zookeeper", .host = "127.0.0.1", .mechlist = "GSSAPI"};
    if (count == 4) {
        login.host = "zk-sasl-md5";
        login.mechlist = "DIGEST-MD5";
        login.callbacks = zoo_sasl_make_basic_callbacks(arguments[2], NULL, arguments[3]);
    } else {
        login.callbacks = zoo_sasl_make_basic_callbacks("", NULL, NULL);
    }
    signal(SIGPIPE, SIG_IGN);
    if (sasl_client_init(NULL) != SASL_OK) {
        return 1;
    }
    zhandle_t *client = zookeeper_init_sasl(arguments[1], NULL, 120000, NULL, NULL, 0, NULL, &login);
    while (client && zoo_state(client) != ZOO_CONNECTED_STATE && !is_unrecoverable(client)) {
        usleep(10000);
    }
    char path[64];
    struct ACL_vector acl;
    if (zoo_create(client, "/c", "", 0, &ZOO_CREATOR_ALL_ACL, ZOO_SEQUENCE, path, sizeof path) == ZOK &&
        zoo_get_acl(client, path, &acl, NULL) == ZOK) {
        printf("%s: %s\n", acl.data[0].id.scheme, acl.data[0].id.id);
    } else {
        puts("refused");
    }
    fflush(stdout);
    _Exit(0);
}
