// Release 2 of the service: `done` has become `status`. Usage: node notes.mjs <database> <port>

import { createServer } from 'node:http'
import process from 'node:process'
import { DatabaseSync } from 'node:sqlite'
import { json } from 'node:stream/consumers'

const [file, port] = process.argv.slice(2)
const db = new DatabaseSync(file)
db.exec(`
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, status TEXT NOT NULL DEFAULT 'open')`)
const list = db.prepare('SELECT * FROM notes ORDER BY id')
// These writes run with `all`, because `get` returns the row even if the commit fails on a full disk.
const add = db.prepare('INSERT INTO notes (text) VALUES (?) RETURNING *')
const move = db.prepare('UPDATE notes SET status = ? WHERE id = ? RETURNING *')

async function answer(request) {
  const route = `${request.method} ${request.url}`
  if (route === 'GET /healthz') return [200, 'ok']
  if (route === 'GET /notes') return [200, list.all()]
  const body = await json(request).catch(() => undefined)
  if (route === 'POST /notes')
    return typeof body?.text === 'string' ? [201, add.all(body.text)[0]] : [400, { error: 'text is missing' }]
  const [, id] = /^PUT \/notes\/(\d+)\/status$/.exec(route) ?? []
  if (id === undefined) return [404, { error: 'no such route' }]
  if (!['open', 'doing', 'done'].includes(body)) return [400, { error: 'send open, doing or done' }]
  const [row] = move.all(body, id)
  return row === undefined ? [404, { error: 'no such note' }] : [200, row]
}

const server = createServer(async (request, response) => {
  const [status, body] = await answer(request).catch(error => [500, { error: error.message }])
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
})
server.listen(Number(port), '127.0.0.1', () => process.stdout.write(`listening on port ${server.address().port}\n`))
process.once('SIGTERM', () => server.close(() => db.close()))
