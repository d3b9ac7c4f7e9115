// A real peer runs a compose file. The web server of its image runs the shell script in each request.

import { writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { createBusyboxLayer, writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

const options = needs('bubblewrap', 'busybox', 'crun', 'pasta', 'docker-compose')
const patience = { timeout: 60_000 }

const compose = (more = '') => `
services:
  web:
    image: ./app.tar
    command: httpd -f -p 80 -h /www
    healthcheck: { test: pidof httpd }
    environment: [PASSED, 'GREETING=\${WORD:-hello} \${NAME}\${WORD:+!}']
    ports: ['8080:80']
    volumes: ['./motd:/data/motd:ro', './data:/data', './app.ini:/app.ini']
    depends_on: [back]
  back:
    image: ./app.tar
    container_name: behind
    command: httpd -f -p 81 -h /www
    healthcheck: { test: pidof httpd }
    environment: { GREETING: back }
    env_file: back.env
${more}`

test("a compose file runs with the operator's values, its defaults and its published files", options, async () => {
  const author = await AuthorWorkspace.with({})
  const shell = '#!/bin/sh\nprintf "content-type: text/plain\\r\\n\\r\\n"; head -c "$CONTENT_LENGTH" | sh 2>&1'
  const digest = await writeImage(author.path('app.tar'), {
    layers: [createBusyboxLayer(), { 'www/cgi-bin/sh': shell }]
  })
  const write = (name: string, text: string) => writeFileSync(author.path(name), text, { mode: 0o644 })
  write('.env', 'WORD=author\nNAME=author\nPASSED=author')
  for (const name of ['motd', 'app.ini']) write(name, 'one\n')
  write('back.env', '')
  write('compose.yaml', compose())
  expect(await author.succeed('network create --no-passphrase --program compose.yaml')).toContain('PUBLISHED: motd,')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
  write('back.env', 'NAME=operator\nGREETING=machine\nMORE=more')
  expect(await author.succeed('service config --file back.env')).toMatch(/Stored NAME, MORE\..*Skipped GREETING,/s)
  write('back.env', '')
  await peer.until('serves', ({ served }) => served !== undefined)
  const sh = async (body: string) =>
    (await fetch(new URL('/cgi-bin/sh', peer.httpUrl), { method: 'POST', body })).text()
  const look = () => sh('echo $GREETING $MORE ${PASSED-unset} $(cat /data/*)')

  await sh('echo note > /data/note; echo changed > /data/motd')
  expect(await look()).toBe('hello operator unset one note\n')
  expect(await sh("wget -qO- --post-data='echo $GREETING $NAME $MORE' behind:81/cgi-bin/sh")).toBe('back more\n')
  await peer.control.changeConfig({ set: { WORD: 'hi', PASSED: 'yes' } })
  await expect.poll(look, patience).toBe('hi operator! yes one note\n')

  // The program's write to a published file must not hide the author's next change.
  expect(await sh('echo own >> /app.ini; cat /app.ini')).toBe('one\nown\n')
  for (const name of ['motd', 'app.ini']) write(name, 'two\n')
  write('.env.local', '')
  write('compose.yaml', compose("    volumes: ['./.env.local:/values']"))
  await expect(author.succeed('release compose.yaml --dry-run')).rejects.toThrow('add --public .env.local')
  const plan = await author.succeed(
    'release compose.yaml --public .env.local --yes --probation 1s --stable 1s --verbose'
  )
  expect(plan).toMatch(new RegExp(`changed +data/motd.*SAME digests.*${digest}`, 's'))
  expect(await look()).toBe('hi operator! yes two note\n')
  expect(await sh('cat /app.ini')).toBe('two\n')
  expect(await author.succeed('proposal show 2 compose.yaml')).toContain('match compose.yaml')
})
