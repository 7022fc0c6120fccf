// Preloaded into a member: slows its syncs and moves its clock by the milliseconds in the files that variables name.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long millis_in(const char *variable) {
  const char *path = getenv(variable);
  char text[32] = {0};
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0) return 0;
  ssize_t length = read(file, text, sizeof text - 1);
  close(file);
  return length > 0 ? atol(text) : 0;
}

static int is_database(int file) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/snap/db");
}

int fdatasync(int file) {
  // In steps, so that a disk that hangs can be mended.
  for (long waited = 0; waited < millis_in("DRILL_SYNC"); waited += 10) usleep(10000);
  for (long waited = 0; waited < millis_in("DRILL_COMMIT") && is_database(file); waited += 10) usleep(10000);
  return syscall(SYS_fdatasync, file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (clock == CLOCK_REALTIME) time->tv_sec += millis_in("DRILL_CLOCK") / 1000;
  return result;
}
