// A test program that writes data. Each request changes the first file of a folder, or one row of the database if there is one.

import { randomBytes, randomInt } from 'node:crypto'
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { DatabaseSync } from 'node:sqlite'

const [data = '', port] = process.argv.slice(2)
process.chdir(data)
const db = existsSync('rows.db') ? new DatabaseSync('rows.db') : undefined
const update = db?.prepare(
  'UPDATE rows SET value = randomblob(4000) WHERE rowid = 1 + ? % (SELECT max(rowid) FROM rows)'
)
const folders = readdirSync('.').filter(name => /^\d/.test(name)).length
const bytes = statSync('0/1', { throwIfNoEntry: false })?.size ?? 1
let count = 0

createServer((_, response) => {
  if (update === undefined) writeFileSync(`${count++ % folders}/0`, randomBytes(bytes))
  else update.run(randomInt(2 ** 30))
  response.end('null')
}).listen(Number(port), '127.0.0.1')

process.on('SIGTERM', () => {
  db?.close()
  process.exit()
})
