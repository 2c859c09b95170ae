/* A server that answers ZooKeeper's clients with ready bytes, on one thread: what the sockets alone cost.
 *
 *     sockets_only PORT
 *
 * It has no tree and no log, and trusts its clients to send small frames and to read the replies. It listens on loopback only. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { GET_DATA = 4, SET_DATA = 5, DATA_BYTES = 100, STAT_BYTES = 68, INPUT_BYTES = 4096, EVENTS = 1024 };
/* The reply to a handshake: version, timeout, session, password, and the flag for read-only mode. */
static const unsigned char SESSION[41] = {[3] = 37, [10] = 0x75, [19] = 1, [23] = 16};

struct connection {
    int socket, has_session;
    size_t kept;
    unsigned char input[INPUT_BYTES];
};

static uint32_t number_at(const unsigned char *bytes) {
    uint32_t number;
    return ntohl(*(uint32_t *)memcpy(&number, bytes, 4));
}

/* Writes the reply to a request, and returns its length. */
static size_t reply(const unsigned char *request, unsigned char *out) {
    uint32_t op = number_at(request + 4);
    size_t length = 20 + (op == GET_DATA ? 4 + DATA_BYTES + STAT_BYTES : op == SET_DATA ? STAT_BYTES : 4);
    memset(out, 0, length);
    out[3] = length - 4;
    memcpy(out + 4, request, 4);
    out[23] = op == GET_DATA ? DATA_BYTES : 0;
    return length;
}

/* Reads once, and answers with one write. Returns 0 when the connection has ended. */
static int serve(struct connection *c) {
    static unsigned char output[INPUT_BYTES * 32];
    ssize_t count = recv(c->socket, c->input + c->kept, INPUT_BYTES - c->kept, 0);
    if (count <= 0) return 0;
    size_t end = c->kept + count, at = 0, length = 0;
    for (; end - at >= 12 && end - at - 4 >= number_at(c->input + at); at += 4 + number_at(c->input + at)) {
        if (number_at(c->input + at) < 8) return 0;
        length += c->has_session ? reply(c->input + at + 4, output + length) : (memcpy(output, SESSION, sizeof SESSION), sizeof SESSION);
        c->has_session = 1;
    }
    memmove(c->input, c->input + at, c->kept = end - at);
    return length == 0 || send(c->socket, output, length, MSG_NOSIGNAL) == (ssize_t)length;
}

int main(int count, char **arguments) {
    struct sockaddr_in address = {AF_INET, htons(count == 2 ? atoi(arguments[1]) : 0), {htonl(INADDR_LOOPBACK)}, {0}};
    int listener = socket(AF_INET, SOCK_STREAM, 0), poll = epoll_create1(0), on = 1;
    struct epoll_event events[EVENTS] = {{EPOLLIN, {NULL}}};
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 4096) || epoll_ctl(poll, EPOLL_CTL_ADD, listener, events)) {
        perror("sockets_only");
        return 1;
    }
    for (;;) {
        for (int index = 0, ready = epoll_wait(poll, events, EVENTS, -1); index < ready; index++) {
            struct connection *c = events[index].data.ptr;
            if (!c) {
                if (!(c = calloc(1, sizeof *c))) return 1;
                c->socket = accept(listener, NULL, NULL);
                epoll_ctl(poll, EPOLL_CTL_ADD, c->socket, &(struct epoll_event){EPOLLIN, {c}});
            } else if (!serve(c)) {
                close(c->socket);
                free(c);
            }
        }
    }
}
