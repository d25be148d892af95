/* Preloaded into the processes of a run, this makes a failpoint of every call that changes its directory, logs aside.
 * A point is "PROGRAM CALL FILE", the file without digits. FAIL_DIR is the directory; each point passed is appended
 * to FAIL_TRACE. The process that comes to FAIL_POINT for the FAIL_NTH time dies by SIGKILL, in a write after half of
 * the bytes, unless FAIL_MARK says that another one has. */
#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define REAL(call) ((__typeof__(&call))dlsym(RTLD_NEXT, #call))

/* Whether this is the moment; the file is `name` in the directory `fd`, or `fd` itself. */
static int due(const char *call, int fd, const char *name) {
    static _Atomic long passed;
    char link[32], opened[PATH_MAX] = "", path[2 * PATH_MAX], point[3 * PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (*name != '/' && readlink(link, opened, sizeof opened - 1) < 0) return 0;
    snprintf(path, sizeof path, *opened && *name ? "%s/%s" : "%s%s", opened, name);
    const char *dir = getenv("FAIL_DIR"), *wanted = getenv("FAIL_POINT");
    if (strncmp(path, dir, strlen(dir)) || strstr(path + strlen(dir), "/logs/")) return 0;

    int length = sprintf(point, "%s %s .", program_invocation_short_name, call);
    for (const char *c = path + strlen(dir); *c; c++)
        if (!isdigit((unsigned char)*c)) point[length++] = *c;
    point[length] = '\n';
    int trace = open(getenv("FAIL_TRACE"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    REAL(write)(trace, point, length + 1);
    close(trace);
    point[length] = 0;
    return !strcmp(point, wanted) && ++passed == atol(getenv("FAIL_NTH")) && open(getenv("FAIL_MARK"), O_CREAT | O_EXCL, 0600) >= 0;
}

#define POINT(call, fd, name, last_deed, ...) \
    { \
        if (due(#call, fd, name)) { \
            last_deed; \
            kill(getpid(), SIGKILL); \
        } \
        return REAL(call)(__VA_ARGS__); \
    }

ssize_t write(int fd, const void *data, size_t n) POINT(write, fd, "", REAL(write)(fd, data, n / 2), fd, data, n)
ssize_t pwrite64(int fd, const void *data, size_t n, off64_t at) POINT(pwrite64, fd, "", REAL(pwrite64)(fd, data, n / 2, at), fd, data, n, at)
int fsync(int fd) POINT(fsync, fd, "", , fd)
int fdatasync(int fd) POINT(fdatasync, fd, "", , fd)
int ftruncate64(int fd, off64_t length) POINT(ftruncate64, fd, "", , fd, length)
int rename(const char *from, const char *to) POINT(rename, AT_FDCWD, to, , from, to)
int linkat(int in, const char *from, int fd, const char *to, int flags) POINT(linkat, fd, to, , in, from, fd, to, flags)
int mkdir(const char *name, mode_t mode) POINT(mkdir, AT_FDCWD, name, , name, mode)
int unlink(const char *name) POINT(unlink, AT_FDCWD, name, , name)
int unlinkat(int fd, const char *name, int flags) POINT(unlinkat, fd, name, , fd, name, flags)
