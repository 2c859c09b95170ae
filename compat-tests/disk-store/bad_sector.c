/* Library for LD_PRELOAD. A file with the sticky bit has an unreadable sector in its middle. A new file lies on other sectors. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread(int file, void *buffer, size_t count, off_t at) {
    struct stat facts;
    if (!fstat(file, &facts) && (facts.st_mode & S_ISVTX) && at <= facts.st_size / 2 && at + (off_t) count > facts.st_size / 2) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, file, buffer, count, at);
}

ssize_t pread64(int file, void *buffer, size_t count, off64_t at) {
    return pread(file, buffer, count, at);
}
