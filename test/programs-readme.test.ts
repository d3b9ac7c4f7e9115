import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePort } from '../packages/node/src/program/readiness.js'
import { runsEverything } from './fixtures/selection.js'
import { commandsOf, Terminal } from './fixtures/terminal.js'

const clone = dirname(import.meta.dirname)

test.runIf(runsEverything)("the README's commands adopt and upgrade the notes service", async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-readme-'))
  const terminal = new Terminal(folder, { ...process.env, CLONE: clone })
  onTestFinished(async () => {
    await terminal.close()
    await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  const [section] = /^## Upgrade a service[\s\S]*?^## /m.exec(await readFile(join(clone, 'README.md'), 'utf8'))!
  const commands = commandsOf(
    section
      .replaceAll('8080', String(await freePort()))
      .replaceAll('/tmp/notes', folder)
      .replace('peer start --data', 'peer start --listen /ip4/127.0.0.1/tcp/0 --data')
  )
  await terminal.run('cd "$CLONE" && export PATH="$PWD/bin:$PATH"')
  for (const { command } of commands) {
    const [, answer = ''] = command.split(' # ')
    expect(await terminal.run(command, command.includes('peer start') ? ['…http://…'] : [])).toContain(answer)
  }
  expect(JSON.parse(await terminal.run('instar status --json'))).toMatchObject({ floor: 2 })
})
