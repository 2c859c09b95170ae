/* Shifts the clocks of a process, and the modification times that it sees, as the file of clocks.py says.

   libfaketime cannot replace this library. It does not translate the absolute deadlines that Rust gives to futexes, so a thread would
   sleep for as long as the monotonic clock was shifted. It also shifts all files alike, so no file would ever become old. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile struct {
    int64_t jump_count;
    int64_t error_seconds[15];
    /* From this real time on, the correct time is this far ahead. The first entry is zero. */
    struct { int64_t real_ns, seconds; } jumps[65536];
} *shared;
static int host;
static int shifts_monotonic;

__attribute__((constructor)) static void map_file(void) {
    if (!getenv("CLOCK_FILE")) abort();
    int file = open(getenv("CLOCK_FILE"), O_RDONLY);
    void *mapped = mmap(NULL, sizeof *shared, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    host = atoi(getenv("CLOCK_HOST"));
    shifts_monotonic = getenv("CLOCK_SHIFTS_MONOTONIC") != NULL;
    shared = mapped;
}

/* The allocator reads the clock before the constructor has run. */
static int64_t shift(clockid_t clock) {
    if (!shared) return 0;
    int64_t seconds = shared->jumps[__atomic_load_n(&shared->jump_count, __ATOMIC_ACQUIRE)].seconds;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) return seconds + shared->error_seconds[host];
    if (clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME) return shifts_monotonic ? seconds : 0;
    return 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now);
    if (result == 0) now->tv_sec += shift(clock);
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    struct timespec precise;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &precise);
    *now = (struct timeval){precise.tv_sec, precise.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}

static void shift_file_time(struct statx_timestamp *written) {
    int64_t index = __atomic_load_n(&shared->jump_count, __ATOMIC_ACQUIRE);
    while (index > 0 && shared->jumps[index].real_ns > written->tv_sec * 1000000000 + written->tv_nsec) index--;
    written->tv_sec += shared->jumps[index].seconds;
}

long syscall(long number, ...) {
    static long (*real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && ((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && arguments[3]) {
        deadline = *(const struct timespec *)arguments[3];
        deadline.tv_sec -= shift(arguments[1] & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC);
        if (deadline.tv_sec < 0) deadline.tv_sec = 0;
        arguments[3] = (long)&deadline;
    }
    long result = real(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
    if (number == SYS_statx && result == 0 && shared) shift_file_time(&((struct statx *)arguments[4])->stx_mtime);
    return result;
}

int statx(int directory, const char *path, int flags, unsigned mask, struct statx *status) {
    return syscall(SYS_statx, directory, path, flags, mask, status);
}
