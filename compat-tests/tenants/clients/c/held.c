/* The C client with a backlog: see ../../held_clients.py. It sends no ping while a request is outstanding. */
#include <stdio.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static void on_event(zhandle_t *client, int type, int state, const char *path, void *context) {
    (void)client, (void)type, (void)path, (void)context;
    if (state != ZOO_CONNECTED_STATE) puts("lost");
}

static void on_reply(int code, const struct Stat *stat, const void *context) {
    (void)stat, (void)context;
    puts(code == ZOK ? "reply" : "lost");
}

int main(int count, char **arguments) {
    setlinebuf(stdout);
    zhandle_t *client = count == 3 ? zookeeper_init(arguments[1], on_event, 6000, NULL, NULL, 0) : NULL;
    if (!client || zoo_create(client, arguments[2], "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0) != ZOK) return 1;
    for (int i = 0; i < 1000; i++) {
        if (zoo_aexists(client, arguments[2], 0, on_reply, NULL) != ZOK) return 1;
    }
    return pause();
}
