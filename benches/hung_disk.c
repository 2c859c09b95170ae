/* Preloaded into a server: no sync returns while the file that HUNG_DISK names exists and is empty.
 * If the file holds a number, each sync takes so many ms longer. If it holds "snapshot", only the syncs of snapshots hang.
 * If it holds "paddock.synced", only the syncs of that file hang. */
#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int has_in_name(int file, const char *part) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/version-2/") && strstr(strrchr(path, '/'), part);
}

static int sync_when_well(long call, int file) {
    int order;
    while ((order = open(getenv("HUNG_DISK"), O_RDONLY | O_CLOEXEC)) >= 0) {
        char text[16] = {0};
        ssize_t length = read(order, text, sizeof text - 1);
        close(order);
        if (length > 0 && !(isalpha(text[0]) && has_in_name(file, text))) {
            usleep(atoi(text) * 1000);
            break;
        }
        usleep(50000);
    }
    return syscall(call, file);
}

int fsync(int file) {
    return sync_when_well(SYS_fsync, file);
}

int fdatasync(int file) {
    return sync_when_well(SYS_fdatasync, file);
}
