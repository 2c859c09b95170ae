// Mounts a file whose reads and writes take as long as those of a network block device. Its content is held in memory.
// usage: modelled_device FILE BYTES LATENCY_US BYTES_PER_SECOND REQUESTS_PER_SECOND
#define FUSE_USE_VERSION 312
#include <fuse.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#define NS_PER_SECOND 1000000000L

static char *content;
static long device_bytes, latency_ns, bytes_per_second, requests_per_second;
static _Atomic long free_at_ns;

static long max(long one, long other) { return one > other ? one : other; }

// Requests queue for the bandwidth and the request rate, but their latencies overlap.
static void delay(long bytes) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long transfer_ns = bytes * NS_PER_SECOND / bytes_per_second;
    long occupied_ns = max(transfer_ns, NS_PER_SECOND / requests_per_second);
    long previous_ns = free_at_ns, start_ns;
    do {
        start_ns = max(previous_ns, now.tv_sec * NS_PER_SECOND + now.tv_nsec);
    } while (!atomic_compare_exchange_weak(&free_at_ns, &previous_ns, start_ns + occupied_ns));
    long end_ns = start_ns + transfer_ns + latency_ns;
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){end_ns / NS_PER_SECOND, end_ns % NS_PER_SECOND}, NULL);
}

static int device_getattr(const char *path, struct stat *attributes, struct fuse_file_info *file) {
    *attributes = (struct stat){.st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = device_bytes};
    return 0;
}

static int device_read(const char *path, char *buffer, size_t bytes, off_t offset, struct fuse_file_info *file) {
    delay(bytes);
    memcpy(buffer, content + offset, bytes);
    return bytes;
}

static int device_write(const char *path, const char *buffer, size_t bytes, off_t offset, struct fuse_file_info *file) {
    delay(bytes);
    memcpy(content + offset, buffer, bytes);
    return bytes;
}

static void *device_init(struct fuse_conn_info *connection, struct fuse_config *config) {
    connection->max_background = 64;
    connection->congestion_threshold = 64;
    config->attr_timeout = 1e6;
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 6) return 2;
    device_bytes = atol(arguments[2]);
    latency_ns = atol(arguments[3]) * 1000;
    bytes_per_second = atol(arguments[4]);
    requests_per_second = atol(arguments[5]);
    content = mmap(NULL, device_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (content == MAP_FAILED) return 1;
    // The device has no volatile cache, so it needs no fsync operation.
    struct fuse_operations operations = {.getattr = device_getattr, .read = device_read, .write = device_write, .init = device_init};
    char *options[] = {arguments[0], arguments[1], "-f", "-o", "max_threads=64,max_idle_threads=64"};
    return fuse_main(5, options, &operations, NULL);
}
