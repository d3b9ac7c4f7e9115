// A small application with SQLite and uploads. Each release runs its own script at its start.

import { mkdirSync, writeFileSync } from 'node:fs'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const forumServerSource = (script: string, database = 'forum.db') => `
const fs = require('node:fs')
const { DatabaseSync } = require('node:sqlite')
process.chdir(process.argv[2])
let [db, isSettled] = [undefined, true]
const open = file => (db = new DatabaseSync(file)).exec(\`PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS posts (id INTEGER PRIMARY KEY, title, email);
  CREATE TABLE IF NOT EXISTS comments (post REFERENCES posts ON DELETE CASCADE, text);
  CREATE TABLE IF NOT EXISTS sessions (id)\`)
open('${database}')
${script}
require('node:http').createServer((request, response) => {
  response.statusCode = request.url === '/settled' && !isSettled ? 503 : 200
  response.end(request.url === '/comments' ? String(db.prepare('SELECT count(*) AS n FROM comments').get().n) : '')
}).listen(process.argv[3], '127.0.0.1')`

const initialDataScript = `
db.exec(\`CREATE TEMP TABLE n AS WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 1204) SELECT i FROM r;
  INSERT INTO posts SELECT i, 'title ' || i, i || '@example.org' FROM n LIMIT 100;
  INSERT INTO comments SELECT 1 + i % 100, 'text ' || i FROM n;
  INSERT INTO sessions SELECT i FROM n\`)
fs.mkdirSync('uploads')
for (let i = 0; i < 20; i++) fs.writeFileSync('uploads/' + i + '.png', 'picture')`

/** Returns a script that runs these statements. */
export const sqlScript = (statements: string): string => `db.exec(${JSON.stringify(statements)})`

/** A script that rebuilds the table `posts` while foreign keys are on. The cascading delete then empties the table `comments`. */
export const cascadingDeleteScript = sqlScript(`CREATE TABLE next (id INTEGER PRIMARY KEY, title, email);
  INSERT INTO next SELECT * FROM posts; DROP TABLE posts; ALTER TABLE next RENAME TO posts`)

/**
 * Starts one peer with 100 posts, 1,204 comments and 20 uploads. `toRelease` writes a release, and returns its command line.
 *
 * @param more a script that adds data at the first start
 * @param always a script for each start of the first release
 */
export async function startForum(more = '', always = '') {
  const author = await AuthorWorkspace.with({
    'forum-1/main.cjs': forumServerSource(`${always}\nif (!fs.existsSync('uploads')) {${initialDataScript}\n${more}}`)
  })
  const [peer] = await author.start('--program forum-1 -- {node} main.cjs {data} {port}', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  let count = 1
  const toRelease = (script: string, database?: string): string => {
    const folder = `forum-${++count}`
    mkdirSync(author.path(folder))
    writeFileSync(author.path(`${folder}/main.cjs`), forumServerSource(`${script} // ${folder}`, database))
    return `release ${folder} ${quickReleaseOptions}`
  }
  return { author, peer, toRelease }
}
