/* The library that pauses.rs preloads into a run. A coordinator appends to PAUSE_FILE once after each step. The Nth
 * time, it creates PAUSE_DIR/reached-N and waits for as long as PAUSE_DIR/pause-N exists. The creation of a file whose
 * path contains PAUSE_PART counts likewise. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TIMEOUT_MILLISECONDS 300000

static void pause_after(int step) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/reached-%d", getenv("PAUSE_DIR"), step);
    close(creat(path, 0600));

    snprintf(path, sizeof path, "%s/pause-%d", getenv("PAUSE_DIR"), step);
    for (int waited = 0; access(path, F_OK) == 0; waited++) {
        if (waited > TIMEOUT_MILLISECONDS) abort();
        usleep(1000);
    }
}

int open64(const char *path, int flags, ...) {
    static _Atomic int steps;
    mode_t mode = 0;
    if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE) {
        va_list arguments;
        va_start(arguments, flags);
        mode = va_arg(arguments, mode_t);
        va_end(arguments);
    }

    const char *part = getenv("PAUSE_PART");
    if (part && (flags & O_CREAT) && strstr(path, part)) pause_after(++steps);

    char resolved[PATH_MAX];
    char watched[PATH_MAX];
    int is_resolved = (flags & O_APPEND) && realpath(path, resolved) && realpath(getenv("PAUSE_FILE"), watched);
    if (is_resolved && strcmp(resolved, watched) == 0) pause_after(++steps);
    return openat64(AT_FDCWD, path, flags, mode);
}
