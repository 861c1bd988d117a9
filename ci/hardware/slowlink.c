// slowlink COUNTERS PID...: a switch between the network namespaces of these processes. Each gets the device `wire`; host i has the address x.x.x.(i+1).
// Each host's port has a rate in each direction, and a queue of 50 ms that drops at its tail. COUNTERS is a file that holds `struct counters`.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { HOSTS_MAX = 8, QUEUE_NS = 50000000, OFFLOAD_HEADER = 10 };
static volatile struct counters { int64_t round_trip_us, mbit, bytes, packets, dropped; } *count;
struct packet { struct packet *next; int64_t due; int bytes, to; char data[]; };
static struct port { struct packet *first, *last; int64_t free_at; } up[HOSTS_MAX], down[HOSTS_MAX];

static int64_t now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000 + t.tv_nsec;
}

static void enter(struct port *port, struct packet *packet, int64_t delay) {
    if (port->free_at > packet->due + QUEUE_NS) return count->dropped++, free(packet);
    if (port->free_at < packet->due) port->free_at = packet->due;
    port->free_at += packet->bytes * 8000LL / count->mbit;
    packet->due = port->free_at + delay, packet->next = 0;
    if (port->first) port->last->next = packet; else port->first = packet;
    port->last = packet;
}

int main(int argc, char **argv) {
    static unsigned char buffer[70000];
    struct pollfd wire[HOSTS_MAX];
    int hosts = argc - 2;
    if (hosts < 2 || hosts > HOSTS_MAX) return 2;
    count = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[1], O_RDWR), 0);
    for (int i = 0; i < hosts; i++) {
        char path[64];
        struct ifreq device = {.ifr_name = "wire", .ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
        snprintf(path, sizeof path, "/proc/%s/ns/net", argv[i + 2]);
        if (setns(open(path, O_RDONLY), CLONE_NEWNET)) return perror(path), 2;
        wire[i] = (struct pollfd){open("/dev/net/tun", O_RDWR | O_NONBLOCK), POLLIN, 0};
        // Segments travel in bundles, which saves most of the processor time.
        if (ioctl(wire[i].fd, TUNSETIFF, &device) || ioctl(wire[i].fd, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)) return perror("tun"), 2;
    }
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1});  // hardware does not wait for a processor
    for (;;) {
        struct port *soonest = 0;
        int is_up = 0;
        for (int i = 0; i < 2 * hosts; i++) {
            struct port *port = i < hosts ? &up[i] : &down[i - hosts];
            if (port->first && (!soonest || port->first->due < soonest->first->due)) soonest = port, is_up = i < hosts;
        }
        int64_t wait = soonest ? soonest->first->due - now() : 999999999;
        if (wait <= 0) {
            struct packet *packet = soonest->first;
            soonest->first = packet->next;
            if (is_up) { enter(&down[packet->to], packet, 0); continue; }
            if (write(wire[packet->to].fd, packet->data, packet->bytes) > 0) count->bytes += packet->bytes - OFFLOAD_HEADER, count->packets++;
            free(packet);
            continue;
        }
        ppoll(wire, hosts, &(struct timespec){wait / 1000000000, wait % 1000000000}, 0);
        for (int i = 0, bytes; i < hosts; i++)
            while (wire[i].revents && (bytes = read(wire[i].fd, buffer, sizeof buffer)) > 0) {
                int to = buffer[OFFLOAD_HEADER + 19] - 1;
                if (buffer[OFFLOAD_HEADER] >> 4 != 4 || to < 0 || to >= hosts) continue;
                struct packet *packet = malloc(sizeof *packet + bytes);
                *packet = (struct packet){.due = now(), .bytes = bytes, .to = to};
                memcpy(packet->data, buffer, bytes);
                enter(&up[i], packet, count->round_trip_us * 500);
            }
    }
}
