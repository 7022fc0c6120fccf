// Runs a program whose syncs are slow, or hang.
//   slow-disk FILE [--only TEXT] PROGRAM [ARGUMENT...]
// Each `fsync` and `fdatasync` pauses for the milliseconds that FILE contains when the call begins. Removing FILE ends all pauses.
// FILE.delayed grows by one byte for each pause. With --only, just the files whose path contains TEXT are slow.
//
// A seccomp filter hands each call to a child process, which lets it continue after the pause. A preloaded library would miss Go
// programs and static ones, and a tracer would slow other system calls too. PROGRAM replaces this process, so it keeps the process ID.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// More than a member has syncs at a time.
constexpr int THREADS = 8;
// A pause notices within this time that FILE was removed.
constexpr double STEP_MILLIS = 10;

static const char *pause_file;
static const char *path_part;
static int listener;

static double now_millis() {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return 1e3 * now.tv_sec + now.tv_nsec / 1e6;
}

static double read_pause_millis() {
  char text[32] = {};
  int file = open(pause_file, O_RDONLY);
  if (file < 0) return 0;
  ssize_t length = read(file, text, sizeof text - 1);
  close(file);
  return length > 0 ? atof(text) : 0;
}

static bool is_selected(const struct seccomp_notif *call) {
  if (!path_part) return true;
  char link[64], path[PATH_MAX] = {};
  snprintf(link, sizeof link, "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, path_part);
}

static void count_pause() {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s.delayed", pause_file);
  int file = open(path, O_WRONLY | O_APPEND | O_CREAT, 0644);
  if (file < 0 || write(file, ".", 1) != 1) warn("%s", path);
  if (file >= 0) close(file);
}

static void pause_for(double millis) {
  double end = now_millis() + millis, left;
  count_pause();
  while ((left = end - now_millis()) > 0 && access(pause_file, F_OK) == 0) usleep(1e3 * (left < STEP_MILLIS ? left : STEP_MILLIS));
}

static void *delay_calls(void *) {
  for (;;) {
    struct seccomp_notif call = {};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) {
      // ENOENT means that the caller was interrupted.
      if (errno == ENOENT || errno == EINTR) continue;
      err(1, "receiving a call");
    }
    double millis = read_pause_millis();
    if (millis > 0 && is_selected(&call)) pause_for(millis);
    struct seccomp_notif_resp response = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) < 0 && errno != ENOENT) err(1, "continuing a call");
  }
}

static int install_filter() {
  struct sock_filter filter[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fdatasync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fsync, 1, 0),
      BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog program = {.len = sizeof filter / sizeof *filter, .filter = filter};
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) return -1;
  // With the second flag, the signals of Go's runtime don't restart a pause.
  unsigned flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
  return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}

// Runs in the child process, and ends with its parent.
static void supervise(pid_t parent) {
  if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0) err(1, "prctl");
  if (getppid() != parent) exit(0);
  pthread_t thread;
  for (int started = 1; started < THREADS; started++) {
    if ((errno = pthread_create(&thread, nullptr, delay_calls, nullptr))) err(1, "starting a thread");
  }
  delay_calls(nullptr);
}

int main(int count, char **words) {
  int program = count > 2 && strcmp(words[2], "--only") == 0 ? 4 : 2;
  if (count <= program) errx(2, "usage: slow-disk FILE [--only TEXT] PROGRAM [ARGUMENT...]");
  pause_file = words[1];
  path_part = program == 4 ? words[3] : nullptr;
  if ((listener = install_filter()) < 0) err(1, "seccomp");
  pid_t parent = getpid(), child = fork();
  if (child < 0) err(1, "fork");
  if (child == 0) supervise(parent);
  execvp(words[program], words + program);
  err(1, "%s", words[program]);
}
