// Preloaded into a node: shifts its wall clock as the file CHAOS_CLOCK_FILE says. clock.rs builds this library and writes that file.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)

// All zeros is a true clock.
struct setting {
    int64_t since_ns, ahead_ns, drift_ppm, stands_at_ns;
};

static const struct {
    struct setting slots[256];
    uint8_t current;
} *file;

static int (*true_clock)(clockid_t, struct timespec *);

// Runs before main, or earlier if another library's constructor asks for the time.
__attribute__((constructor)) static void start(void) {
    if (file) return;
    const char *path = getenv("CHAOS_CLOCK_FILE");
    int fd = open(path ? path : "", O_RDONLY | O_CLOEXEC);
    true_clock = dlsym(RTLD_NEXT, "clock_gettime");
    if (fd < 0 || !true_clock || (file = mmap(NULL, sizeof *file, PROT_READ, MAP_SHARED, fd, 0)) == MAP_FAILED) {
        perror("chaos: cannot map CHAOS_CLOCK_FILE");
        _exit(127);
    }
    close(fd);
}

int clock_gettime(clockid_t id, struct timespec *now) {
    start();
    int result = true_clock(id, now);
    if (result != 0 || (id != CLOCK_REALTIME && id != CLOCK_REALTIME_COARSE)) return result;
    struct setting set = file->slots[__atomic_load_n(&file->current, __ATOMIC_ACQUIRE)];
    int64_t ns = now->tv_sec * SECOND_NS + now->tv_nsec;
    ns = set.stands_at_ns ? set.stands_at_ns : ns + set.ahead_ns + (ns - set.since_ns) / 1000 * set.drift_ppm / 1000;
    *now = (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
    return 0;
}

int gettimeofday(struct timeval *now, void *zone) {
    struct timespec exact;
    if (clock_gettime(CLOCK_REALTIME, &exact) != 0) return -1;
    *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
    if (zone) *(struct timezone *)zone = (struct timezone){0, 0};
    return 0;
}

time_t time(time_t *now) {
    struct timespec exact;
    if (clock_gettime(CLOCK_REALTIME, &exact) != 0) return -1;
    if (now) *now = exact.tv_sec;
    return exact.tv_sec;
}
