/* Steps that read and write large values together, each on a new direct connection, whose socket buffers are still small. */
#include "harness.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MB = 1000000, PERIOD = 251, EVENTS = 6000, CREATES_PER_MULTI = 1000, WRITES_DURING_EVENTS = 6, PATH_SIZE = 128 };

#define BURST ROOT "/burst"
/* ZooKeeper hashes a parent's data for each change of a child, so the large value has no children. */
#define PARENT ROOT "/burst-parent"

/* The period is a prime number, so that a misplaced block changes the data. */
static char pattern[MB + PERIOD];
static int value_size;
static atomic_int answers, wrong_answers;

static const char *value(int version) { return pattern + version % PERIOD; }

static void on_read(int code, const char *data, int length, const struct Stat *stat, const void *context) {
    int version = (int)(intptr_t)context;
    if (code != ZOK || stat->version != version || length != value_size || memcmp(data, value(version), (size_t)length) != 0)
        wrong_answers++;
    answers++;
}

static void on_stat(int code, const struct Stat *stat, const void *context) {
    if (code != ZOK || stat->version != (intptr_t)context) wrong_answers++;
    answers++;
}

static void send_read(struct client *client, const char *path, intptr_t version) {
    check_int("read sent", zoo_aget(client->zh, path, 0, on_read, (void *)version), ZOK);
}

static void send_write(struct client *client, const char *path, intptr_t version) {
    check_int("write sent", zoo_aset(client->zh, path, value((int)version), value_size, -1, on_stat, (void *)version), ZOK);
}

static void expect_answers(const char *what, int count) {
    WAIT(what, answers == count);
    if (wrong_answers > 0) fail("%s: %d answers have an error, a wrong version or wrong data", what, wrong_answers);
    answers = 0;
}

static void create_value(struct client *client, const char *path, int size) {
    value_size = size;
    answers = 0;
    wrong_answers = 0;
    check_int("create", zoo_create(client->zh, path, value(0), size, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT, NULL, 0), ZOK);
}

static void check_and_delete(struct client *client, const char *path, int version) {
    send_read(client, path, version);
    expect_answers("the last value", 1);
    check_int("delete", zoo_delete(client->zh, path, version), ZOK);
}

static void read_then_write(const char *path, int reads, int writes, int size, int earlier_rounds) {
    create_value(connect_client(NULL, NULL), path, size);
    struct client *client = connect_client(NULL, NULL);
    for (int version = 1; version <= earlier_rounds; version++) {
        send_write(client, path, version);
        expect_answers("an earlier write", 1);
        send_read(client, path, version);
        expect_answers("an earlier read", 1);
    }
    for (int number = 0; number < reads; number++) send_read(client, path, earlier_rounds);
    for (int number = 1; number <= writes; number++) send_write(client, path, earlier_rounds + number);
    expect_answers("the reads and writes", reads + writes);
    check_and_delete(client, path, earlier_rounds + writes);
}

static void get_and_set(void) { read_then_write(ROOT "/get-and-set", 1, 1, MB, 0); }

static void ten_and_ten(void) { read_then_write(ROOT "/ten-and-ten", 10, 10, MB / 2, 0); }

static void after_8_mb(void) { read_then_write(ROOT "/after-8-mb", 10, 10, MB, 4); }

static void eight_and_four(void) { read_then_write(ROOT "/eight-and-four", 8, 4, 900000, 0); }

static char watched[EVENTS][PATH_SIZE];
static atomic_int deletions;

static void on_deleted(zhandle_t *zh, int type, int state, const char *path, void *wanted) {
    (void)zh;
    (void)state;
    if (type == ZOO_DELETED_EVENT && strcmp(path, wanted) == 0) deletions++;
}

static void create_watched(struct client *owner) {
    static zoo_op_t operations[CREATES_PER_MULTI];
    static zoo_op_result_t results[CREATES_PER_MULTI];
    create(owner, PARENT, "", ZOO_PERSISTENT, NULL);
    for (int first = 0; first < EVENTS; first += CREATES_PER_MULTI) {
        for (int index = 0; index < CREATES_PER_MULTI; index++) {
            char *path = watched[first + index];
            snprintf(path, PATH_SIZE, PARENT "/%080d", first + index);
            zoo_create_op_init(&operations[index], path, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0);
        }
        check_int("multi", zoo_multi(owner->zh, CREATES_PER_MULTI, operations, results), ZOK);
    }
}

/* On a busy machine, each preparation alone takes many seconds. */
static void next_part(void) {
    printf("next part\n");
    fflush(stdout);
}

/* The end of one session deletes all watched znodes at once. */
static void and_events(void) {
    struct client *owner = connect_client(NULL, NULL);
    create_value(owner, BURST, MB);
    create_watched(owner);
    next_part();
    struct client *client = connect_client(NULL, NULL);
    for (int index = 0; index < EVENTS; index++)
        check_int("watch sent", zoo_awexists(client->zh, watched[index], on_deleted, watched[index], on_stat, NULL), ZOK);
    expect_answers("the watches", EVENTS);
    next_part();
    for (int version = 1; version <= WRITES_DURING_EVENTS; version++) send_write(client, BURST, version);
    close_client(owner);
    WAIT("an event for each znode", deletions == EVENTS);
    expect_answers("the writes", WRITES_DURING_EVENTS);
    check_and_delete(client, BURST, WRITES_DURING_EVENTS);
}

void run_large_values(void) {
    for (size_t index = 0; index < sizeof pattern; index++) pattern[index] = (char)(index % PERIOD);
    step("large_values_get_and_set", get_and_set);
    step("large_values_ten_and_ten", ten_and_ten);
    step("large_values_after_8_mb", after_8_mb);
    step("large_values_eight_and_four", eight_and_four);
    step("large_values_and_events", and_events);
}
