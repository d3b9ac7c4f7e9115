import { createServer } from 'node:http'

// The program behind both proxies. It does almost nothing, so that the cost of a proxy shows.
const port = Number(process.argv[2])
const note = JSON.stringify('x'.repeat(98))

createServer((request, response) => {
  const body = request.url === '/about' ? JSON.stringify({ port, pid: process.pid }) : note
  request.resume().on('end', () => {
    response.writeHead(200, { 'content-type': 'application/json', 'content-length': body.length }).end(body)
  })
}).listen(port, '127.0.0.1')
