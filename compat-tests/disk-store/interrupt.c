/* Library for LD_PRELOAD that kills its process before a chosen step: a sync, or a change of a directory. Steps count from 1. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/types.h>

static atomic_long steps;

#define STEP(name, parameters, arguments) \
    int name parameters { \
        if (++steps >= atol(getenv("KILL_AT_STEP"))) raise(SIGKILL); \
        return ((int (*) parameters) dlsym(RTLD_NEXT, #name)) arguments; \
    }

STEP(fsync, (int file), (file))
STEP(fdatasync, (int file), (file))
STEP(mkdir, (const char *path, mode_t mode), (path, mode))
STEP(rmdir, (const char *path), (path))
STEP(rename, (const char *from, const char *to), (from, to))
STEP(linkat, (int from_dir, const char *from, int to_dir, const char *to, int flags), (from_dir, from, to_dir, to, flags))
STEP(unlink, (const char *path), (path))
STEP(unlinkat, (int dir, const char *path, int flags), (dir, path, flags))
