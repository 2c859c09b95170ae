/* Preloaded into a server: no sync returns while the file that HUNG_DISK names exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_when_well(long call, int file) {
    while (access(getenv("HUNG_DISK"), F_OK) == 0) {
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
