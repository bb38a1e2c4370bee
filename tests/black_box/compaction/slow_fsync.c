// Preloaded into a broker: each fsync takes 200 ms longer, as the flush of a directory does on a busy disk.
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int fsync(int descriptor) {
    const struct timespec delay = {.tv_nsec = 200'000'000};
    nanosleep(&delay, nullptr);
    return (int)syscall(SYS_fsync, descriptor);
}
