/* Preloaded into every program of a scorecard node. It counts the starts of a server, and makes it crash, hang or be slow.
 *
 * A program is affected only if /faults has a file with its name; see Lab.set_fault. The file is mapped, so that it
 * stays readable after a chroot. A server has started when it first listens on a network socket.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { NONE, CRASH, SLOW_START, SLOW_ANSWERS, HANG };
enum { CRASH_MS = 500, START_MS = 35000, ANSWER_MS = 3000, AWAKE_MS = 200 };

static volatile struct { unsigned char fault, starts; } *control;
static int has_started, is_replacement;

__attribute__((constructor)) static void map_control_file(int argc, char **argv) {
    char path[32] = "/faults/";
    for (int i = 1; i < argc; i++)
        if (!strcasecmp(argv[i], "-t")) return; /* nginx listens even in a syntax check */
    prctl(PR_GET_NAME, path + strlen(path));
    int file = open(path, O_RDWR);
    if (file < 0) return;
    void *memory = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory != MAP_FAILED) control = memory;
    is_replacement = control && control->fault == HANG;
    close(file);
}

static void sleep_ms(long ms) {
    struct timespec left = {ms / 1000, ms % 1000 * 1000000};
    while (nanosleep(&left, &left)) continue;
}

/* A hung server runs its signal handlers, but never returns to its main loop.
 * A slow one accepts connections in batches, so that the delay does not grow with the number of clients. */
static void delay_answer(void) {
    while (control && control->fault == HANG && !is_replacement) sleep_ms(ANSWER_MS);
    if (!control || control->fault != SLOW_ANSWERS) return;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long phase_ms = (now.tv_sec * 1000 + now.tv_nsec / 1000000) % (AWAKE_MS + ANSWER_MS);
    if (phase_ms > AWAKE_MS) sleep_ms(AWAKE_MS + ANSWER_MS - phase_ms);
}

int listen(int fd, int backlog) {
    int domain;
    socklen_t size = sizeof domain;
    if (control && !has_started && !getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &size) && domain != AF_UNIX) {
        has_started = 1;
        control->starts++;
        if (control->fault == SLOW_START) sleep_ms(START_MS);
        if (control->fault == CRASH) {
            sleep_ms(CRASH_MS);
            _exit(1);
        }
    }
    return ((typeof(&listen))dlsym(RTLD_NEXT, "listen"))(fd, backlog);
}

int accept(int fd, struct sockaddr *address, socklen_t *size) {
    delay_answer();
    return ((typeof(&accept))dlsym(RTLD_NEXT, "accept"))(fd, address, size);
}

int accept4(int fd, struct sockaddr *address, socklen_t *size, int flags) {
    delay_answer();
    return ((typeof(&accept4))dlsym(RTLD_NEXT, "accept4"))(fd, address, size, flags);
}
