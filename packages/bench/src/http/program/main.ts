import { createServer } from 'node:http'

// The HTTP server behind both measured proxies. It does almost nothing, so that the proxy's cost dominates the result.
const port = Number(process.argv[2])
const note = JSON.stringify('x'.repeat(98))

createServer((request, response) => {
  const body = request.url === '/about' ? JSON.stringify({ port }) : note
  request.resume().on('end', () => {
    response.writeHead(200, { 'content-type': 'application/json', 'content-length': body.length }).end(body)
  })
}).listen(port, '127.0.0.1')
