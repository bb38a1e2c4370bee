// A file system with one file, "disk", whose contents lie in BACKING. What the first byte of CONTROL says happens to every operation on it:
// w: it works; s: it waits until CONTROL says something else; r: reads fail; f: everything fails; l: flushes take SLOW_FLUSH_MS longer.
// Usage: bad_disk MOUNTPOINT BACKING CONTROL
#define FUSE_USE_VERSION 31
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef SLOW_FLUSH_MS
#define SLOW_FLUSH_MS 50
#endif

static int backing, control;

static char behaviour() {
  char says = 'w';
  while (pread(control, &says, 1, 0) == 1 && says == 's') usleep(20000);
  return says;
}

static int get_attributes(const char *path, struct stat *stat, struct fuse_file_info *) {
  memset(stat, 0, sizeof *stat);
  if (!strcmp(path, "/")) {
    stat->st_mode = S_IFDIR | 0755;
    stat->st_nlink = 2;
    return 0;
  }
  return strcmp(path, "/disk") ? -ENOENT : fstat(backing, stat) ? -errno : 0;
}

// Without the page cache, so that every read of the loop device comes here.
static int open_disk(const char *, struct fuse_file_info *info) {
  info->direct_io = 1;
  return 0;
}

static int read_disk(const char *, char *bytes, size_t size, off_t at, struct fuse_file_info *) {
  char says = behaviour();
  if (says == 'r' || says == 'f') return -EIO;
  ssize_t done = pread(backing, bytes, size, at);
  return done < 0 ? -errno : (int)done;
}

static int write_disk(const char *, const char *bytes, size_t size, off_t at, struct fuse_file_info *) {
  if (behaviour() == 'f') return -EIO;
  ssize_t done = pwrite(backing, bytes, size, at);
  return done < 0 ? -errno : (int)done;
}

static int flush_disk(const char *, int, struct fuse_file_info *) {
  if (behaviour() == 'l') usleep(SLOW_FLUSH_MS * 1000);
  return behaviour() == 'f' ? -EIO : 0;
}

static const struct fuse_operations operations = {
    .getattr = get_attributes, .open = open_disk, .read = read_disk, .write = write_disk, .fsync = flush_disk};

int main(int count, char **words) {
  if (count != 4) return 2;
  backing = open(words[2], O_RDWR);
  control = open(words[3], O_RDONLY);
  if (backing < 0 || control < 0) return 2;
  // Each operation that waits holds a thread.
  char *arguments[] = {words[0], "-f", "-o", "max_threads=64,max_idle_threads=64", words[1], nullptr};
  return fuse_main(5, arguments, &operations, nullptr);
}
