/* A wall clock that is CHAOS_WALL_AHEAD_S seconds ahead. */
#include <dlfcn.h>
#include <semaphore.h>
#include <sys/time.h>
#include <time.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static long ahead;

__attribute__((constructor)) static void set_wall_clock(void) {
    const char *seconds = getenv("CHAOS_WALL_AHEAD_S");
    ahead = seconds ? atol(seconds) : 0;
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = real_clock_gettime ? real_clock_gettime(clock, now) : (int)syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += ahead;
    return failed;
}

/* Some builds of Python wait for a lock until a time on the wall clock. The kernel needs the true time. */
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    struct timespec truly = {deadline->tv_sec - ahead, deadline->tv_nsec};
    return sem_clockwait(semaphore, CLOCK_REALTIME, &truly);
}

/* Bash and Node read the wall clock this way. */
int gettimeofday(struct timeval *now, void *zone) {
    int failed = (int)syscall(SYS_gettimeofday, now, zone);
    if (!failed) now->tv_sec += ahead;
    return failed;
}
