import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { freePort } from '../fixtures/free-port.js'
import { busybox, writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { prices, addressOf, server } from './member-calls.js'

const timeout = 300_000

test('a folder gets addresses by naming them, and is the only member in its rehearsal', { timeout }, async () => {
  const author = await Author.with({ 'app/main.mjs': server })
  const command = '-- {node} main.mjs {port} {raw}'
  const [first, second] = await author.start(`--program app --endpoint port:http --endpoint raw:tcp ${command}`, 2)
  expect(await author.fail(2, `release app ${quickly} ${command} {members.other}`)).toContain(
    'no endpoint other is open'
  )
  // Only the first peer upgrades. Its program starts only if it can read itself from the file, also in the rehearsal.
  const check = `if (!JSON.parse((await import('node:fs')).readFileSync(process.argv[4])).some(each => each.isSelf)) process.exit(1)`
  await writeFile(author.path('app/main.mjs'), `${check}\n${server}`)
  await author.succeed(`release app ${quickly} --schedule manual --no-wait ${command} {members}`)
  await second!.until('serves version 2', ({ served }) => served?.[1] === 2)
  await author.succeed('peer approve 2')
  await first.until('runs version 2', ({ running }) => running.version === 2)
  expect(await (await fetch(`http://${await addressOf(first, second!)}/`)).json()).toEqual({
    words: [],
    caller: first.id
  })
})

/** A POST takes a moment, and then needs an answer from the program's own address. */
const nested = `
import http from 'node:http'
const [port, own] = process.argv.slice(2)
http.createServer(async (request, response) => {
  if (request.method === 'GET') return response.end('"inner"')
  await new Promise(resolve => setTimeout(resolve, 500))
  response.end(await (await fetch('http://' + own)).text())
}).listen(port, '127.0.0.1')`

test('a request that calls its own member finishes while the program is being replaced', { timeout }, async () => {
  const author = await Author.with({ 'app/main.mjs': nested })
  const [peer] = await author.start('--program app -- {node} main.mjs {port} {members.self.port}', 1)
  const answers = [await http(peer, '/', {})]
  const released = new AbortController()
  const releasing = author.succeed(`release app ${quickly} --stop-timeout 5s`).finally(() => released.abort())
  while (!released.signal.aborted) answers.push(await http(peer, '/', {}))
  await releasing
  expect(new Set(answers)).toEqual(new Set(['inner']))
})

test(
  'an image reads the file, and calls a member from its private network',
  { ...needs('busybox', 'bubblewrap', 'pasta'), timeout },
  async () => {
    const author = await Author.with({})
    const script =
      '#!/bin/sh\nprintf "Content-Type: application/json\\r\\n\\r\\n"\necho "[$(cat $FILE), $(wget -qO- $OWN/inner)]"'
    const layer = {
      'www/inner': '"inner"',
      'www/cgi-bin/outer': script,
      start: '#!/bin/sh\nFILE=$1 OWN=$2 exec httpd -f -h /www'
    }
    await writeImage(author.path('app.tar'), { layers: [busybox(), layer], config: { ExposedPorts: { '80/tcp': {} } } })
    const [peer] = await author.start('--program app.tar -- /start {members} {members.self.port}', 1)
    expect(await http(peer, '/cgi-bin/outer')).toMatchObject([[{ id: peer.id, isSelf: true }], 'inner'])
  }
)

test('a second listener gives callers without a header another version', { ...needs('python3'), timeout }, async () => {
  const author = await Author.with({})
  await author.succeed(`network create --no-passphrase --class ${prices}/v1.ts`)
  const [peer, port] = [author.network.addPeer('one'), await freePort()]
  await peer.start({ words: ['--allow-programs', '--http', '0', '--set', `http.versions.2=${port}`] })
  const second = () => fetch(`http://127.0.0.1:${port}/price`)
  expect([await http(peer, '/price'), (await second()).status]).toEqual([7, 503])
  await author.succeed(`release ${prices}/v2.ts ${quickly}`)
  expect([await http(peer, '/price'), await (await second()).json()]).toEqual([7, 700])
})
