import { once } from 'node:events'
import { Agent, createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createProxyServer } from 'http-proxy-3'
import { answerParent } from '../../processes/answer-parent.js'

// Starts a plain reverse proxy to the given port, and returns the port that the proxy listens on. Like a peer, it keeps its connections to
// the program open.
answerParent(async (port: number) => {
  const proxy = createProxyServer({ target: { host: '127.0.0.1', port }, agent: new Agent({ keepAlive: true }) })
  const server = createServer((request, response) => proxy.web(request, response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
})
