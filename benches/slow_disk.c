/* Preloaded into a server: one fdatasync in a hundred takes up to 2 s longer, the others up to 20 ms. */
#include <stdint.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    uint32_t chance[2] = {1, 0};
    if (getrandom(chance, sizeof chance, 0) > 0) {
        usleep(chance[1] % (chance[0] % 100 == 0 ? 2000000 : 20000));
    }
    return syscall(SYS_fdatasync, file);
}
