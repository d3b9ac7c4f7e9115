import { createServer } from 'node:http'
import { Readable } from 'node:stream'

// The HTTP server behind the measured proxies. It does almost nothing, so that the proxy's cost dominates the result.
const port = Number(process.argv[2])
const note = JSON.stringify('x'.repeat(98))
const part = Buffer.alloc(62_500, 'x')

createServer((request, response) => {
  const [, kind, bytes] = request.url?.split('/') ?? []
  if (kind === 'download' || kind === 'chunked') {
    if (kind === 'download') response.setHeader('content-length', Number(bytes))
    Readable.from(Array.from({ length: Number(bytes) / part.byteLength }, () => part)).pipe(response)
    return
  }
  const body = kind === 'about' ? JSON.stringify({ port }) : note
  request.resume().on('end', () => {
    response.writeHead(200, { 'content-type': 'application/json', 'content-length': body.length }).end(body)
  })
}).listen(port, '127.0.0.1')
