/* Preloaded into a server: the wall clock is shifted by the time of the last change, in seconds since 1970, of the file that CLOCK_SHIFT names. */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    struct stat shift;
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && stat(getenv("CLOCK_SHIFT"), &shift) == 0) {
        time->tv_sec += shift.st_mtime;
    }
    return result;
}
