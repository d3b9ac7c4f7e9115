// The baseline: Node's HTTP server with one room in memory. It encodes each event once, and has no access checks and no backpressure.

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { serveParentRequests } from '../../processes/serve-parent-requests.js'

/** A dummy event id, as long as the event ids of a real peer. */
const id = 'x'.repeat(20)
const streams = new Set<ServerResponse>()
let event = toEvent('')

const server = createServer((request, response) => {
  if (request.method === 'GET') {
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write(event)
    streams.add(response.on('close', () => streams.delete(response)))
    return
  }
  void json(request).then(args => {
    event = toEvent((args as [room: number, text: string])[1])
    for (const stream of streams) stream.write(event)
    response.end()
  })
})

serveParentRequests<'listen', string>(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})

function toEvent(text: string): Buffer {
  return Buffer.from(`id: ${id}\ndata: ${JSON.stringify(text)}\n\n`)
}
