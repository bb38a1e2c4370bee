// A file system with one file, "drive", whose contents lie in IMAGE. Like a drive, it serves one read or write after the
// other, and each takes the time of its bytes.
// Usage: limited MOUNTPOINT IMAGE BYTES_PER_SECOND
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

static constexpr long SECOND_NS = 1'000'000'000;
// The drive makes up for this much lost time, because this program wakes late on a busy machine. So after a pause, the
// bytes of this time pass at once.
static constexpr long CATCH_UP_NS = 10'000'000;

static int image;
static long bytes_per_second, busy_until_ns;

// Waits until the drive has transferred the bytes of a call that has just returned, and gives FUSE its result.
static int complete(ssize_t bytes) {
  if (bytes < 0) return -errno;
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  long earliest_ns = time.tv_sec * SECOND_NS + time.tv_nsec - CATCH_UP_NS;
  if (busy_until_ns < earliest_ns) busy_until_ns = earliest_ns;
  busy_until_ns += bytes * SECOND_NS / bytes_per_second;
  time = (struct timespec){busy_until_ns / SECOND_NS, busy_until_ns % SECOND_NS};
  clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nullptr);
  return (int)bytes;
}

static int get_attributes(const char *path, struct stat *stat, struct fuse_file_info *) {
  if (!strcmp(path, "/drive")) return fstat(image, stat) ? -errno : 0;
  *stat = (struct stat){.st_mode = S_IFDIR | 0755, .st_nlink = 2};
  return strcmp(path, "/") ? -ENOENT : 0;
}

// Without the page cache, so that every operation of the loop device comes here.
static int open_drive(const char *, struct fuse_file_info *info) {
  info->direct_io = 1;
  return 0;
}

static int read_drive(const char *, char *bytes, size_t size, off_t at, struct fuse_file_info *) {
  return complete(pread(image, bytes, size, at));
}

static int write_drive(const char *, const char *bytes, size_t size, off_t at, struct fuse_file_info *) {
  return complete(pwrite(image, bytes, size, at));
}

static const struct fuse_operations operations = {
    .getattr = get_attributes, .open = open_drive, .read = read_drive, .write = write_drive};

int main(int count, char **words) {
  if (count != 4) return 2;
  image = open(words[2], O_RDWR);
  bytes_per_second = atol(words[3]);
  if (image < 0 || bytes_per_second <= 0) return 2;
  // A real drive does not wait for a processor.
  setpriority(PRIO_PROCESS, 0, -20);
  char *arguments[] = {words[0], "-f", "-s", words[1], nullptr};
  return fuse_main(4, arguments, &operations, nullptr);
}
