// These tests type the walkthroughs of the README. demo.test.ts and first-steps.test.ts run its demo and its installation steps.

import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePort } from '../../packages/host/src/program/readiness.js'
import { commandsOf, Terminal } from '../fixtures/terminal.js'

const clone = join(import.meta.dirname, '../..')

test('three peers that are started by hand upgrade, and answer both versions', async () => {
  const { terminal, outputs } = await follow('Three peers by hand')
  expect(outputs.slice(-2)).toEqual([expect.stringContaining('true'), expect.stringContaining('blue')])
  expect(await statusIn(terminal)).toMatchObject({ floor: 2, peerCounts: { admitted: 2 } })
})

test('the notes service is adopted and upgraded', async () => {
  const { terminal } = await follow('Upgrade a service')
  expect(await statusIn(terminal)).toMatchObject({ floor: 2 })
})

const statusIn = async (terminal: Terminal) => JSON.parse(await terminal.run('instar status --json')) as unknown

/** Runs the commands of a section with free ports and a temporary folder. A comment after a command must appear in its output. */
async function follow(heading: string): Promise<{ terminal: Terminal; outputs: readonly string[] }> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-readme-'))
  const terminal = new Terminal(folder, { ...process.env, CLONE: clone })
  onTestFinished(async () => {
    await terminal.close()
    await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  const sections = (await readFile(join(clone, 'README.md'), 'utf8')).split(/^## /m)
  const commands = commandsOf(
    sections
      .find(each => each.startsWith(heading))!
      .replaceAll('/tmp/', `${folder}/`)
      .replaceAll(':8080', `:${await freePort()}`)
      .replaceAll(/ --listen \S+/g, '')
      .replaceAll(/instar (peer start|join -)/g, '$& --listen /ip4/127.0.0.1/tcp/0')
  )
  await terminal.run('cd "$CLONE" && export PATH="$PWD/bin:$PATH"')
  const outputs: string[] = []
  for (const { command } of commands) {
    const [, answer = ''] = command.split(' # ')
    outputs.push(await terminal.run(command, command.includes('--listen') ? ['Press Ctrl-C to stop…'] : []))
    expect(outputs.at(-1)).toContain(answer)
  }
  return { terminal, outputs }
}
