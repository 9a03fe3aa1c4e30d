/* Prints the IPv4 addresses of a name, looked up together with its IPv6 addresses. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

int main(int count, char **words) {
    struct addrinfo *all, hints = {.ai_socktype = SOCK_STREAM};
    if (count < 2 || getaddrinfo(words[1], 0, &hints, &all)) return 1;
    for (; all; all = all->ai_next) {
        char text[INET_ADDRSTRLEN];
        if (all->ai_family != AF_INET) continue;
        struct sockaddr_in *address = (struct sockaddr_in *)all->ai_addr;
        puts(inet_ntop(AF_INET, &address->sin_addr, text, sizeof text));
    }
}
