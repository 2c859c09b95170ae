/* One attempt with ZooKeeper's C client: attempt ADDRESS CA[,CERTIFICATE,KEY,PASSWORD]. Prints "served" or "refused". */
#include <signal.h>
#include <stdio.h>
#include <zookeeper.h>

int main(int count, char **arguments) {
    if (count != 3) {
        return 2;
    }
    signal(SIGPIPE, SIG_IGN);
    zhandle_t *client = zookeeper_init_ssl(arguments[1], arguments[2], NULL, 120000, NULL, NULL, 0);
    if (client == NULL) {
        return 1;
    }
    struct Stat stat;
    puts(zoo_exists(client, "/zookeeper", 0, &stat) == ZOK ? "served" : "refused");
    fflush(stdout);
    /* Without exit handlers: OpenSSL's would free what the client's threads still use. */
    _Exit(0);
}
