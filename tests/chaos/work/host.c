/* A member's faulty host, as a preloaded library: its disk, its wall clock and its routes. */
#include "../src/disk.c"

#include <dlfcn.h>
#include <netinet/in.h>
#include <semaphore.h>
#include <stdint.h>
#include <sys/mman.h>
#include <time.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static const volatile int64_t *ahead_s;

/* The file CHAOS_CLOCK holds the clock's offset. It is mapped, so that the harness can step it. */
__attribute__((constructor)) static void map_clock(void) {
    int file = open(getenv("CHAOS_CLOCK"), O_RDONLY);
    ahead_s = mmap(NULL, sizeof *ahead_s, PROT_READ, MAP_SHARED, file, 0);
    if (ahead_s == MAP_FAILED) abort();
    close(file);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!real_clock_gettime) return (int)syscall(SYS_clock_gettime, clock, now);

    int failed = real_clock_gettime(clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += *ahead_s;
    return failed;
}

/* Some builds of Python wait for a lock until a time on the wall clock. The kernel needs the true time. */
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    struct timespec truly = {deadline->tv_sec - *ahead_s, deadline->tv_nsec};
    return sem_clockwait(semaphore, CLOCK_REALTIME, &truly);
}

/* CHAOS_ROUTE_<port> is the port of a proxy. Members keep their real addresses, which the CLI uses. */
int connect(int socket, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family != AF_INET) return (int)syscall(SYS_connect, socket, address, length);

    struct sockaddr_in routed = *(const struct sockaddr_in *)address;
    char name[32];
    snprintf(name, sizeof name, "CHAOS_ROUTE_%d", ntohs(routed.sin_port));
    const char *proxy = getenv(name);
    if (proxy) routed.sin_port = htons(atoi(proxy));
    return (int)syscall(SYS_connect, socket, &routed, sizeof routed);
}
