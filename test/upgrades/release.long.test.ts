import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { intSetModule, twinModule } from '../fixtures/modules.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { files, startTotals } from './release.js'

const timeout = 240_000

test(
  'a revert keeps later writes by the twin, and callers of the old version are still served',
  { timeout },
  async () => {
    const author = await Author.with({})
    const [peer] = await author.start(`--class ${intSetModule(1)}`, 1)
    await author.succeed(`release ${twinModule} ${quickly}`)
    await author.succeed('call insertColor 7 blue --at-version 2')
    await author.succeed(`revert ${quickly}`)
    expect(await peer.status()).toMatchObject({ class: 'IntSet', running: { version: 3 } })
    for (const version of [1, 3]) expect(await http(peer, '/contains', [7], version)).toBe(true)
  }
)

test('a repair installs over a committed version that its callers keep crashing', { timeout }, async () => {
  const { author, peers, read } = await startTotals(2)
  await author.succeed(`release crashes.ts ${quickly}`)
  const stop = new AbortController()
  const callers = peers.map(async peer => {
    while (!stop.signal.aborted) await http(peer, '/read').then(pauseBetweenCalls, () => stop.abort())
  })
  for (const peer of peers) await peer.until('keeps crashing', ({ host }) => host.crashLoop !== undefined)
  await author.fail(1, 'status --check')

  expect(await author.succeed(`release fixed.ts ${quickly}`)).toContain('REPAIRS version 2')
  stop.abort()
  await Promise.all(callers)
  expect(await read()).toEqual(['fixed 150', 'fixed 150'])
  await author.succeed('status --check')
})

test(
  'a revert installs over a committed version whose module ends every process that loads it',
  { timeout },
  async () => {
    const { author, peers, read } = await startTotals(2)
    const marks = peers.map(peer => `${peer.dataDirectory}/state/armed`)
    const bomb = `
import { existsSync } from 'node:fs'
const check = () => { try { if (${JSON.stringify(marks)}.some(existsSync)) process.exit(1) } catch {} }
check()
setInterval(check, 100).unref()`
    await writeFile(author.path('bomb.ts'), files['fixed.ts'] + bomb)
    await author.succeed(`release bomb.ts ${quickly}`)
    for (const mark of marks) await writeFile(mark, '')
    for (const peer of peers) await peer.until('is down', ({ host }) => host.pid === undefined)

    await author.succeed(`revert ${quickly}`)
    expect(await read()).toEqual(['first 150', 'first 150'])
  }
)
