/* Prints the number of addresses that the C library resolves for a name. */
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

int main(int count, char **names) {
  struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
  struct addrinfo *found = NULL;
  int fault = count == 2 ? getaddrinfo(names[1], NULL, &hints, &found) : EAI_NONAME;
  if (fault != 0) {
    fprintf(stderr, "%s\n", gai_strerror(fault));
    return 1;
  }
  int addresses = 0;
  for (struct addrinfo *one = found; one != NULL; one = one->ai_next) addresses++;
  printf("%d\n", addresses);
  return 0;
}
