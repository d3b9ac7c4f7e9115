// An HTTP server on port 8080, for the images in the test vectors. A POST appends one byte to /data/count, and each response is the size
// of that file as one digit. The vectors must contain no third-party code, so this program calls Linux on x64 without a C library.

enum { READ, WRITE, OPEN, CLOSE, LSEEK = 8, SIGACTION = 13, SOCKET = 41, ACCEPT = 43, SHUTDOWN = 48, BIND, LISTEN, EXIT = 60 };

static long call(long number, long a, long b, long c, long d) {
  register long fourth __asm__("r10") = d;
  __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(fourth) : "rcx", "r11", "memory");
  return number;
}

static void stop(void) { call(EXIT, 0, 0, 0, 0); }

static char request[4096];
static char response[] = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 1\r\n\r\n0";
static unsigned char address[16] = { 2 /* AF_INET */, 0, 8080 / 256, 8080 % 256 };
static long onSignal[4] = { (long)stop, 0x04000000 /* SA_RESTORER */, (long)stop };
static long ignore[4] = { 1 /* SIG_IGN */ };

void _start(void) {
  call(SIGACTION, 15 /* SIGTERM */, (long)onSignal, 0, 8);
  call(SIGACTION, 13 /* SIGPIPE */, (long)ignore, 0, 8);
  long file = call(OPEN, (long)"/data/count", 02101 /* O_WRONLY | O_CREAT | O_APPEND */, 0644, 0);
  long server = call(SOCKET, 2 /* AF_INET */, 1 /* SOCK_STREAM */, 0, 0);
  if (file < 0 || call(BIND, server, (long)address, sizeof address, 0) || call(LISTEN, server, 16, 0, 0)) call(EXIT, 1, 0, 0, 0);
  for (;;) {
    long client = call(ACCEPT, server, 0, 0, 0);
    if (call(READ, client, (long)request, sizeof request, 0) > 0 && request[0] == 'P') call(WRITE, file, (long)"+", 1, 0);
    response[sizeof response - 2] = '0' + call(LSEEK, file, 0, 2 /* SEEK_END */, 0);
    call(WRITE, client, (long)response, sizeof response - 1, 0);
    // Closing a socket with unread bytes would reset the connection.
    call(SHUTDOWN, client, 1 /* SHUT_WR */, 0, 0);
    while (call(READ, client, (long)request, sizeof request, 0) > 0) {}
    call(CLOSE, client, 0, 0, 0);
  }
}
