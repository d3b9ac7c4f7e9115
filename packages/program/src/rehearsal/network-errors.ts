// A rehearsal has no network (R23). A release that downloads something therefore fails there, although it may be correct.

/** How common runtimes and tools report a failed DNS lookup, or a missing route. */
const networkErrors = [
  // The C library, and so Python, Ruby, PHP, Rust and PostgreSQL's clients.
  /network (is )?unreachable|temporary failure in name resolution|name or service not known|name does not resolve/i,
  /getaddrinfo|failed to lookup address|could not translate host name/i,
  // Node.js prints the cause of a failed `fetch` only below the error's line.
  /\b(ENOTFOUND|EAI_AGAIN|ENETUNREACH)\b|TypeError: fetch failed/,
  // Python with musl, and its package `urllib3`.
  /\[Errno -3\]|NameResolutionError/,
  // Go, Java and .NET.
  /dial (tcp|udp)[46]?: lookup |no such host|UnknownHostException|UnresolvedAddressException/i,
  // curl, git, wget and apt.
  /(could not|couldn't|unable to) resolve host|wget: bad address|temporary failure resolving/i,
  /curl: \(7\) Failed to connect to (?!localhost|127\.|::1)/
]

/** Whether an error message shows that a command could not reach another machine. A refused connection on loopback does not count. */
export function mentionsMissingNetwork(message: string): boolean {
  return networkErrors.some(pattern => pattern.test(message))
}
