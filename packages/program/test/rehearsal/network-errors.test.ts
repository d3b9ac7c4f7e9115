import { expect, it } from 'vitest'
import { mentionsMissingNetwork } from '../../src/rehearsal/network-errors.js'

it.each([
  'Error: getaddrinfo EAI_AGAIN registry.npmjs.org',
  'Error: connect ENETUNREACH 192.0.2.1:443 - Local (0.0.0.0:0)',
  'TypeError: fetch failed',
  'urllib.error.URLError: <urlopen error [Errno -3] Temporary failure in name resolution>',
  'socket.gaierror: [Errno -3] Try again',
  'OSError: [Errno 101] Network is unreachable',
  'Get "https://example.org": dial tcp: lookup example.org on [::1]:53: read udp [::1]:41->[::1]:53: read: connection refused',
  'Caused by: java.net.UnknownHostException: repo.maven.apache.org',
  'curl: (6) Could not resolve host: example.org',
  "curl: (7) Failed to connect to 192.0.2.1 port 80 after 0 ms: Couldn't connect to server",
  "wget: bad address 'example.org'"
])('recognises %s', message => expect(mentionsMissingNetwork(message)).toBe(true))

it.each([
  'Error: connect ECONNREFUSED 127.0.0.1:5432',
  'dial tcp 127.0.0.1:6379: connect: connection refused',
  "curl: (7) Failed to connect to localhost port 80 after 0 ms: Couldn't connect to server",
  "Error: Cannot find module 'network'",
  'write: Bad address'
])('leaves %s to the release', message => expect(mentionsMissingNetwork(message)).toBe(false))
