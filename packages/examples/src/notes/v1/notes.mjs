// Release 1 of an ordinary HTTP service, which knows nothing of Instar. Usage: node notes.mjs <database> <port>

import { createServer } from 'node:http'
import process from 'node:process'
import { DatabaseSync } from 'node:sqlite'
import { json } from 'node:stream/consumers'

const [file, port] = process.argv.slice(2)
const db = new DatabaseSync(file)
db.exec(`
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, done INTEGER NOT NULL DEFAULT 0)`)
const list = db.prepare('SELECT * FROM notes ORDER BY id')
// These writes run with `all`, because `get` returns the row even if the commit fails on a full disk.
const add = db.prepare('INSERT INTO notes (text) VALUES (?) RETURNING *')
const mark = db.prepare('UPDATE notes SET done = ? WHERE id = ? RETURNING *')
const toNote = row => ({ ...row, done: row.done === 1 })

async function answer(request) {
  const route = `${request.method} ${request.url}`
  if (route === 'GET /healthz') return [200, 'ok']
  if (route === 'GET /notes') return [200, list.all().map(toNote)]
  const body = await json(request).catch(() => undefined)
  if (route === 'POST /notes')
    return typeof body?.text === 'string' ? [201, toNote(add.all(body.text)[0])] : [400, { error: 'text is missing' }]
  const [, id] = /^PUT \/notes\/(\d+)\/done$/.exec(route) ?? []
  if (id === undefined) return [404, { error: 'no such route' }]
  if (typeof body !== 'boolean') return [400, { error: 'send true or false' }]
  const [row] = mark.all(Number(body), id)
  return row === undefined ? [404, { error: 'no such note' }] : [200, toNote(row)]
}

const server = createServer(async (request, response) => {
  const [status, body] = await answer(request).catch(error => [500, { error: error.message }])
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
})
server.listen(Number(port), '127.0.0.1', () => process.stdout.write(`listening on port ${server.address().port}\n`))
process.once('SIGTERM', () => server.close(() => db.close()))
