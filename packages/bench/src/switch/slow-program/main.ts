// A program without local data that needs three seconds to start. It responds with its release number.

import { createServer } from 'node:http'

const [port, release] = process.argv.slice(2)
setTimeout(() => createServer((_, response) => response.end(release)).listen(Number(port), '127.0.0.1'), 3000)
